"""Which of a release's changed code ran. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Annotated, Literal, NamedTuple

from msgspec import Meta, Struct

from pytest_swarm.analysis.audits.base import Audit
from pytest_swarm.analysis.metrics import NOT_RUN_KEY
from pytest_swarm.runtime.messages import counted, first_few

RUNTIMES = {".py": "python", ".rb": "ruby", ".js": "node", ".cjs": "node", ".mjs": "node"}
"""The runtime that can report on a file, by the file's suffix."""
BY_CERTAINTY = (False, None, True)
"""Of several lines, the first of these outcomes stands for all."""
_NAMED = 3
_Ran = Annotated[bool | None, Meta(description="Null if that is unknown, or does not apply.")]


class ChangedSource(NamedTuple):
    """Both versions of a file with code. They are empty if no traceback can name it."""

    path: str
    old: bytes = b""
    new: bytes = b""


class DiffLine(Struct, frozen=True, forbid_unknown_fields=True):
    """One line of a unified diff, with its literals and comments masked."""

    sign: Literal["+", "-", " "]
    number: Annotated[int, Meta(description="In the new version. A removed line has that of the next one.")]
    text: str
    ran: _Ran = None


class ChangedBlock(Struct, frozen=True, forbid_unknown_fields=True):
    """Consecutive changed lines of one branch. It ran if each of them did."""

    line: Annotated[int, Meta(description="Its first line that did not run, or else its first one.")]
    ran: _Ran


class ChangedFunction(Struct, frozen=True, forbid_unknown_fields=True):
    """A function with added, changed or deleted lines. It ran if each of its changed blocks did."""

    name: Annotated[str, Meta(description="The start of its first line, if it has no name.")]
    line: Annotated[int, Meta(description="Its first changed line that did not run, or else its first one.")]
    ran: _Ran
    blocks: Annotated[tuple[ChangedBlock, ...], Meta(description="Empty in the files of version 0.2.")] = ()

    @classmethod
    def of(cls, name: str, blocks: Sequence[ChangedBlock]) -> ChangedFunction:
        worst = min(blocks, key=lambda block: BY_CERTAINTY.index(block.ran))
        return cls(name, worst.line, worst.ran, tuple(blocks))

    @property
    def ran_partly(self) -> bool:
        return not self.ran and any(block.ran for block in self.blocks)


class TracedFile(Struct, frozen=True, forbid_unknown_fields=True):
    """A changed file with code or settings, which is no test and no migration."""

    path: str
    unknown: Annotated[str, Meta(description="Why it is not known of all its changed lines whether they ran.")] = ""
    functions: tuple[ChangedFunction, ...] = ()
    diff: Annotated[tuple[DiffLine, ...], Meta(description="Its first few hundred lines.")] = ()
    not_traced: Annotated[
        tuple[str, ...], Meta(description="Its path if no hook can trace it, or its first changed constant.")
    ] = ()
    changed_lines: Annotated[tuple[int, ...], Meta(description="A deleted line changes one of its block.")] = ()


class ChangedCodeAudit(Audit, frozen=True, kw_only=True):
    """Which changed code a sweep ran on private copies of the new version."""

    files: tuple[TracedFile, ...] = ()

    def functions(self, *, ran: bool | None) -> list[str]:
        own = ((file.path, each) for file in self.files for each in file.functions if each.ran is ran)
        return [f"{'a branch of ' * each.ran_partly}`{each.name}` ({path}:{each.line})" for path, each in own]

    def metrics(self) -> Mapping[str, float]:
        missed = len(self.functions(ran=False))
        known = missed + len(self.functions(ran=True))
        in_doubt = [file for file in self.files if file.unknown]
        if any(each.ran is None for file in in_doubt for each in file.functions) or (in_doubt and not known):
            return {}
        return {NOT_RUN_KEY: missed / max(known, 1)}

    def __str__(self) -> str:
        results = [each.ran for file in self.files for each in file.functions]
        in_doubt = [file for file in self.files if file.unknown and file.path not in file.not_traced]
        if in_doubt and not results:
            return f"Whether the changed code ran is unknown: {in_doubt[0].unknown} ({in_doubt[0].path})."
        reported = ChangedCodeAudit(files=tuple(file for file in self.files if not file.unknown))
        gaps = {
            "not run": self.functions(ran=False),
            "unknown": [*(file.path for file in in_doubt), *reported.functions(ran=None)],
            "not traced": [place for file in self.files for place in file.not_traced],
        }
        parts = [f"Ran {results.count(True)} of {counted(len(results), 'changed function')}"] if results else []
        parts += [f"{label}: {first_few(places, _NAMED)}" for label, places in gaps.items() if places]
        if not parts:
            return "The changed lines are outside any function." if self.files else ""
        return f"{'' if results else 'The changed code is '}{'; '.join(parts)}."
