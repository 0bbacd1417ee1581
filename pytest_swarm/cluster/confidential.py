"""Finds the user's secrets that a service may print, and removes them from its output. Pure."""

from __future__ import annotations

import itertools
import re
import shlex
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Any

from swarm_loadgen.masking import Mask, is_secret_name, request_values, secret_forms

_URL_PASSWORD = re.compile(r"://[^\s/@:]*:([^\s/@]+)@")
_ORDINARY_VALUE = re.compile(r"[A-Z]?[a-z]{1,12}|[A-Z]{1,12}|\d{1,5}|127\.0\.0\.1|0\.0\.0\.0|(?i:utf-?8)")
_MAYBE_SECRET = re.compile(r"licen[cs]e|pepper|seed|sign|hmac|crypt|cipher|phrase|code", re.IGNORECASE)
_MIN_WORDS = 2
_NESTED_SHELLS = 2
_SETTING = re.compile(r"[=:]\s*(.+)")
_ASSIGNMENT = re.compile(
    r"""^[ \t]*(?:export[ \t]+)?([\w.-]+)[ \t]*[=:][ \t]*(?:"((?:\\[\s\S]|[^"\\])*)"|'([^']*)'|(.*))""", re.MULTILINE
)


def secret_values(variables: Iterable[tuple[str, str]]) -> Iterator[str]:
    """Yield the values of variables whose names suggest a secret, and the passwords of URLs in any variable."""
    for name, value in variables:
        yield from _URL_PASSWORD.findall(value)
        if value and is_secret_name(name):
            yield from (*secret_forms(value), *value.splitlines())


def private_values(variables: Iterable[tuple[str, str]]) -> Iterator[str]:
    """Yield the values to mask of an env file. Any may be a secret, except a plain word or port under a plain name."""
    for name, value in variables:
        if is_secret_name(name) or _MAYBE_SECRET.search(name) or not _ORDINARY_VALUE.fullmatch(value):
            yield from (value, *value.splitlines(), *secret_values([(name, value)]))


def values_in_file(content: bytes) -> Iterator[str]:
    """Yield the parts of a secret's file that a program may print: its lines, and the values of its settings."""
    yield from request_values({}, content, "")
    for line in content.decode(errors="replace").splitlines():
        yield from (line, *_URL_PASSWORD.findall(line), *(setting.strip("\"', ") for setting in _SETTING.findall(line)))


def values_in_dotenv(text: str) -> Iterator[str]:
    """Yield the values of an env file in each form that a parser may give them: their comments and escapes differ."""
    for name, double, single, bare in _ASSIGNMENT.findall(text):
        unescaped = re.sub(r"\\(.)", lambda found: "\n" if found[1] == "n" else found[1], double)
        forms = dict.fromkeys([double, unescaped, single, bare.strip(), re.split(r"\s#", bare)[0].strip()])
        for value in filter(None, () if name.startswith("COMPOSE_") else forms):
            yield from private_values([(name, value)])


def _words(argument: str) -> list[str]:
    """Split an argument that is itself a command line, as in `sh -c`. Returns no words for any other."""
    if len(argument.split()) < _MIN_WORDS:
        return []
    lexer = shlex.shlex(argument, posix=True, punctuation_chars=True)
    lexer.whitespace_split = True
    lexer.commenters = ""
    try:
        return list(lexer)
    except ValueError:  # an unbalanced quote
        return [word.strip("\"';") for word in argument.split()]


def secrets_in_spec(spec: Mapping[str, Any]) -> list[str]:
    """Return the secrets in the environment and the command of a service."""
    container = _container_of(spec)
    argv = [*(container.get("Command") or ()), *(container.get("Args") or ())]
    inner = argv
    for _ in range(_NESTED_SHELLS):
        inner = [word for argument in inner for word in _words(argument)]
        argv = [*argv, "", *inner]
    pairs = [word.partition("=")[::2] for word in (*(container.get("Env") or ()), *argv)]
    pairs += [("", argument) for argument in argv]
    pairs += [(option, value) for option, value in itertools.pairwise(argv) if option.startswith("--")]
    return list(secret_values(pairs))


def _container_of(spec: Mapping[str, Any]) -> Mapping[str, Any]:
    return (spec.get("TaskTemplate") or {}).get("ContainerSpec") or {}


class OutputFilter:
    """Redacts the secrets in a service's specification, and the `supplied` values, from the service's output."""

    def __init__(self, spec: Mapping[str, Any], supplied: Collection[str]) -> None:
        # The verdict names the service and its image anyway.
        public = f"{spec.get('Name', '')} {_container_of(spec).get('Image', '')}"
        self._mask = Mask.of(secret for secret in (*secrets_in_spec(spec), *supplied) if secret not in public)
        self.mask_known = self._mask.clean

    def __call__(self, text: str) -> str:
        """Remove known values and anything that looks like a secret: an existing swarm's secrets are unknown."""
        return self._mask.redact(text)
