"""Reads the level, the message and the errors of a structured log line: JSON, or a text with fields. Pure."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from pytest_swarm.analysis.log_levels import Level, level_named, levels_in

_MAX_DEPTH = 3
_MAX_CAUSES = 10
# Keys match in any case and at any depth. The short ones with @ are those of Serilog's compact format, CLEF.
_ERROR_KEY = re.compile(r"(?:^|[._@])(?:exception|exc_info|err|error|throwable)(?:[._]?message)?$|^@x$")
_STACK_KEY = re.compile(r"(?:^|[._@])(?:stack|stack_?trace|traceback)$")
_MESSAGE_KEYS = (
    re.compile(r"^(?:@mt?|formattedmessage)$"),
    re.compile(r"^(?:@?(?:message|msg|event|log|text)|renderedmessage)$"),
    re.compile(r"^messagetemplate$"),
)
_LEVEL_KEYS = (
    re.compile(r"(?:^|[.@]|^log_?)(?:level|lvl)(?:_?(?:name|text))?$"),
    re.compile(r"(?:^|[.@/])severity(?:_?(?:name|text))?$"),
)
_ERROR_PARTS = (re.compile(r"(?:type|name|class|kind)$"), re.compile(r"(?:message|msg|value)$"))
_PINO_LEVELS = {10: Level.INFO, 20: Level.INFO, 30: Level.INFO, 40: Level.WARN, 50: Level.ERROR, 60: Level.ERROR}
"""Loggers with other scales also write the level's name."""
_MONGODB_LEVELS = {"D": Level.INFO, "I": Level.INFO, "W": Level.WARN, "E": Level.ERROR, "F": Level.ERROR}
_FIELD = re.compile(r'(?:^| )([\w.@-]+)=("(?:[^"\\]|\\.)*"|\S*)')
_BEFORE_MESSAGE = re.compile(r"^(?:.*\t|[\s\]:|-]*(?:\S+:\d+ > )?)")
"""What console formats put between the level and the message, such as the caller."""
_CAUSED_BY = re.compile(r"^Caused by: .*", re.MULTILINE)
_MONOLOG_EXCEPTION = re.compile(r'\[object\] \(([^\s(]{1,200})\(code: [^)]{0,200}\): ((?:[^"\\]|\\[^nr])*)')
"""Laravel breaks Monolog's JSON into lines, so it cannot be parsed. This matches up to the first line break."""
_LAST_PARENTHESIS = re.compile(r"( at \S+:\d+)\)$")
_QUOTED_VALUE = re.compile(r'(?:=|": ?)"(?:[^"\\]|\\.)*')
_JSON_ESCAPES = re.compile(r'(?:\\["\\/t]|\\u[0-9a-fA-F]{4})+')

_Member = tuple[str, object]


class LogEntry(NamedTuple):
    level: Level | None
    message: str
    errors: list[str]
    stacks: list[str]
    """Stack traces. Some loggers start them with the exception, and others write only frames."""
    context: str


def json_entry(line: str) -> LogEntry | None:
    """Return the entry, or None if the line is not a JSON object."""
    if not line.lstrip().startswith("{"):
        return None
    try:
        entry = json.loads(line)
    except (ValueError, RecursionError):
        return None
    return _entry_of(entry)


def text_entry(line: str) -> LogEntry | None:
    """Return the entry of a line that ends with fields: as JSON in a column, or as `key=value` with an error."""
    header, brace, rest = line.partition("\t{")
    entry = json_entry(brace + rest)
    if entry is None and (first := _FIELD.search(line)) and not _FIELD.sub("", line[first.start() :]):
        header = line[: first.start()]
        fields = _entry_of({key: _unquoted(value) for key, value in _FIELD.findall(line)})
        # Otherwise, any of the fields may be the one that explains the line.
        entry = fields if fields.errors or fields.stacks else None
    if entry is None or not (levels := levels_in(header)):
        return entry if entry and entry.message else None
    level, column, name = levels[0]
    message = _BEFORE_MESSAGE.sub("", header[column + len(name) :]) if name else header
    return entry._replace(level=level, message=message.strip() or entry.message)


def monolog_exceptions(line: str) -> list[str]:
    """Return the exceptions that Monolog's LineFormatter wrote into a line. The root cause is last."""
    texts = (f"{name}: {message}" for name, message in _MONOLOG_EXCEPTION.findall(line))
    return [_decoded(_LAST_PARENTHESIS.sub(r"\1", text)) for text in texts]


def unescaped(line: str) -> str:
    """Decode the quoted values of a line's fields. Elsewhere, a backslash stands for itself."""
    return _QUOTED_VALUE.sub(lambda value: _decoded(value[0]), line)


def _decoded(text: str) -> str:
    """Decode JSON's escapes in a part of a string, except for line breaks."""
    return _JSON_ESCAPES.sub(lambda escapes: json.loads(f'"{escapes[0]}"'), text)


def _unquoted(value: str) -> str:
    try:
        return str(json.loads(value)) if value.startswith('"') else value
    except ValueError:  # Go has escapes that JSON lacks
        return value.strip('"').partition("\\n")[0]


def _entry_of(entry: dict[str, object]) -> LogEntry:
    members = list(_members(entry, _MAX_DEPTH))
    messages = (_first_text(members, key) for key in _MESSAGE_KEYS)
    errors = (_error_text(value) for key, value in members if _ERROR_KEY.search(key))
    stacks = (_stack_text(value) for key, value in members if _STACK_KEY.search(key))
    return LogEntry(
        level=_level(entry, members),
        message=_formatted(next(filter(None, messages), ""), entry),
        errors=[text for text in errors if text.strip()],
        stacks=list(filter(None, stacks)),
        context=next((value for key, value in members if key == "context" and isinstance(value, str)), ""),
    )


def _formatted(message: str, entry: dict[str, object]) -> str:
    """Fill the placeholders of a message: by default, Logback writes its arguments separately."""
    arguments = entry.get("arguments")
    if not isinstance(arguments, list) or "formattedMessage" in entry:
        return message
    values = map(str, arguments)
    return re.sub(r"\{\}", lambda placeholder: next(values, placeholder[0]), message)


def _level(entry: dict[str, object], members: list[_Member]) -> Level | None:
    """Return the outermost level: the application's own data may have a `level` or a `severity`, too."""
    if "@l" in entry:
        return level_named(str(entry["@l"]))
    if "@t" in entry:  # CLEF omits the level Information
        return Level.INFO
    if "ctx" in entry and (of_mongodb := _MONGODB_LEVELS.get(str(entry.get("s")).rstrip("12345"))):
        return of_mongodb
    number = entry.get("level")
    of_pino = _PINO_LEVELS.get(number) if isinstance(number, int) else None
    outer = list(_members(entry, 0))
    of_level, of_severity = _LEVEL_KEYS
    return (
        _first_level(outer, of_level)
        or of_pino
        or _first_level(outer, of_severity)
        or _first_level(members, of_level)
        or _first_level(members, of_severity)
    )


def _first_level(members: Iterable[_Member], key: re.Pattern[str]) -> Level | None:
    values = (value for name, value in members if key.search(name))
    names = (value.get("name") if isinstance(value, dict) else value for value in values)
    return next(filter(None, (level_named(str(name)) for name in names)), None)


def _members(entry: dict[str, object], depth: int) -> Iterator[_Member]:
    """Yield the members with lowercase keys, and then those of the objects inside, except for errors."""
    members = [(key.lower(), value) for key, value in entry.items()]
    yield from members
    for key, value in members:
        if isinstance(value, dict) and depth and not (_ERROR_KEY.search(key) and _error_text(value)):
            yield from _members(value, depth - 1)


def _first_text(members: Iterable[_Member], key: re.Pattern[str]) -> str:
    return next((value for name, value in members if isinstance(value, str) and key.search(name)), "")


def _error_text(error: object, depth: int = _MAX_CAUSES) -> str:
    """Return an error field as text. Loggers write a string, an object, or a list of lines or of objects."""
    if isinstance(error, list):
        return "\n".join(_error_text(item, depth) for item in error if not isinstance(item, list))
    if isinstance(error, dict):
        own = ": ".join(filter(None, (_first_text(_members(error, 0), key) for key in _ERROR_PARTS)))
        cause = _error_text(error.get("cause") or error.get("previous"), depth - 1) if depth else ""
        if own and re.match(r"\S+: ", cause):
            cause = f"Caused by: {cause}"  # so that a type of any name counts as an exception
        # In the Elastic Common Schema, only the stack trace has the causes.
        in_stack = _CAUSED_BY.findall(_first_text(_members(error, 0), _STACK_KEY))
        return "\n".join(filter(None, (own, cause or "\n".join(in_stack))))
    return error if isinstance(error, str) else ""


def _stack_text(stack: object) -> str:
    """Return a stack field as text. An object in it is a frame."""
    lines = stack if isinstance(stack, list) else [stack]
    return "\n".join(line for line in lines if isinstance(line, str))
