"""Finds the address and the possible logins of a Redis server in a stack's configuration. Pure."""

from __future__ import annotations

import re
import urllib.parse
from collections.abc import Iterable, Iterator, Mapping, Sequence

_DEFAULT_PORT = 6379
_MAX_FILES = 6
_MAX_LOGINS = 12
_TITLE = re.compile(r"\S+ (?:(\d+\.\d+\.\d+\.\d+)|\S*):(\d+)(?: |$)")
"""Matches the address with which a running server replaces its command line, as in `redis-server *:6379`."""
_VALUE = r"""[ \t=]+(?:"([^"\n]*)"|'([^'\n]*)'|([^\s;]+))"""
_FILE = re.compile(r"(?<![\w./-])(?:/run/secrets/[\w.-]+|[\w./-]+\.(?:conf|acl))\b")
_VARIABLE = re.compile(r"\$\{?(\w+)\}?")
_ACL_USER = re.compile(r"(?:^|--)user[ \t]+(\S+)[^\n]*?[ \t]['\"]?>([^\s'\"]+)", re.MULTILINE)
_URL = re.compile(r"(?:redis|valkey)s?://([^\s:/@]*):([^\s/@]+)@")
_PASSWORD_NAME = re.compile(r"(?:REDIS|VALKEY|KEYDB).*(?:PASS|PASSWORD|PWD|AUTH)$", re.IGNORECASE)

Login = tuple[str, ...]
"""The arguments of AUTH: a password, after a user if that is not the default."""


def files_named(words: Sequence[str], variables: Mapping[str, str]) -> list[str]:
    """Return the configuration files and the secrets that the server's command and variables name."""
    secrets = [path for name, path in variables.items() if _PASSWORD_NAME.search(name.removesuffix("_FILE"))]
    named = _FILE.findall(" ".join([*words, *variables.values()]))
    return list(dict.fromkeys([*named, *(path for path in secrets if path.startswith("/"))]))[:_MAX_FILES]


def address(title: str, words: Sequence[str], files: Iterable[str]) -> tuple[str, int]:
    """Return where the server listens, as seen from its own network namespace."""
    if found := _TITLE.match(title):
        return found[1] if found[1] not in (None, "0.0.0.0") else "127.0.0.1", int(found[2])
    ports = (port for text in (title, " ".join(words), *files) for port in _settings("port", text) if port.isdecimal())
    return "127.0.0.1", int(next(ports, _DEFAULT_PORT))


def logins(
    words: Sequence[str], variables: Mapping[str, str], files: Sequence[str], neighbours: Iterable[Mapping[str, str]]
) -> list[Login]:
    """Return the logins to try, the most likely first. `files` are contents, and `neighbours` are variables."""
    # An argument may have spaces, and no quotes.
    passwords = [words[index + 1] for index, word in enumerate(words[:-1]) if word == "--requirepass"]
    command = _VARIABLE.sub(lambda found: variables.get(found[1], found[0]), " ".join(words))
    texts = [command, *variables.values(), *files]
    passwords += [password for text in texts for password in _settings("requirepass", text)]
    passwords += [text.strip() for text in files if len(text.split()) == 1]
    found: list[Login] = [(password,) for password in passwords]
    found += [login for text in texts for login in _ACL_USER.findall(text)]
    found += [login for each in (variables, *neighbours) for login in _logins_in(each)]
    return list(dict.fromkeys(login for login in found if login[-1]))[:_MAX_LOGINS]


def _settings(name: str, text: str) -> list[str]:
    """Return the values of an option in a command line, or of a directive in a configuration file."""
    return ["".join(forms) for forms in re.findall(rf"(?:^[ \t]*|--){name}{_VALUE}", text, re.MULTILINE)]


def _logins_in(variables: Mapping[str, str]) -> Iterator[Login]:
    for name, value in variables.items():
        if _PASSWORD_NAME.search(name):
            yield (value,)
        for parts in _URL.findall(value):
            yield tuple(urllib.parse.unquote(part) for part in parts if part)
