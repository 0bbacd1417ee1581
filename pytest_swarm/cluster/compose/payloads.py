"""Gives each secret and config of a stack its content: the test's, its file's, or a random stand-in."""

from __future__ import annotations

import dataclasses
import hmac
import re
import secrets
from collections.abc import Iterator, Mapping
from pathlib import Path

from pytest_swarm.cluster.compose.mounts import payload_problem
from pytest_swarm.cluster.compose.translation import Body, note, word_set
from pytest_swarm.runtime.messages import Message, Spelled

Given = Mapping[str, Mapping[str, str | Path]]
"""For `secrets` and for `configs`, the text or the file of each name."""
KINDS = ("secrets", "configs")
_MAX_KILOBYTES = {"secrets": 500, "configs": 1000}  # the limits of a swarm
_MAX_NAME_PREFIX = 55
_DIGEST_KEY = secrets.token_bytes(16)  # so that a secret's name reveals nothing about its content
_ANY_TEXT = word_set("apikey key pass passphrase passwd password pw pwd salt secret token user username")
_WITH_FORMAT = word_set(
    "cert conf config credentials crt dsn encryption env fernet hash htpasswd json master pem private public rsa "
    "ssh ssl tls toml uri url yaml yml"
)


@dataclasses.dataclass
class Payloads:
    files: list[Path] = dataclasses.field(default_factory=list)
    digests: dict[tuple[str, str], str] = dataclasses.field(default_factory=dict)
    """Of each content, by its kind and its name in the swarm."""
    missing: list[Message] = dataclasses.field(default_factory=list)
    refusals: list[str] = dataclasses.field(default_factory=list)
    stand_ins: Message | str = ""
    """Names the secrets with random values, if there are any."""


def digest_of(content: bytes) -> str:
    return hmac.new(_DIGEST_KEY, content, "sha256").hexdigest()


def plan_payloads(stack: str, configuration: Body, given: Given, deployed: Mapping[tuple[str, str], str]) -> Payloads:
    """Modify the definitions in place. `deployed` has the `digests` of the previous version."""
    found = Payloads()
    random = []
    renamed = []
    for kind in KINDS:
        problems = {}
        for key, entry in (configuration.get(kind) or {}).items():
            sources = given.get(kind, {})
            source = sources.get(entry.get("name") or key, sources.get(key))
            if source is None and kind == "secrets" and _is_external(entry) and _takes_any_text(configuration, key):
                source = _stand_in(key)
                random.append(key)
            if source is not None:
                _set_source(entry, source)
            content, problem = _content_of(entry, _MAX_KILOBYTES[kind])
            if problem:
                problems[key] = problem
                continue
            if "file" in entry:
                found.files.append(Path(entry["file"]))
            name = entry.get("name") or f"{stack}_{key}"
            digest = found.digests[kind, name] = digest_of(content)
            if deployed.get((kind, name), digest) != digest:
                entry["name"] = f"{name[:_MAX_NAME_PREFIX]}-{digest[:8]}"
                renamed.append(f"the {kind[:-1]} {key}")
        found.missing += [_missing(kind, problems)] if problems else []
    if random:
        template = "these external secrets have random values: {names}; if one needs a real value, pass {keyword}"
        found.stand_ins = Message(template, names=", ".join(random), keyword=Spelled("secrets=", "--secret"))
    found.refusals += note(
        "the release changes {}, which docker stack deploy refuses: on a swarm, give each version its own `name:`, "
        "as this test does",
        renamed,
    )
    return found


def _is_external(entry: Body) -> bool:
    return bool(entry.get("external") or entry.get("driver"))


def _takes_any_text(configuration: Body, key: str) -> bool:
    """Only its names can tell a password, on which the services merely have to agree, from a certificate or a URL."""
    words = set(re.findall(r"[a-z]+", " ".join(_names_of_secret(configuration, key)).lower()))
    is_key_file = any(name.endswith(".key") for name in _names_of_secret(configuration, key))
    has_certificate = any(key.replace("key", word) in configuration["secrets"] for word in ("cert", "crt"))
    return bool(words & _ANY_TEXT) and not (words & _WITH_FORMAT or is_key_file or ("key" in key and has_certificate))


def _names_of_secret(configuration: Body, key: str) -> Iterator[str]:
    """Yield its key, its file names, and the variables that point to it, such as POSTGRES_PASSWORD_FILE."""
    yield key
    for body in configuration["services"].values():
        for reference in body.get("secrets") or ():
            if reference["source"] == key:
                path = Path("/run/secrets", reference.get("target") or key)
                yield path.name
                yield from (name for name, value in (body.get("environment") or {}).items() if value == str(path))


def _stand_in(key: str) -> str:
    """Return 32 characters that are also valid as a user's name. A rotated secret, such as `pw_v2`, keeps them."""
    return "a" + digest_of(b"stand-in " + re.sub(r"[._-]v?\d+$", "", key).encode())[:31]


def _set_source(entry: Body, source: str | Path) -> None:
    for key in ("content", "driver", "driver_opts", "external", "file"):
        entry.pop(key, None)
    entry.update({"content": source} if isinstance(source, str) else {"file": str(source.absolute())})


def _content_of(entry: Body, max_kilobytes: int) -> tuple[bytes, str]:
    """Return the content, and why a swarm cannot have it."""
    if _is_external(entry):
        return b"", f"it needs the driver {entry['driver']}" if entry.get("driver") else "external"
    content = str(entry.get("content", "")).encode()
    if path := entry.get("file"):
        if problem := payload_problem(Path(path)):
            return b"", problem
        with open(path, "rb") as file:
            content = file.read(max_kilobytes * 1024)
    return content, "" if 0 < len(content) < max_kilobytes * 1024 else f"a swarm needs 1 byte to {max_kilobytes} kB"


def _missing(kind: str, problems: Mapping[str, str]) -> Message:
    pairs = ", ".join(f'"{key}": ...' for key in problems)
    remedy = Spelled(
        f"{kind}={{{pairs}}}, each with a text or a Path", " ".join(f"--{kind[:-1]} {key}=FILE" for key in problems)
    )
    names = ", ".join(f"{key} ({problem})" for key, problem in problems.items())
    noun = kind if len(problems) > 1 else kind[:-1]
    return Message("there is no content for the {noun} {names}: pass {remedy}", noun=noun, names=names, remedy=remedy)
