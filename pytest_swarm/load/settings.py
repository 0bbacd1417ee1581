"""What a load sends, and the command line that makes Locust send it. Pure."""

from __future__ import annotations

import dataclasses
import math
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, Literal, TypedDict

from pytest_swarm.load import validation as load_request
from pytest_swarm.load.url import Destination, destination, read_connect_to, read_url
from pytest_swarm.load.user_agent import USER_AGENT
from pytest_swarm.runtime.errors import ExpectedError
from swarm_loadgen.config import (
    GOOD_STATUSES,
    READABLE_ENCODINGS,
    WITH_BODY,
    ClosedLoad,
    Method,
    OpenLoad,
    Sending,
    options_of,
)

Targets = Literal["one-node", "all-nodes", "task-nodes"] | tuple[str, ...]

Scheme = Literal["http", "https"]

# Settings by the kind of load: closed, open, or a Locust file of the user's own.
_CLOSED = ("users", "requests", "failure_pause", "first_source_port", "deadline")
_OPEN = ("rate", "duration", "late_after")
_ONLY_OWN_FILE = ("env", "options", "tags", "exclude_tags")
_OWN_FILE = (
    *("locustfile", "users", "duration", "targets", "port", "scheme", "read_timeout", "minimum_rate"),
    *_ONLY_OWN_FILE,
)

LONGEST_SECONDS = 3600.0
"""After which a load without an end of its own stops, whatever happens to the cluster."""

STOP_FILE = "stop"
"""In the load's folder: once it is there, a load without an end of its own sends nothing more."""

COMMAND_FILE = "command.json"
"""In the load's folder: the command line that a Locust which was started ahead of time waits for."""

REQUEST_FILE = "request.json"
"""In the load's folder: what its command line does not tell of a request."""


class BadLoad(ExpectedError, TypeError):
    """These settings make no load; the message says what would."""


class LoadOptions(TypedDict, total=False):
    """The keywords of `load(...)`; LoadSettings says what each means."""

    users: int
    requests: int | None
    rate: float | None
    duration: float | None
    late_after: float
    targets: Targets
    keep_alive: bool
    method: Method
    path: str
    body_bytes: int
    body_seconds: float
    connect_timeout: float
    read_timeout: float
    deadline: float
    cookies: bool
    assets: bool
    failure_pause: float
    first_source_port: int | None
    minimum_rate: float
    locustfile: str | Path | None
    port: int | None
    scheme: Scheme
    expect: int | str | Iterable[int]
    headers: Mapping[str, str]
    body: str | bytes | None
    url: str | None
    connect_to: str | Sequence[str]
    insecure: bool
    cacert: str | None
    contains: str | None
    until: str | None
    env: Mapping[str, str]
    options: Sequence[str]
    tags: Sequence[str]
    exclude_tags: Sequence[str]


@dataclasses.dataclass(frozen=True)
class LoadSettings(OpenLoad, ClosedLoad, Sending):
    """What is sent. Times are seconds.

    A closed load has `users`: each sends its next request when its last one ended, after `failure_pause` if that one
    was not answered, until `requests` have been sent together; nothing more is sent after `deadline`.

    An open load has a `rate` of requests a second for a `duration`: each is sent when it is due, however long the
    others take, and its time counts from then. One that cannot be sent within `late_after` is unsent, which makes the
    run invalid.

    With `requests=None`, a `rate` without a duration or a locustfile without one, the load lasts until the `with` block
    is over and five seconds more, at most an hour.

    `locustfile`: a Locust file of your own instead, run unchanged with so many `users` for a `duration`; after that its
    users have `read_timeout` to finish what they are at. It gets environment variables as `env`, and as `options`,
    `tags` and `exclude_tags` what Locust's own command line takes.

    A run that sent fewer than `minimum_rate` requests a second from its first to its last is invalid.

    A request goes to the first published `port` of the service unless another is named, with `headers` and a `body`, or
    in a POST, PUT or PATCH a filler of `body_bytes`; it is sent over `body_seconds`. A `body` alone makes it a POST.

    `expect`: the statuses of a good answer, 2xx unless said otherwise: 307, (200, 404), range(200, 400) or "200-399".
    Redirects are not followed. With `contains`, this text has to be in the answer too. With `until`, the answer has to
    end with that text, blanks aside: else a stream that a stopped task has ended in good order counts as answered.

    `url` says scheme, name and path in one, as a proxy in front of the service knows them: the request goes to the port
    that the URL has, if it is published, and names the URL's host. `connect_to` leads it elsewhere, in curl's words:
    "shop.example:443::8443". Its certificate has to be good for this name, by `cacert` if there is one (the text of a
    PEM file), unless it is `insecure`. `scheme="https"` without a URL accepts any certificate anyway.

    With `cookies`, each client keeps the cookies that it gets, as a browser does. With `assets`, an open load also asks
    for the scripts, styles and images that a page names, up to five times a second.

    `targets`: one-node sends everything to the first node, all-nodes to each in turn, task-nodes to each that runs a
    task at the moment, as the managers have it, names of nodes to these in turn. On host-mode ports, where no other
    node answers, those without a task are left out whatever is said; a locustfile has the first target only.
    """

    users: int = 10
    duration: float | None = None
    targets: Targets = "one-node"
    minimum_rate: float = 0.0
    locustfile: Path | None = None
    port: int | None = None
    scheme: Scheme = "http"
    expect: int | str | Iterable[int] = GOOD_STATUSES
    # Some are not in the texts of failed assertions: their values may be secrets.
    headers: Mapping[str, str] = dataclasses.field(default_factory=dict, repr=False)
    body: str | bytes | None = dataclasses.field(default=None, repr=False)
    url: str | None = dataclasses.field(default=None, repr=False)
    connect_to: str | Sequence[str] = ()
    insecure: bool = False
    cacert: str | None = dataclasses.field(default=None, repr=False)
    contains: str | None = None
    until: str | None = None
    env: Mapping[str, str] = dataclasses.field(default_factory=dict, repr=False)
    options: Sequence[str] = dataclasses.field(default=(), repr=False)
    tags: Sequence[str] = ()
    exclude_tags: Sequence[str] = ()

    @property
    def lasts_until_done(self) -> bool:
        """Whether it is the end of the `with` block that ends the load."""
        return self.duration is None and (self.requests is None or self.locustfile is not None)

    @property
    def minimum_sent(self) -> int:
        """How many requests have to be sent."""
        return self.requests or 1

    @property
    def request_message(self) -> Mapping[str, Any] | None:
        """What the load container has to be told of each request beside its command line; None where all is usual."""
        url = None if self.url is None else read_url(self.url)
        has_host = any(name.lower() == "host" for name in self.headers)
        message = load_request.to_message(
            load_request.read_statuses(self.expect),
            None if self.body is None else load_request.read_body(self.body),
            scheme="" if self.scheme == "http" else self.scheme,
            headers={**self.headers, **({} if url is None or has_host else {"Host": url.host_header})},
            contains=self.contains,
            until=self.until,
            tls_name="" if url is None else url.host.strip("[]"),
            is_verified=url is not None and url.scheme == "https" and not self.insecure,
            cacert=self.cacert,
        )
        return message or None

    @property
    def shown_path(self) -> str:
        """The path as records have it: without its query, which may have a secret."""
        return self.path.partition("?")[0]

    @property
    def destination(self) -> Destination | None:
        """Where the URL leads, if there is one."""
        return None if self.url is None else destination(read_url(self.url), self.connect_to)

    @property
    def longest_request(self) -> float:
        """Seconds after which a request has ended, whatever the service does."""
        return self.connect_timeout + self.body_seconds + self.read_timeout

    @property
    def warm_up(self) -> int:
        """How many requests have ended when the load counts as running: one of each user, or those of a second."""
        if self.locustfile is not None:
            return 1
        wanted = self.users if self.rate is None else max(1, int(self.rate))
        if self.body_seconds and self.rate is not None:
            # `watch` sends its first request at full speed.
            wanted = max(wanted, 2)
        return wanted if self.requests is None else min(self.requests, wanted)


def parse_settings(words: Mapping[str, Any]) -> LoadSettings:
    """Read the keywords of a load. Raises BadLoad for a mixture of open and closed, and for an unknown one."""
    known = list(LoadOptions.__annotations__)
    for name in words:
        if name not in known:
            raise BadLoad(f"a load has no setting {name!r}; it has {', '.join(known)}")
    if words.get("locustfile") is not None and (clash := [name for name in words if name not in _OWN_FILE]):
        raise BadLoad(f"a locustfile of your own says itself what it sends: leave out {' and '.join(clash)}")
    try:
        words = _read_request(words)
        if words.get("locustfile") is not None:
            return _settle_own_file(words)
    except ValueError as error:
        raise BadLoad(str(error)) from None
    misplaced = [name for name in _ONLY_OWN_FILE if words.get(name)]
    if misplaced:
        raise BadLoad(f"{' and '.join(misplaced)} are for a locustfile of your own: add locustfile=, or leave them out")
    has_filler = words.get("method", "GET") in WITH_BODY
    if words.get("body") is None and not has_filler and (words.get("body_bytes") or words.get("body_seconds")):
        raise BadLoad("only a POST carries a body: add method='POST', or leave out body_bytes and body_seconds")
    if not any(words.get(name) is not None for name in _OPEN):
        longest = {"deadline": LONGEST_SECONDS} if words.get("requests", 0) is None else {}
        return LoadSettings(**{**longest, **words})
    clash = [name for name in _CLOSED if name in words]
    if clash:
        raise BadLoad(
            f"rate and duration make an open load, users and requests a closed one: leave out {' and '.join(clash)}, "
            "or rate and duration"
        )
    rate, duration = words.get("rate"), words.get("duration")
    if not rate or rate < 0 or (duration is not None and duration <= 0):
        raise BadLoad(
            f"an open load needs a rate above 0, and a duration or none, not rate={rate}, duration={duration}"
        )
    settings = LoadSettings(**words)
    if duration is None:
        return dataclasses.replace(settings, users=0, requests=None, deadline=LONGEST_SECONDS)
    # The last one is due one interval before the end; the rounding lets 0.1 * 30 be 3.
    requests = max(1, math.ceil(round(rate * duration, 6)))
    return dataclasses.replace(settings, users=0, requests=requests, deadline=duration + settings.late_after)


def _read_request(words: Mapping[str, Any]) -> dict[str, Any]:
    """Check what a request carries. Raises ValueError."""
    read = dict(words)
    if words.get("body") is not None:
        if words.get("body_bytes"):
            raise ValueError("body and body_bytes are two bodies: leave out body_bytes")
        read["body"] = load_request.read_body(words["body"])
        read.setdefault("method", "POST")
    if "headers" in words:
        read["headers"] = load_request.read_headers(words["headers"] or {})
    if "expect" in words:
        read["expect"] = load_request.read_statuses(words["expect"])
    for text in ("contains", "until"):
        if words.get(text) is None:
            continue
        read[text] = load_request.read_text(text, words[text])
        if read.get("method") == "HEAD":
            raise ValueError(f"an answer to HEAD contains nothing: leave out {text}, or the method")
        _check_encodings(read, text)
    if read.get("assets"):
        _check_assets(read)
    _read_destination(read)
    if "path" in read:
        load_request.check_path(read["path"])
    load_request.one_of("method", read.get("method", "GET"), load_request.METHODS)
    load_request.one_of("scheme", read.get("scheme", "http"), load_request.SCHEMES)
    if read.get("scheme") == "https" and words.get("first_source_port") is not None:
        raise ValueError("first_source_port works without TLS only: leave it out, or scheme='https'")
    return read


def _check_assets(read: Mapping[str, Any]) -> None:
    """Accept what gets pages that can be read. Raises ValueError."""
    if read.get("rate") is None:
        raise ValueError("assets needs an open load: add rate=")
    if read.get("method", "GET") != "GET":
        raise ValueError(f"assets is for pages, which are asked for with GET: leave it out, or {read['method']}")
    _check_encodings(read, "assets")


def _check_encodings(read: Mapping[str, Any], option: str) -> None:
    accepted = next((value for name, value in read.get("headers", {}).items() if name.lower() == "accept-encoding"), "")
    names = (each.partition(";")[0].strip().lower() for each in accepted.split(","))
    if unreadable := next((name for name in names if name and name not in READABLE_ENCODINGS), ""):
        raise ValueError(f"{option} cannot read pages in {unreadable}: leave it out of the header Accept-Encoding")


def _read_destination(read: dict[str, Any]) -> None:
    """Put what a URL says where it belongs. Raises ValueError."""
    if read.get("url") is None:
        if misplaced := [name for name in ("connect_to", "cacert") if read.get(name)]:
            raise ValueError(f"without a URL, leave out {' and '.join(misplaced)}, or add url='https://shop.example/'")
        return
    url = read_url(read["url"])
    if clash := [name for name in ("scheme", "path") if name in read]:
        raise ValueError(f"url says the {' and the '.join(clash)} too: leave out {' and '.join(clash)}")
    read["scheme"], read["path"] = url.scheme, url.path
    read["connect_to"] = read_connect_to(read.get("connect_to") or ())
    if read.get("cacert") is not None:
        if url.scheme != "https" or read.get("insecure"):
            raise ValueError("cacert is for a URL of https that is not insecure: leave it out")
        read["cacert"] = load_request.read_certificates(read["cacert"])


def _settle_own_file(words: Mapping[str, Any]) -> LoadSettings:
    path, duration = Path(words["locustfile"]), words.get("duration")
    if duration is not None and duration <= 0:
        raise BadLoad(f"a locustfile needs a duration above 0, or none, not duration={duration}")
    read = {
        "env": load_request.read_environment(words.get("env") or {}),
        "options": load_request.read_options(words.get("options") or ()),
        **{name: load_request.read_tags(name, words[name]) for name in ("tags", "exclude_tags") if words.get(name)},
    }
    settings = LoadSettings(**{**words, **read, "locustfile": path})
    # How many requests it sends is seen at the end; there has to be one.
    return dataclasses.replace(settings, requests=1, deadline=duration or LONGEST_SECONDS)


def own_file_command(settings: LoadSettings, target: str, file: str, files: str, results: str) -> list[str]:
    """Build Locust's arguments for a user's own file; `file` is its path inside the load container.

    A path that Locust does not take has to be in SWARM_LOCUSTFILE: see `needs_a_stand_in`.
    """
    if needs_a_stand_in(file):
        file = f"{files}/swarm_loadgen/locustfiles/by_path.py"
    return [
        # What is said last counts.
        *settings.options,
        *(["--tags", *settings.tags] if settings.tags else []),
        *(["--exclude-tags", *settings.exclude_tags] if settings.exclude_tags else []),
        *["--headless", "--only-summary", "--exit-code-on-error", "0"],
        *["-f", f"{file},{files}/swarm_loadgen/locustfiles/recorder.py"],
        *["-u", str(settings.users), "-r", str(settings.users), "--host", f"{settings.scheme}://{target}"],
        # Locust takes whole seconds only.
        *["--run-time", f"{math.ceil(settings.deadline)}s", "--stop-timeout", f"{math.ceil(settings.read_timeout)}s"],
        *["--html", f"{results}/locust.html", "--csv", f"{results}/locust"],
    ]


def needs_a_stand_in(file: str) -> bool:
    """Whether Locust does not take a path as it is: it splits at commas, strips spaces, and wants the ending .py."""
    return "," in file or file != file.strip() or not file.endswith(".py")


def locust_command(
    settings: LoadSettings, run_id: str, targets_file: str, control: str, files: str, results: str
) -> list[str]:
    """Build Locust's arguments; `files` and `results` are folders inside the load container."""
    is_open = settings.rate is not None
    users = 1 if is_open else settings.users
    command = ["--headless", "--only-summary", "--exit-code-on-error", "0"]
    command += ["-f", f"{files}/swarm_loadgen/locustfiles/{'open_load' if is_open else 'closed_load'}.py"]
    command += ["-u", str(users), "-r", str(users)]
    command += ["--html", f"{results}/locust.html", "--csv", f"{results}/locust"]
    command += ["--records", results, "--run-id", run_id, "--user-agent", USER_AGENT]
    if settings.lasts_until_done:
        command += ["--stop-file", f"{files}/{STOP_FILE}"]
    command += ["--targets-file", targets_file, "--control", control]
    if settings.request_message is not None:
        command += ["--request-file", f"{files}/{REQUEST_FILE}"]
    told = dataclasses.replace(settings, requests=settings.requests or 0)
    return [*command, *options_of(told, Sending), *options_of(told, OpenLoad if is_open else ClosedLoad)]
