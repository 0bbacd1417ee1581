"""Picks the line of a log that explains a failure, such as the message of an exception. Pure."""

from __future__ import annotations

import functools
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from enum import IntEnum
from typing import NamedTuple

from pytest_swarm.analysis.log_entries import LogEntry, json_entry, monolog_exceptions, text_entry, unescaped
from pytest_swarm.analysis.log_frames import ESCAPES, FRAME, TRACEBACK, without_long_frames
from pytest_swarm.analysis.log_levels import Level, level_named, levels_in, relays_error

MAX_LENGTH = 300
SEARCHED_LINES = 1000
"""How much of a failed task's log to read: hundreds of frames may follow an exception."""
_MAX_SCANNED = 2000
_MAX_NESTING = 3

_DIGITS = str.maketrans("023456789", "111111111")
_IDENTIFIER = re.compile(r"\b[1a-f]{4,}\b")
_LOGGED_AS = ' (logged as "'
_ACCESS = re.compile(r"\b(GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS) +\"?/\S*( HTTP/[\d.]+)?\"? +(\S+ )?\d{3}\b")
_NAME = r"[\w.:\\$]"
_TYPE = rf"(?<!{_NAME})(?:[A-Za-z]{_NAME}{{0,150}})?(?:Error|Exception|Violation|Invalid|NotFound)"
# Each pattern matches from where the quotation starts.
_EXCEPTION = re.compile(
    r"\b(?P<constant>[A-Z]\w*(?:::[A-Z]\w*)+)(?: \(|: )\S"  # Ruby: `PG::UndefinedColumn: ...`, and Rails: `Name (...)`
    rf"|{_TYPE}(?: \[\w+\])?(?:: |\(code: \d+\): | \()\S"
    rf"|(?<=\d - ){_TYPE} - \S"  # Sinatra: `12:00:00 - NameError - ...`
    r"|(?:(?<=in `)|(?<=in '))[^']+': (?P<ruby>.+ \([A-Z][\w:]+\))$"
    r"|\bpanic(?: serving \S+|ked at .+)?: |\bpanicked at \S+:$"
    r"|^fatal error: |\b(?:Fatal|Parse) error: (?! *Uncaught)"
    r"|^(?:[a-z_]\w*\.)+[A-Z]\w*[a-z]: \S"  # a qualified type of any name: `shop.DoesNotExist: ...`
    rf"|(?<=^Caused by: ){_NAME}+: \S"
    r"|^\*\* \([A-Z][\w.]+\) "  # Elixir
    r"|^error: "  # Node's PostgreSQL driver, among others
)
_FIELDS = re.compile(r"\S+ \((?:(?:\w+ )?(?i:id)[:=]|Duration: |[\d.]+ ?m?s\))")
"""A class with an id or a duration in its parentheses, where an exception has its message."""
_ROLE = re.compile(
    r"(?:Job|Worker|Task|Mailer|Controller|Component|Channel|Service|Client|Handler|Consumer|Processor|Importer)$"
)
"""How the names of classes end that log their own progress."""
_WITHIN_SENTENCE = re.compile(r"(?:[A-Za-z] |=)$")
_RAISED = re.compile(r"\b(?:raised?|rescued|(?:un)?caught|unhandled|due to|caused by)\b", re.IGNORECASE)
_ECHOED_INPUT = re.compile(r"(?:(?<= Parameters: )\{|(?<= with arguments: )[\"{\[#\d]).*")
"""What a user has sent may read like anything. Rails logs it without a level."""
_STATEMENT = re.compile(r"\b(?:(?:CREATE|ALTER) TABLE|INSERT INTO|SELECT|UPDATE)\b.*")
_COLUMN_OR_VALUE = re.compile(r"\b(?:error|exception)\b(?!:)|'\w+'")
_ENTRY_HEADER = re.compile(r"(?:^|\d\w? )(\w{4}): \S+\[\d+\]$")
"""The console logger of .NET prints the level and the category, and the message below them."""
_ENTRY_INDENT = " " * 6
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
_ERROR_FIELD = re.compile(r"(?<![\w?&-])err(?:or)?=(?!\"?(?:nil|null|[Nn]one|[Ff]alse|undefined)\b|<nil>|\"\"|0\b)\S")
_FAILURE_WORDS = re.compile(
    r"\b(?:error|exception|fatal|failed|cannot|could not|unable to|refused|denied|no such|not found|unknown column"
    r"|does not exist|doesn't exist|violates|out of memory|segmentation fault|SQLSTATE(?=\[))\b",
    re.IGNORECASE,
)
_DATABASE_WORDS = re.compile(r"SQLSTATE|\bpq: |\b(?:column|relation|table|constraint)\b", re.IGNORECASE)
_POSTGRES_ERROR = re.compile(r"\bERROR:  .*")
_POSTGRES_DETAIL = re.compile(r"\b(?:STATEMENT|DETAIL|HINT|CONTEXT|QUERY|LOG|NOTICE):  ")
"""PostgreSQL repeats the statement of an error, with its values."""
_ADVICE = re.compile(r"\b(?:warning|deprecated)\b", re.IGNORECASE)
_MISSING_VALUE = "violates not-null constraint"
"""This shows a wrong schema if it recurs, but a race can cause it, too."""
_FAILED_JOB = re.compile(
    r"\bretry: Retry (?:in|at) .{1,40}?: (?P<celery>(?!Retry)[A-Z]\w+\(.*)"
    r"|Job raised exception.*?\}: (?P<sidekiq>.+)"
    r"|\] (?P<laravel_8>Failed: +[A-Z][\w\\]+)$"
)
"""These libraries log a failed job below WARN, or without a level."""
_FAILED_LARAVEL_JOB = re.compile(r"\b[A-Z][\w\\]{0,200} .{0,300}\d ?(?:ms|s|MB) FAIL$")
_LEADER = re.compile(r" \.* (?=\d)")
"""The dots before a duration fill the terminal's width, so their number varies, down to none."""
_FAILED_JOB_CONTEXT = "Job raised exception"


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
    quote: str = ""
    """The text without escapes; of a structured line, the error and the message."""


def relevant_line(lines: Sequence[str], redact: Callable[[str], str] = str) -> str:
    """Return the line that best explains a failure, or "" if none does. `redact` masks it before it is cut.

    An exception outranks a line at error level, which outranks a line that only mentions a failure. Of several
    failures, the last one is quoted. Of a chain, it is the exception that the language prints last: Python's
    outermost, which is the one that was not handled, and Java's or Monolog's root cause. A warning is quoted only if it
    has an exception, and the log has no error. Of a structured line, it is the error, followed by the message.
    """
    return shortened(_cause(lines), redact)


def excerpt(lines: Sequence[str], count: int, redact: Callable[[str], str] = str) -> list[str]:
    """Return the last `count` lines of a log without its stack frames, masked. They include the `relevant_line`."""
    last = [shortened(readable(line), redact) for line in list(_messages(lines))[-count:]]
    cause = relevant_line(lines, redact)
    if not cause or any(cause in line for line in last):
        return last
    return [cause, "...", *last[max(0, len(last) + 2 - count) :]]


def last_message(lines: Sequence[str], redact: Callable[[str], str] = str) -> str:
    """Return the last line that is neither a stack frame nor a warning, or ""."""
    messages = [line for line in map(readable, _messages(lines)) if not _is_warning(line, len(line))]
    return shortened(messages[-1], redact) if messages else ""


class LoggedFailure(NamedTuple):
    text: str
    is_exception: bool
    """Whether it has an exception or an SQL error, and not only an error level."""
    quote: str
    """What a report shows: of a structured line, the error and the message."""


def failures_in(lines: Sequence[str]) -> Iterator[LoggedFailure]:
    """Yield a log's lines at error level, its exceptions from WARN upwards, and its failed jobs. All are unmasked."""
    return (failure for _, failure in numbered_failures(lines))


def numbered_failures(lines: Sequence[str]) -> Iterator[tuple[int, LoggedFailure]]:
    """Yield each of `failures_in` with the index of its line."""
    parts = ((number, part) for number, line in enumerate(lines) for part in line.splitlines())
    for number, (rank, text, is_warning, is_info, quote) in _numbered_candidates(parts, 0):
        if found := _POSTGRES_ERROR.search(text):
            decoded = _POSTGRES_ERROR.search(without_message(quote)) or found
            yield number, LoggedFailure(found[0], is_exception=True, quote=decoded[0])
        elif is_info or _POSTGRES_DETAIL.search(text):
            continue
        elif rank is _Relevance.EXCEPTION or (rank is _Relevance.DATABASE_ERROR and not _ADVICE.search(text)):
            yield number, LoggedFailure(text, is_exception=True, quote=quote or text)
        elif rank >= _Relevance.ERROR_LEVEL and not is_warning:
            yield number, LoggedFailure(text, is_exception=False, quote=quote or text)


def errors_in(lines: Sequence[str]) -> Iterator[str]:
    """Yield the exceptions and SQL errors of a log, unmasked."""
    return (failure.text for failure in failures_in(lines) if failure.is_exception)


def without_message(quote: str) -> str:
    """Return only the error of a quote. Each caller logs the same error with a message of its own."""
    return quote.partition(_LOGGED_AS)[0]


def readable(line: str) -> str:
    """Return the level, the error and the message of a structured line, and any other line without escapes."""
    entry = json_entry(line) or text_entry(ESCAPES.sub("", line).rstrip())
    if entry is None and (chain := monolog_exceptions(line)):
        return chain[-1]
    if entry is None or not (quote := _quote_of(entry)):
        return unescaped(line)
    return f"{entry.level.name} {quote}" if entry.level else quote


def is_continuation(line: str) -> bool:
    """Whether a line may go on with the message above it."""
    return bool(line.strip()) and not (
        FRAME.match(line) or _ACCESS.search(line) or levels_in(line) or TRACEBACK in line
    )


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
    for rank, text, is_warning, _, quote in _candidates([part for line in lines for part in line.splitlines()]):
        if is_warning and rank is not _Relevance.EXCEPTION:
            continue
        if (own := _Relevance.FAILURE_WORD if is_warning else rank) >= best:
            best = own
            quoted = quote or text
    return quoted


def _messages(lines: Sequence[str]) -> Iterator[str]:
    """Yield the lines that are not blank, stack frames, or the source code below a Python frame."""
    is_source = False
    for _, whole in without_long_frames(enumerate(lines)):
        line = ESCAPES.sub("", whole[:_MAX_SCANNED]).rstrip()
        is_source = line.startswith('  File "') or (is_source and line.startswith("    "))
        if line and not is_source and not FRAME.match(line):
            yield whole


def _own_level(line: str, before: int) -> Level | None:
    """Return the level of a line, if it is declared before this column."""
    levels = levels_in(line)
    return levels[0].level if levels and levels[0].column <= before else None


def _is_warning(line: str, before: int) -> bool:
    """Whether the line declares a level below error, starting before this column."""
    return _own_level(line, before) in (Level.INFO, Level.WARN) and not relays_error(line)


def _at_level(rank: _Relevance, text: str, line: str, before: int) -> _Candidate:
    """Return a candidate with the level that its line declares before this column."""
    return _Candidate(rank, text, _is_warning(line, before), _own_level(line, before) is Level.INFO)


def _within(level: Level | None, candidate: _Candidate) -> _Candidate:
    """Return a candidate that is part of an entry with this level."""
    return candidate._replace(
        is_warning=candidate.is_warning or level in (Level.INFO, Level.WARN),
        is_info=candidate.is_info or level is Level.INFO,
    )


def _candidates(lines: Sequence[str], depth: int = 0) -> Iterator[_Candidate]:
    return (candidate for _, candidate in _numbered_candidates(enumerate(lines), depth))


def _numbered_candidates(lines: Iterable[tuple[int, str]], depth: int) -> Iterator[tuple[int, _Candidate]]:
    # The column at which the open Python traceback starts; a logger may put a prefix before each line.
    margin: int | None = None
    entry_level: Level | None = None
    for number, whole in without_long_frames(lines):
        if (entry := json_entry(whole)) is not None:
            yield from ((number, inner) for inner in _entry_candidates(entry, depth))
            continue
        line = ESCAPES.sub("", whole[:_MAX_SCANNED]).rstrip()
        if not line.startswith(_ENTRY_INDENT):
            header = _ENTRY_HEADER.search(line) if line.endswith("]") else None
            entry_level = level_named(header[1]) if header else None
        if f"{TRACEBACK}:\\n" in line and depth < _MAX_NESTING:  # logfmt escapes the line ends of a value
            parts = unescaped(whole).removesuffix('"').split("\\n")
            yield from ((number, inner) for inner in _candidates(parts, depth + 1))
        elif TRACEBACK in line:
            start = line.index(TRACEBACK)
            margin = start if line[:start].strip(" |+") or "|" in line[:start] else 0
        elif margin is not None and (name := _python_exception(line, margin)):
            margin = None
            yield number, _Candidate(_Relevance.EXCEPTION, name)
        elif margin is not None and (line.startswith("  ") or line[margin:].startswith("  ")):
            continue  # Source code, which may itself name an exception.
        elif chain := monolog_exceptions(whole):
            before = line.partition("[object] (")[0]
            yield from ((number, _at_level(_Relevance.EXCEPTION, text, before, len(before))) for text in chain)
        elif _may_fail(_IDENTIFIER.sub("1111", line.translate(_DIGITS))) and (candidate := _ranked(line)):
            fields = text_entry(ESCAPES.sub("", whole).rstrip()) if depth == 0 else None
            quote = _quote_of(fields) if fields else (_ranked(unescaped(line)) or candidate).text
            yield number, _within(entry_level, candidate._replace(quote=quote))


def _python_exception(line: str, margin: int) -> str:
    """Return the line if it ends a traceback. Its type may have any name, such as `DoesNotExist`."""
    for text in (line, line[margin:]):
        if re.match(r"(?:[\w<>]+\.)*(?:[A-Z]\w*[a-z]\w*|[a-z]*error|timeout)(?:: |:?$)", text):
            return text
    return ""


@functools.lru_cache(maxsize=4096)
def _may_fail(line: str) -> bool:
    """Most lines of a busy log differ only in their numbers, and `_ranked` is slow."""
    return _ranked(line) is not None


def _ranked(line: str) -> _Candidate | None:
    if FRAME.match(line) or line.lstrip().startswith(("throw ", "raise ")):
        return None
    line = _LOGGER.sub("", line)
    if job := _failed_job(line):
        return _Candidate(_Relevance.EXCEPTION, job, is_warning=True)
    line = _ECHOED_INPUT.sub("", line)
    if found := next(filter(_is_exception, _EXCEPTION.finditer(line)), None):
        return _at_level(_Relevance.EXCEPTION, found["ruby"] or line[found.start() :], line, found.start())
    if re.fullmatch(_TYPE, line):
        # A type without a message explains little; the error's properties may follow.
        return _Candidate(_Relevance.DATABASE_ERROR, line)
    # An access log quotes what clients send, such as ?error=denied.
    access = _ACCESS.search(line)
    if (column := _error_column(line[: access.start()] if access else line)) is not None:
        rank = _Relevance.ERROR_LEVEL
    elif not access and (column := _failure_column(line)) is not None:
        rank = _Relevance.FAILURE_WORD
    else:
        return None
    rank = _Relevance.DATABASE_ERROR if _DATABASE_WORDS.search(line) else rank
    return _at_level(rank, line, line, column)


def _failed_job(line: str) -> str:
    """Return what a library's line says about a failed job, or ""."""
    if line.endswith(" FAIL") and (job := _FAILED_LARAVEL_JOB.search(line)):
        return _LEADER.sub(" ", job[0])
    job = _FAILED_JOB.search(line)
    return "".join(job.groups("")) if job else ""


def _is_exception(found: re.Match[str]) -> bool:
    """Whether a match of `_EXCEPTION` is one, and not the name of another class, or of a status."""
    line = found.string
    if _FIELDS.match(line, found.start()) or re.search(r"\bServer Error: ", line[: found.end()]):
        return False
    constant = found["constant"]
    if not constant or re.fullmatch(_TYPE, constant):
        return True
    # A Ruby exception may have any name. It starts the message, unless the line announces a failure.
    if _ROLE.search(constant):
        return False
    before = line[: found.start()]
    is_announced = bool(_FAILURE_WORDS.search(before) or _RAISED.search(before))
    has_level = _own_level(line, found.start()) is not None
    return is_announced or has_level or not _WITHIN_SENTENCE.search(before)


def _error_column(line: str) -> int | None:
    """Return where a line names an error level, or else has an error field."""
    columns = [declared.column for declared in levels_in(line) if declared.level is Level.ERROR]
    if field := _ERROR_FIELD.search(line):
        columns.append(field.start())
    return columns[0] if columns else None


def _failure_column(line: str) -> int | None:
    """Return where a line mentions a failure. In a logged statement, `error` is the name of a column."""
    if not _FAILURE_WORDS.search(line):
        return None
    prose = _STATEMENT.sub(lambda statement: _COLUMN_OR_VALUE.sub("", statement[0]), line)
    found = _FAILURE_WORDS.search(prose)
    return found.start() if found else None


def _entry_candidates(entry: LogEntry, depth: int) -> Iterator[_Candidate]:
    if depth >= _MAX_NESTING:
        return
    level = entry.level
    found = [_Candidate(_Relevance.ERROR_LEVEL, _first_line(entry.message))] if level is Level.ERROR else []
    found += _candidates(entry.message.splitlines(), depth + 1)
    found += _errors_of(entry, depth)
    if level is Level.INFO and entry.context == _FAILED_JOB_CONTEXT:
        yield _Candidate(_Relevance.EXCEPTION, _first_line(entry.message), is_warning=True)
    if level is Level.INFO and _failed_job(entry.message[:_MAX_SCANNED]):
        level = Level.WARN
    yield from (_within(level, candidate) for candidate in found)


def _errors_of(entry: LogEntry, depth: int) -> Iterator[_Candidate]:
    """Yield the errors of an entry. Beside an error field, a stack trace adds only the exceptions that it names."""
    found = []
    for text in entry.errors or entry.stacks:
        lines = text.splitlines()
        head = _first_line(text)
        if "(most recent call last)" not in head and lines[0] in _messages(lines[:2]):
            found.append(_Candidate(_Relevance.DATABASE_ERROR, head))
        found += _candidates(lines, depth + 1)
    for text in entry.stacks if entry.errors else ():
        found += (inner for inner in _candidates(text.splitlines(), depth + 1) if inner.rank is _Relevance.EXCEPTION)
    return (error._replace(quote=_with_message(error.text, _first_line(entry.message))) for error in found)


def _quote_of(entry: LogEntry) -> str:
    errors = sorted(_errors_of(entry, 0), key=lambda error: error.rank)
    return errors[-1].quote if errors else _first_line(entry.message)


def _with_message(error: str, message: str) -> str:
    """The error comes first, because a long quote is cut. A message of which nothing would be left is omitted."""
    if message in error or len(error + _LOGGED_AS + "...") >= MAX_LENGTH:
        return error
    return f'{error}{_LOGGED_AS}{message}")'


def _first_line(text: str) -> str:
    return ESCAPES.sub("", text.partition("\n")[0])
