"""Picks the line of a log that explains a failure, such as the message of an exception. Pure."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from enum import IntEnum
from typing import NamedTuple

MAX_LENGTH = 300
SEARCHED_LINES = 1000
"""How much of a failed task's log to read: hundreds of frames may follow an exception."""
_MAX_SCANNED = 2000
_MAX_JSON_DEPTH = 3

_ESCAPES = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]|[\x00-\x08\x0b-\x1f\x7f]")
_TRACEBACK = "Traceback (most recent call last)"
_FRAME = re.compile(
    r"\s+(?:at |from |File \"|\.\.\. \d+ )|#\d+ |goroutine \d+ "
    r"|\s*(?:\[\S+\] )*\S+(?: \(\S+\) \S+)?:\d+:in [`'][^']*'$"  # Ruby, as Rake and Rails print it
    r"|\s+\S+\.go:\d+|created by |(?:[\w.-]+/)*[\w-]+\.(?:\(\*?\w+\)\.)?[\w.\[\]]+\((?:[{0.].*)?\)$"  # Go
    r"|\s*(?:\S+ +)?\d+▕|\s+\+\d+ vendor frames|\s*\d+ +\S+\.php:\d+$|\s*thrown in |Stack trace:$"  # PHP
    r"|\s*[\^~]+$|\s+(?:throw|raise) "  # source code
)
_ACCESS = re.compile(r"\b(GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS) +\"?/\S*( HTTP/[\d.]+)?\"? +(\S+ )?\d{3}\b")
_NAME = r"[\w.:\\$]"
_TYPE = rf"(?<!{_NAME})(?:[A-Za-z]{_NAME}{{0,150}})?(?:Error|Exception|Violation|Invalid|NotFound)"
# Each pattern matches from where the quotation starts.
_EXCEPTION = re.compile(
    rf"\b[A-Z]\w*(?:::[A-Z]\w*)+(?: \(|: )\S"  # Ruby: `PG::UndefinedColumn: ...`, and Rails: `Name (...)`
    rf"|{_TYPE}(?: \[\w+\])?(?:: |\(code: \d+\): | \()\S"
    rf"|(?<=\d - ){_TYPE} - \S"  # Sinatra: `12:00:00 - NameError - ...`
    r"|(?:(?<=in `)|(?<=in '))[^']+': (?P<ruby>.+ \([A-Z][\w:]+\))$"
    r"|\bpanic(?: serving \S+|ked at .+)?: |\bpanicked at \S+:$"
    r"|^fatal error: |\b(?:Fatal|Parse) error: (?! *Uncaught)"
    r"|^(?:[a-z_]\w*\.)+[A-Z]\w*[a-z]: \S"  # a qualified type of any name: `shop.DoesNotExist: ...`
    r"|^\*\* \([A-Z][\w.]+\) "  # Elixir
    r"|^error: "  # Node's PostgreSQL driver, among others
)
_MISSING_SCHEMA = re.compile(
    r"(?:column|relation|table)\b.* (?:does not|doesn't) exist|unknown column|no such (?:column|table)"
    r"|has no column named",
    re.IGNORECASE,
)
_SCHEMA_MISMATCH = re.compile(
    rf"{_MISSING_SCHEMA.pattern}|function\b.* (?:does not|doesn't) exist|doesn't have a default value"
    r"|ON CONFLICT (?:specification|clause does not match)",
    re.IGNORECASE,
)
"""A statement that does not fit the schema. Unlike a deadlock or a duplicate key, that never happens by chance."""
_LOGGER = re.compile(r"^[\w.]+: +(?=(?:TRACE|DEBUG|INFO|WARN|WARNING)\b)")
"""A logger may be named after a class, and then looks like the type of an exception."""
_ERROR_LEVEL = re.compile(
    r"\b(?:ERROR|ERR|FATAL|CRITICAL|PANIC|SEVERE)\b|\[(?:E|F|(?:\w+:)?(?:error|crit|alert|emerg)) *\]|^(?:fail|crit): "
    r"|\blevel=\"?(?:error|fatal)|\berr(?:or)?=(?!nil|null|<nil>|\"\"|0\b)\S"
)
_FAILURE_WORDS = re.compile(
    r"\b(?:error|exception|fatal|failed|cannot|could not|unable to|refused|denied|no such|not found|unknown column"
    r"|does not exist|doesn't exist|violates|out of memory|segmentation fault|SQLSTATE(?=\[))\b",
    re.IGNORECASE,
)
_DATABASE_WORDS = re.compile(r"SQLSTATE|\bpq: |\b(?:column|relation|table|constraint)\b", re.IGNORECASE)
_POSTGRES_ERROR = re.compile(r"\bERROR:  ")
_POSTGRES_DETAIL = re.compile(r"\b(?:STATEMENT|DETAIL|HINT|CONTEXT|QUERY|LOG|NOTICE):  ")
"""PostgreSQL repeats the statement of an error, with its values."""
_ADVICE = re.compile(r"\b(?:warning|deprecated)\b", re.IGNORECASE)
_MISSING_VALUE = "violates not-null constraint"
"""This shows a wrong schema if it recurs, but a race can cause it, too."""
_FAILED_JOB = re.compile(
    r"\bretry: Retry (?:in|at) .{1,40}?: (?P<celery>(?!Retry)[A-Z]\w+\(.*)"
    r"|Job raised exception.*?\}: (?P<sidekiq>.+)"
    r"|(?P<laravel>[A-Z][\w\\]{0,200} \.{3,200} .{0,30}\bFAIL)$"
)
"""These libraries log a failed job below WARN, or without a level."""
_FAILED_JOB_CONTEXT = "Job raised exception"
_BELOW_WARN = re.compile(r"info|debug", re.IGNORECASE)
_WARNING = re.compile(
    r"\b(?:WARN|WARNING|NOTICE|INFO|DEBUG)\b|\[(?i:(?:\w+:)?(?:w|warn|warning|notice|note|info|debug))\]"
    r"|(?:[Ww]arning|Deprecated|Notice): |\bLOG:  |\blevel=\"?(?:warn|info|debug)|^npm warn "
    r"|\bAH0055[78]: "  # Apache's advice to set ServerName has no level
)
_FATAL = re.compile(r"\b(?:ERROR|FATAL|CRITICAL|PANIC|SEVERE)\b|\b(?:Fatal|Parse) error: ")
"""A supervisor such as PHP-FPM logs its workers' errors as warnings."""
# The keys of structured logs, in any case and at any depth.
_ERROR_KEY = re.compile(r"(?:^|[._@])(?:exception|exc_info|err|error|stack|stack_?trace|traceback)(?:[._]?message)?$")
_MESSAGE_KEY = re.compile(r"^@?(?:message|msg|event|log|text)$")
_LEVEL_KEY = re.compile(r"(?:level|lvl|severity)(?:_?(?:name|text))?$")
_ERROR_PARTS = (re.compile(r"(?:type|name|class|kind)$"), re.compile(r"(?:message|msg|value)$"))
_ERROR_LEVELS = {"error", "err", "fatal", "critical", "panic", "dpanic", "severe", "alert", "emergency"}
_WARNING_LEVELS = {"warn", "warning", "notice", "info", "debug"}
_PINO_INFO = (10, 20, 30)
_PINO_ERRORS = (50, 60)  # loggers with other scales also write the level's name


class _Relevance(IntEnum):
    FAILURE_WORD = 1
    ERROR_LEVEL = 2
    DATABASE_ERROR = 3
    EXCEPTION = 4


class _Candidate(NamedTuple):
    rank: _Relevance
    text: str
    is_warning: bool = False
    """Whether the program logged it below the error level."""
    is_info: bool = False
    """Whether it did so even below WARN."""


def relevant_line(lines: Sequence[str], redact: Callable[[str], str] = str) -> str:
    """Return the line that best explains a failure, or "" if none does. `redact` masks it before it is cut.

    An exception outranks a line at error level, which outranks a line that only mentions a failure. Of several
    failures, the last one is quoted. Of a chain, it is the exception that the language prints last: Python's
    outermost, which is the one that was not handled, and Java's root cause. A warning is quoted only if it has an
    exception, and the log has no error.
    """
    return shortened(_cause(lines), redact)


def excerpt(lines: Sequence[str], count: int, redact: Callable[[str], str] = str) -> list[str]:
    """Return the last `count` lines of a log without its stack frames, masked. They include the `relevant_line`."""
    last = [shortened(line, redact) for line in list(_messages(lines))[-count:]]
    cause = relevant_line(lines, redact)
    if not cause or any(cause in line for line in last):
        return last
    return [cause, "...", *last[max(0, len(last) + 2 - count) :]]


def last_message(lines: Sequence[str], redact: Callable[[str], str] = str) -> str:
    """Return the last line that is neither a stack frame nor a warning, or ""."""
    messages = [line for line in _messages(lines) if not _is_warning(line, len(line))]
    return shortened(messages[-1], redact) if messages else ""


class LoggedFailure(NamedTuple):
    text: str
    is_exception: bool
    """Whether it has an exception or an SQL error, and not only an error level."""


def failures_in(lines: Sequence[str]) -> Iterator[LoggedFailure]:
    """Yield a log's lines at error level, its exceptions from WARN upwards, and its failed jobs. All are unmasked."""
    return (failure for _, failure in numbered_failures(lines))


def numbered_failures(lines: Sequence[str]) -> Iterator[tuple[int, LoggedFailure]]:
    """Yield each of `failures_in` with the index of its line."""
    parts = ((number, part) for number, line in enumerate(lines) for part in line.splitlines())
    for number, (rank, text, is_warning, is_info) in _numbered_candidates(parts, 0):
        if found := _POSTGRES_ERROR.search(text):
            yield number, LoggedFailure(text[found.start() :], is_exception=True)
        elif is_info or _POSTGRES_DETAIL.search(text):
            continue
        elif rank is _Relevance.EXCEPTION or (rank is _Relevance.DATABASE_ERROR and not _ADVICE.search(text)):
            yield number, LoggedFailure(text, is_exception=True)
        elif rank >= _Relevance.ERROR_LEVEL and not is_warning:
            yield number, LoggedFailure(text, is_exception=False)


def errors_in(lines: Sequence[str]) -> Iterator[str]:
    """Yield the exceptions and SQL errors of a log, unmasked."""
    return (failure.text for failure in failures_in(lines) if failure.is_exception)


def may_be_handled(line: str) -> bool:
    """Whether it is an SQL error that applications provoke on purpose, such as a duplicate key."""
    return bool(_POSTGRES_ERROR.match(line)) and not shows_wrong_schema(line) and _MISSING_VALUE not in line


def shows_missing_schema(line: str) -> bool:
    """Whether a statement names a table or a column that the database lacks."""
    return bool(_MISSING_SCHEMA.search(line))


def shows_wrong_schema(line: str) -> bool:
    return bool(_SCHEMA_MISMATCH.search(line))


def shortened(text: str, redact: Callable[[str], str] = str) -> str:
    """Return a text as one masked line of bounded length."""
    quoted = " ".join(redact(text[:_MAX_SCANNED]).split())
    return quoted if len(quoted) <= MAX_LENGTH else quoted[: MAX_LENGTH - 3] + "..."


def _cause(lines: Sequence[str]) -> str:
    best = 0
    quoted = ""
    for rank, text, is_warning, _ in _candidates([part for line in lines for part in line.splitlines()]):
        if is_warning and rank is not _Relevance.EXCEPTION:
            continue
        if (own := _Relevance.FAILURE_WORD if is_warning else rank) >= best:
            best = own
            quoted = text
    return quoted


def _messages(lines: Sequence[str]) -> Iterator[str]:
    """Yield the lines that are not blank, stack frames, or the source code below a Python frame."""
    is_source = False
    for whole in lines:
        line = _ESCAPES.sub("", whole[:_MAX_SCANNED]).rstrip()
        is_source = line.startswith('  File "') or (is_source and line.startswith("    "))
        if line and not is_source and not _FRAME.match(line):
            yield whole


def _is_warning(line: str, before: int) -> bool:
    """Whether the line declares a level below error, starting before this column."""
    found = _WARNING.search(line)
    return found is not None and found.start() <= before and not _FATAL.search(line)


def _at_level(rank: _Relevance, text: str, line: str, before: int) -> _Candidate:
    """Return a candidate with the level that its line declares before this column."""
    found = _WARNING.search(line)
    is_info = found is not None and found.start() <= before and bool(_BELOW_WARN.search(found[0]))
    return _Candidate(rank, text, _is_warning(line, before), is_info)


def _candidates(lines: Sequence[str], depth: int = 0) -> Iterator[_Candidate]:
    return (candidate for _, candidate in _numbered_candidates(enumerate(lines), depth))


def _numbered_candidates(lines: Iterable[tuple[int, str]], depth: int) -> Iterator[tuple[int, _Candidate]]:
    # The column at which the open Python traceback starts; a logger may put a prefix before each line.
    margin: int | None = None
    for number, whole in lines:
        if (entry := _json_object(whole)) is not None:
            yield from ((number, inner) for inner in _json_candidates(entry, depth))
            continue
        line = _ESCAPES.sub("", whole[:_MAX_SCANNED]).rstrip()
        if f"{_TRACEBACK}:\\n" in line and depth < _MAX_JSON_DEPTH:  # logfmt escapes the line ends of a value
            yield from ((number, inner) for inner in _candidates(whole.rstrip('"').split("\\n"), depth + 1))
        elif _TRACEBACK in line:
            start = line.index(_TRACEBACK)
            margin = start if line[:start].strip(" |+") or "|" in line[:start] else 0
        elif margin is not None and (name := _python_exception(line, margin)):
            margin = None
            yield number, _Candidate(_Relevance.EXCEPTION, name)
        elif margin is not None and (line.startswith("  ") or line[margin:].startswith("  ")):
            continue  # Source code, which may itself name an exception.
        elif (candidate := _ranked(line)) is not None:
            yield number, candidate


def _python_exception(line: str, margin: int) -> str:
    """Return the line if it ends a traceback. Its type may have any name, such as `DoesNotExist`."""
    for text in (line, line[margin:]):
        if re.match(r"(?:[\w<>]+\.)*(?:[A-Z]\w*[a-z]\w*|[a-z]*error|timeout)(?:: |:?$)", text):
            return text
    return ""


def _ranked(line: str) -> _Candidate | None:
    if _FRAME.match(line) or line.lstrip().startswith(("throw ", "raise ")):
        return None
    line = _LOGGER.sub("", line)
    if job := _FAILED_JOB.search(line):
        return _Candidate(_Relevance.EXCEPTION, "".join(job.groups("")), is_warning=True)
    if (found := _EXCEPTION.search(line)) and not re.search(r"\bServer Error: ", line[: found.end()]):
        return _at_level(_Relevance.EXCEPTION, found["ruby"] or line[found.start() :], line, found.start())
    if re.fullmatch(_TYPE, line):
        # A type without a message explains little; the error's properties may follow.
        return _Candidate(_Relevance.DATABASE_ERROR, line)
    # An access log quotes what clients send, such as ?error=denied.
    access = _ACCESS.search(line)
    if found := _ERROR_LEVEL.search(line[: access.start()] if access else line):
        rank = _Relevance.ERROR_LEVEL
    elif (found := _FAILURE_WORDS.search(line)) and not access:
        rank = _Relevance.FAILURE_WORD
    else:
        return None
    rank = _Relevance.DATABASE_ERROR if _DATABASE_WORDS.search(line) else rank
    return _at_level(rank, line, line, found.start())


def _json_object(line: str) -> dict[str, object] | None:
    if not line.lstrip().startswith("{"):
        return None
    try:
        entry = json.loads(line)
    except (ValueError, RecursionError):
        return None
    return entry if isinstance(entry, dict) else None


def _json_candidates(entry: dict[str, object], depth: int) -> Iterator[_Candidate]:
    if depth >= _MAX_JSON_DEPTH:
        return
    members = list(_members(entry, _MAX_JSON_DEPTH))
    message = _first_text(members, _MESSAGE_KEY)
    levels = {str(value).lower() for key, value in members if _LEVEL_KEY.search(key)}
    is_error = bool(levels & _ERROR_LEVELS) or entry.get("level") in _PINO_ERRORS
    found = [_Candidate(_Relevance.ERROR_LEVEL, _ESCAPES.sub("", message.partition("\n")[0]))] if is_error else []
    found += _candidates(message.splitlines(), depth + 1)
    for key, value in members:
        if _ERROR_KEY.search(key) and (text := _error_text(value)):
            found.append(_Candidate(_Relevance.DATABASE_ERROR, _ESCAPES.sub("", text.partition("\n")[0])))
            found += _candidates(text.splitlines(), depth + 1)
    is_warning = not is_error and bool(levels & _WARNING_LEVELS)
    is_info = not is_error and (any(map(_BELOW_WARN.match, levels)) or entry.get("level") in _PINO_INFO)
    if ("context", _FAILED_JOB_CONTEXT) in members and is_info:
        yield _Candidate(_Relevance.EXCEPTION, message.partition("\n")[0], is_warning=True)
    for candidate in found:
        is_hidden = is_info and not _FAILED_JOB.search(message[:_MAX_SCANNED])
        yield candidate._replace(is_warning=candidate.is_warning or is_warning, is_info=candidate.is_info or is_hidden)


def _members(entry: dict[str, object], depth: int) -> Iterator[tuple[str, object]]:
    """Yield the members with lowercase keys, and then those of the objects inside, except for errors."""
    members = [(key.lower(), value) for key, value in entry.items()]
    yield from members
    for key, value in members:
        if isinstance(value, dict) and depth and not (_ERROR_KEY.search(key) and _error_text(value)):
            yield from _members(value, depth - 1)


def _first_text(members: Iterable[tuple[str, object]], key: re.Pattern[str]) -> str:
    return next((value for name, value in members if isinstance(value, str) and key.search(name)), "")


def _error_text(error: object) -> str:
    """Return an error field as text. Loggers write a string, an object, or a list of lines or of objects."""
    if isinstance(error, list):
        return "\n".join(_error_text(item) for item in error if not isinstance(item, list))
    if isinstance(error, dict):
        return ": ".join(filter(None, (_first_text(_members(error, 0), key) for key in _ERROR_PARTS)))
    return error if isinstance(error, str) else ""
