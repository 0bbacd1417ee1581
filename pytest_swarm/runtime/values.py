"""The parsers of single arguments, one for each type. Each takes the argument's name, and raises BadArgument. Pure."""

from __future__ import annotations

import datetime
import math
import numbers
import reprlib
import shlex
from collections.abc import Callable, Collection, Iterable, Mapping
from pathlib import Path
from typing import Annotated, Any, TypeAlias

import durationpy

from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.messages import Message, nearest_name

MAX_TEXT_LENGTH = 1_000_000
"""Of one text, and of all texts in one list or mapping."""
MAX_SECONDS = 365 * 24 * 3600.0
_MAX_NUMBER = 10**12
_MAX_NUMBER_LENGTH = 100
_MAX_COMMAND_LENGTH = 32_000
_MAX_PATH_LENGTH = 4096
_SHELL_OPERATORS = frozenset(["&&", "||", ";", "|", ">", ">>", "<"])

Parser = Callable[[str, object], Any]


class BadArgument(ExpectedError, TypeError, ValueError):
    """An argument has a wrong name, type or value. The message names it, and says what is expected."""


def invalid(setting: str, problem: str, /, **params: object) -> BadArgument:
    """Return an error whose message is the setting's name and `problem`, a template. User text goes into `params`."""
    return BadArgument(Message(f"{{name.{setting}}} {problem}", **params))


def unexpected(setting: str, value: object, expected: str) -> BadArgument:
    return invalid(setting, "is {value}: expected {expected}", value=short_repr(value), expected=expected)


def wrong_type(setting: str, value: object, expected: str) -> BadArgument:
    """As `unexpected`, for a value that may be a secret."""
    return invalid(setting, "has the type {kind}: expected {expected}", kind=type(value).__name__, expected=expected)


def unknown_keyword(owner: str, keyword: str, known: Collection[str], hints: Mapping[str, str]) -> BadArgument:
    """Return an error that suggests a keyword. `hints` has the advice for the names that other tools use."""
    keyword = keyword[:_MAX_NUMBER_LENGTH]
    similar = nearest_name(keyword, known)
    if keyword in hints:
        advice = f": {hints[keyword]}"
    elif similar:
        advice = f": did you mean {similar}?"
    else:
        advice = f"; it has {', '.join(known)}"
    return BadArgument(f"{owner} has no setting {keyword!r}{advice}")


def short_repr(value: object) -> str:
    if isinstance(value, int) and abs(value) > _MAX_NUMBER**2:
        return "a huge number"
    if isinstance(value, float):
        return f"{value:.12g}"
    shortener = reprlib.Repr()
    shortener.maxlevel = 2
    shortener.maxstring = shortener.maxother = 100
    try:
        return shortener.repr(value)
    except ValueError:  # it contains a number with too many digits to print
        return f"a {type(value).__name__}"


def parse_number(value: object) -> float:
    """Parse a number or its text. Raises ValueError."""
    is_short_text = isinstance(value, str) and len(value) <= _MAX_NUMBER_LENGTH
    if isinstance(value, bool) or not (is_short_text or isinstance(value, numbers.Number)):
        raise ValueError("not a number")
    try:
        return float(value)  # type: ignore[arg-type]
    except (OverflowError, TypeError):
        raise ValueError("not a real number") from None


def parse_seconds(value: object) -> float:
    """Parse a number of seconds, a timedelta, or a Go duration such as `1m30s`. Raises ValueError."""
    if isinstance(value, datetime.timedelta):
        value = value.total_seconds()
    try:
        seconds = parse_number(value)
    except ValueError:
        if not isinstance(value, str) or len(value) > _MAX_NUMBER_LENGTH:
            raise ValueError("not a duration") from None
        try:
            seconds = durationpy.from_str(value).total_seconds()
        except (durationpy.DurationError, OverflowError):
            raise ValueError("not a duration") from None
    if not 0 <= seconds < math.inf:
        raise ValueError("not a duration")
    return seconds


def read_seconds(name: str, value: object) -> float:
    """Every wait is bounded, so infinity and other long times become a year."""
    if isinstance(value, float) and value == math.inf:
        return MAX_SECONDS
    try:
        return min(parse_seconds(value), MAX_SECONDS)
    except ValueError:
        raise unexpected(name, value, "seconds, or a duration such as '5s'") from None


def read_number(name: str, value: object) -> float:
    try:
        number = parse_number(value)
    except ValueError:
        number = math.nan
    if not abs(number) <= _MAX_NUMBER:
        raise unexpected(name, value, "a number")
    return number


def integer_between(lowest: int, highest: int) -> Parser:
    def read(name: str, value: object) -> int:
        try:
            number = parse_number(value)
        except ValueError:
            number = math.nan
        if not (lowest <= number <= highest and number.is_integer()):
            raise unexpected(name, value, f"an integer from {lowest} to {highest}")
        return int(number)

    return read


read_count = integer_between(0, _MAX_NUMBER)


def read_flag(name: str, value: object) -> bool:
    if value is None or (isinstance(value, int) and value in (0, 1)):
        return bool(value)
    raise unexpected(name, value, "True or False")


def read_text(name: str, value: object) -> str:
    """A number counts as its text, as in `env={"POOL": 5}` and `user=1000`."""
    if isinstance(value, int | float) and not isinstance(value, bool) and abs(value) <= _MAX_NUMBER:
        return str(value)
    if not isinstance(value, str):
        raise wrong_type(name, value, "text")
    if len(value) > MAX_TEXT_LENGTH:
        raise invalid(name, f"is too long: expected at most {MAX_TEXT_LENGTH} characters")
    if "\x00" in value or value.encode(errors="ignore").decode() != value:
        raise invalid(name, "has a null character or a lone surrogate: expected text")
    return value


def read_path(name: str, value: object) -> Path:
    text = value.__fspath__() if hasattr(value, "__fspath__") else value
    if not isinstance(text, str):
        raise wrong_type(name, value, "a path")
    if len(text) > _MAX_PATH_LENGTH or any(len(part.encode(errors="replace")) > 255 for part in text.split("/")):
        raise invalid(name, "is too long for a path")
    return Path(read_text(name, text))


def read_choice(name: str, value: object, choices: Iterable[str]) -> str:
    """Letter case does not matter, and `_` stands for `-`."""
    choices = list(choices)
    for choice in choices:
        if isinstance(value, str) and value.lower().replace("_", "-") == choice.lower():
            return choice
    raise unexpected(name, value, f"one of {', '.join(choices)}")


def split_command(name: str, command: str) -> tuple[str, ...]:
    """Split a command line as a shell does. No message quotes it, because it may contain a password."""
    if len(command) > _MAX_COMMAND_LENGTH:
        raise invalid(name, f"is too long: expected at most {_MAX_COMMAND_LENGTH} characters, or a list")
    try:
        words = tuple(shlex.split(command))
    except ValueError as error:
        raise invalid(name, "is not a command: {error}", error=str(error).lower()) from None
    for word in words:
        if word in _SHELL_OPERATORS:
            raise invalid(name, 'contains {word}, but no shell runs it: write it as sh -c "COMMAND"', word=word)
    return words


# `Any` lets a caller pass text, while the type checker sees the parsed value inside the method.
Duration: TypeAlias = Annotated[float | Any, read_seconds]
"""Seconds, a timedelta, or text such as "30s"."""
Port: TypeAlias = Annotated[int, integer_between(1, 65535)]
