"""Which of a release's changed code ran. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Literal, NamedTuple

from msgspec import Meta, Struct

from pytest_swarm.analysis.audits.base import Audit
from pytest_swarm.analysis.budget import NOT_RUN_KEY
from pytest_swarm.runtime.messages import counted, first_few

RUNTIMES = {".py": "python", ".rb": "ruby", ".js": "node", ".cjs": "node", ".mjs": "node"}
"""The runtime that can report on a file, by the file's suffix."""
_NAMED = 3
_Ran = Annotated[bool | None, Meta(description="Null if that is unknown, or does not apply.")]


class ChangedSource(NamedTuple):
    """Both versions of a file with code. They are empty if no runtime can report on it."""

    path: str
    old: bytes = b""
    new: bytes = b""


class DiffLine(Struct, frozen=True, forbid_unknown_fields=True):
    """One line of a unified diff, with its literals and comments masked."""

    sign: Literal["+", "-", " "]
    number: Annotated[int, Meta(description="In the new version. A removed line has that of the next one.")]
    text: str
    ran: _Ran = None


class ChangedFunction(Struct, frozen=True, forbid_unknown_fields=True):
    """A function with added or changed lines. It ran if one of those did."""

    name: Annotated[str, Meta(description="The start of its first line, if it has no name.")]
    line: Annotated[int, Meta(description="Its first changed line.")]
    ran: _Ran


class TracedFile(Struct, frozen=True, forbid_unknown_fields=True):
    """A changed file with code, which is no test and no migration."""

    path: str
    unknown: Annotated[str, Meta(description="Why it is not known of all its changed lines whether they ran.")] = ""
    functions: tuple[ChangedFunction, ...] = ()
    diff: Annotated[tuple[DiffLine, ...], Meta(description="Its first few hundred lines.")] = ()


class ChangedCodeAudit(Audit, frozen=True, kw_only=True):
    """Which changed code a sweep ran on private copies of the new version."""

    files: tuple[TracedFile, ...] = ()

    def functions(self, *, ran: bool | None) -> list[str]:
        own = ((file.path, each) for file in self.files for each in file.functions if each.ran is ran)
        return [f"`{each.name}` ({path}:{each.line})" for path, each in own]

    def metrics(self) -> Mapping[str, float]:
        missed = len(self.functions(ran=False))
        known = missed + len(self.functions(ran=True))
        if self.functions(ran=None) or (not known and any(file.unknown for file in self.files)):
            return {}
        return {NOT_RUN_KEY: missed / max(known, 1)}

    def __str__(self) -> str:
        total = sum(len(file.functions) for file in self.files)
        unknown = [file for file in self.files if file.unknown]
        if unknown and not total:
            return f"Whether the changed code ran is unknown: {unknown[0].unknown} ({unknown[0].path})."
        if not total:
            return "The changed lines are outside any function." if self.files else ""
        parts = [f"Ran {len(self.functions(ran=True))} of {counted(total, 'changed function')}"]
        if missed := self.functions(ran=False):
            parts.append(f"not run: {first_few(missed, _NAMED)}")
        if unknown:
            parts.append(f"unknown: {first_few((file.path for file in unknown), _NAMED)}")
        return f"{'; '.join(parts)}."
