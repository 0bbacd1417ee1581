"""Finds the values to mask in variables, secrets and env files. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from urllib.parse import unquote, unquote_plus

from swarm_loadgen.ids import is_ordinary
from swarm_loadgen.masking import is_secret_name, request_values, secret_forms

_URL_PASSWORD = re.compile(r"://[^\s/@:]*:([^\s/@]+)@")
_ORDINARY_VALUE = re.compile(
    r"[A-Z]?[a-z]{1,12}|[A-Z]{1,12}|\d{1,5}|v?\d{1,4}(?:\.\d{1,3}){1,2}|127\.0\.0\.1|0\.0\.0\.0|(?i:utf-?8)"
)
_OPTION_NAME = re.compile(r"--[\w-]+(?:=|\Z)|-\w\Z")  # a short option may have its value attached: mysql -psecret
_HARMLESS_ARGUMENT = re.compile(r"(?:[\w.-]+=)?[\d.:]{1,6}[A-Za-z]{0,3}|-X.+|(?:python|pip|php|apache|pm)\d[a-z-]*")
"""A quantity, an option of the JVM, or a program with a digit in its name."""
_WORD_WITH_DIGIT = re.compile(r"(?=.*\d)[^./:]+")  # unlike a file or an address
_PASSWORD_ARGUMENT = re.compile(r"-[apPw] (?![\d.:]+\Z)[^-/$][^/]*|(?:-u|--user) [^:]+:\D.*")
"""An option and its value, which may be a password even if it is a plain word."""
_MAYBE_SECRET = re.compile(r"licen[cs]e|pepper|seed|sign|hmac|crypt|cipher|phrase|code", re.IGNORECASE)
_SETTING = re.compile(r"[=:]\s*(.+)")
_ASSIGNMENT = re.compile(
    r"""^[ \t]*(?:export[ \t]+)?([\w.-]+)[ \t]*[=:][ \t]*(?:"((?:\\[\s\S]|[^"\\])*)"|'([^']*)'|(.*))""", re.MULTILINE
)


def secret_values(variables: Iterable[tuple[str, str]]) -> Iterator[str]:
    """Yield the values of variables whose names suggest a secret, and the passwords of URLs in any variable."""
    for name, value in variables:
        yield from _url_passwords(value)
        if value and is_secret_name(name):
            yield from (*secret_forms(value), *value.splitlines())


def _url_passwords(text: str) -> Iterator[str]:
    """Yield the password of each URL as it is written, and as clients decode it."""
    for password in _URL_PASSWORD.findall(text):
        yield from dict.fromkeys([password, unquote(password), unquote_plus(password)])


def private_values(variables: Iterable[tuple[str, str]]) -> Iterator[str]:
    """Yield the values to mask of an env file. Any may be a secret, except a plain word or port under a plain name."""
    for name, value in variables:
        if is_secret_name(name) or _MAYBE_SECRET.search(name) or not _ORDINARY_VALUE.fullmatch(value):
            yield from (value, *value.splitlines(), *secret_values([(name, value)]))


def argument_value(word: str) -> str:
    """Return the part of an argument that may be a secret: all but the name of an option."""
    name = _OPTION_NAME.match(word)
    return word[name.end() :] if name else word


def secret_arguments(argv: Sequence[str]) -> Iterator[str]:
    """Yield the values that an archive hides in a command, except those that a reader needs, such as file names."""
    is_mysql = any("mysql" in word or "mariadb" in word for word in argv)
    for program, option, word in zip(["", *argv], argv, argv[1:], strict=False):
        value = argument_value(word)
        is_password = program != "mkdir" and _PASSWORD_ARGUMENT.fullmatch(f"{option} {word}")
        is_attached = is_mysql and word.startswith("-p")
        is_plain = is_ordinary(value) and not _WORD_WITH_DIGIT.fullmatch(value)
        is_script = len(value.split()) > 1  # the caller also passes its words
        if is_password or is_attached or not (is_plain or is_script or _HARMLESS_ARGUMENT.fullmatch(value)):
            yield value


def values_in_file(content: bytes) -> Iterator[str]:
    """Yield the parts of a secret's file that a program may print: its lines, and the values of its settings."""
    yield from request_values({}, content, "")
    for line in content.decode(errors="replace").splitlines():
        yield from (line, *_url_passwords(line), *(setting.strip("\"', ") for setting in _SETTING.findall(line)))


def values_in_dotenv(text: str) -> Iterator[str]:
    """Yield the values of an env file in each form that a parser may give them: their comments and escapes differ."""
    for name, double, single, bare in _ASSIGNMENT.findall(text):
        unescaped = re.sub(r"\\(.)", lambda found: "\n" if found[1] == "n" else found[1], double)
        forms = dict.fromkeys([double, unescaped, single, bare.strip(), re.split(r"\s#", bare)[0].strip()])
        for value in filter(None, () if name.startswith("COMPOSE_") else forms):
            yield from private_values([(name, value)])
