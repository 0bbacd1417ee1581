"""Finds the line of the project from which a problem's logged error came. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.changed_code import TracedFile
from pytest_swarm.analysis.audits.release.observations import Aspect, Example
from pytest_swarm.analysis.causes.exceptions import exception_kind
from pytest_swarm.analysis.tracebacks import frames_in
from pytest_swarm.verdict.claims import Harm
from pytest_swarm.verdict.model import ErrorOrigin

_MAX_ORIGINS = 3
_LINES_AROUND = 2
_MAX_HUNK_LINES = 7


def errors_of(harm: Harm, audits: Audits) -> Iterator[Example]:
    """Yield what the sweeps know of the errors that a harm quotes, whichever check has quoted them."""
    quotes = [(line.age, line.line) for line in harm.logged]
    quotes += [("", each.text) for each in (*harm.evidence, *harm.claim.evidence) if each.label == "log"]
    logged = [
        cell.example for cell in (audits.sweeps.cells if audits.sweeps else ()) if cell.subject.aspect is Aspect.LOG
    ]
    for age, quote in quotes:
        for error in logged:
            kind = exception_kind(error.text)
            if kind and exception_kind(quote).endswith(kind) and age in ("", error.version):
                yield error


def origins_of(harm: Harm, audits: Audits) -> list[ErrorOrigin]:
    """Return a line for each error, the changed ones first. The old version's count only without others."""
    files = {file.path: file for file in audits.changed_code.files} if audits.changed_code else {}
    origins = [_origin(error.frames, error.version, files) for error in errors_of(harm, audits) if error.frames]
    of_quotes = ((frames_in([line.line], files), line.age) for line in harm.logged)
    origins = origins or [_origin(frames, age, files) for frames, age in of_quotes if frames]
    origins = [origin for origin in origins if not origin.is_old] or origins
    return sorted(dict.fromkeys(origins), key=lambda origin: not origin.is_changed)[:_MAX_ORIGINS]


def _origin(frames: Sequence[tuple[str, int]], age: str, files: Mapping[str, TracedFile]) -> ErrorOrigin:
    """Return the innermost frame that the release has changed, or else the innermost one."""
    for path, line in frames:
        if age == "new" and path in files and line in files[path].changed_lines:
            return ErrorOrigin(path=path, line=line, is_changed=True, hunk=_hunk(files[path], line))
    return ErrorOrigin(path=frames[0][0], line=frames[0][1], is_old=age == "old")


def _hunk(file: TracedFile, line: int) -> tuple[str, ...]:
    near = [each for each in file.diff if abs(each.number - line) <= _LINES_AROUND]
    while len(near) > _MAX_HUNK_LINES:
        near.remove(next(each for each in near if each.sign == "-"))
    margin = _margin([each.text for each in near])
    numbers = ["" if each.sign == "-" else str(each.number) for each in near]
    width = max(map(len, numbers), default=0)
    return tuple(
        f"{at:>{width}} {each.sign} {each.text[margin:]}".rstrip() for at, each in zip(numbers, near, strict=True)
    )


def _margin(texts: Sequence[str]) -> int:
    return min((len(text) - len(text.lstrip()) for text in texts if text), default=0)
