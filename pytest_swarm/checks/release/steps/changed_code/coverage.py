"""Selects the changed lines of a file, and decides what the reports of the hooks prove about them."""

from __future__ import annotations

import contextlib
import functools
import itertools
import re
import textwrap
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import PurePosixPath

from pytest_swarm.analysis.audits.release.changed_code import (
    BY_CERTAINTY,
    RUNTIMES,
    ChangedBlock,
    ChangedFunction,
    ChangedSource,
    DiffLine,
    TracedFile,
)
from pytest_swarm.checks.release.steps.changed_code.blocks import Outline
from pytest_swarm.checks.release.steps.changed_code.literals import without_literals
from pytest_swarm.stack.file_kinds import is_settings_file
from pytest_swarm.stack.git_diffs import Hunk, hunks_between, unified
from swarm_loadgen.masking import printable

_NO_CODE = {
    "python": re.compile(r"[\s)\]},:]*(?:(?:else|try|finally)\s*:\s*)?(?:#.*)?"),
    "ruby": re.compile(r"\s*(?:end|else|begin|ensure)?[\s)\]},]*(?:#.*)?"),
    "node": re.compile(r"[\s(){}\[\],;]*(?:(?:else|try|finally)[\s{]*)?(?://.*|/\*(?:(?!\*/.).)*)?|\s*\*(?:[\s/].*)?"),
}
"""Comments, and lines that only open or close a block. Most other languages write them as JavaScript does."""
_OTHER_LANGUAGE = "only Python, Ruby and plain JavaScript are traced"
_NOT_LOADED = "no copy loaded the file as it is in the repository"
_NAME = re.compile(r"\w+")
_CALLBACK = re.compile(r"(?:\{|\bdo(?: \|.*\|)?)\s*(?:(?://|#).*)?$")
_TOP_LEVEL = 0, ""
_MAX_DIFF_LINES = 400
_MAX_WIDTH = 200
_NAME_WIDTH = 40


class FileChange:
    """The diff of one file. `lines` are its added lines with code, and one for each block that has only lost some."""

    def __init__(self, source: ChangedSource) -> None:
        self.source = source
        self.runtime = RUNTIMES.get(PurePosixPath(source.path).suffix, "")
        self._old, self._new = (
            [line.rstrip() for line in content.decode("utf-8-sig", "replace").split("\n")]
            for content in (source.old, source.new)
        )
        self._hunks = hunks_between(self._old, self._new) if source.old != source.new else []
        self._added = [line for hunk in self._hunks for line in hunk.added if self._has_code(self._new[line - 1])]
        self._deletions = dict(filter(None, map(self._deletion, self._hunks)))
        self.lines = sorted({*self._added, *self._deletions})

    def traced(self, number: int, reports: HookReports, doubt: str, redact: Callable[[str], str]) -> TracedFile:
        """`doubt` says why a line may have run without a report."""
        path = printable(self.source.path)  # unmasked, because frames and annotations must match it
        old, new = (without_literals(lines, PurePosixPath(path).suffix) for lines in (self._old, self._new))
        if not self.runtime:
            unknown = "" if is_settings_file(PurePosixPath(path)) else _OTHER_LANGUAGE
            return TracedFile(path, unknown, (), self._diff(old, new, {}, redact), (path,), tuple(self.lines))
        if number not in reports.loaded:
            doubt = doubt or _NOT_LOADED
        outline = Outline(new)
        owners = self._owners(number, reports, outline)
        irregular = outline.irregular_lines()
        ran = {
            line: (number, line) in reports.ran or (None if doubt or line in irregular else False) for line in owners
        }
        by_function = defaultdict(list)
        for line, owner in owners.items():
            by_function[owner].append(line)
        before = Outline(old)
        outside = [line for line in by_function.pop(_TOP_LEVEL, ()) if self._is_constant(line, outline, before)]
        functions = []
        for (start, name), lines in by_function.items():
            branches = itertools.groupby(lines, functools.partial(outline.branch, function=start))
            blocks = [_block(list(own), ran) for _, own in branches]
            functions.append(ChangedFunction.of(_function_name(name, start, new, redact), blocks))
        unknown = "" if number in reports.loaded and all(ran.values()) else doubt
        not_traced = tuple(f"{path}:{line}" for line in outside[:1])
        diff = self._diff(old, new, ran, redact)
        return TracedFile(path, unknown, tuple(functions), diff, not_traced, tuple(self.lines))

    def _diff(
        self, old: Sequence[str], new: Sequence[str], ran: Mapping[int, bool | None], redact: Callable[[str], str]
    ) -> tuple[DiffLine, ...]:
        return tuple(
            DiffLine(sign, line, redact(text)[:_MAX_WIDTH], None if sign == "-" else ran.get(line))
            for sign, line, text in itertools.islice(unified(self._hunks, old, new), _MAX_DIFF_LINES)
        )

    def _has_code(self, text: str) -> bool:
        return not _NO_CODE[self.runtime or "node"].fullmatch(text[:_MAX_WIDTH])

    def _deletion(self, hunk: Hunk) -> tuple[int, list[int]] | None:
        """Return the line that stands for a hunk which only removes code, with the outermost removed lines."""
        removed = [line for line in hunk.removed if self._has_code(self._old[line - 1])]
        if not removed or any(line in self._added for line in hunk.added):
            return None
        depth = _depth(self._old[removed[0] - 1])
        code = [line for line, text in enumerate(self._new, 1) if self._has_code(text)]
        following = [line for line in code if line >= hunk.added.stop][:1]
        earlier = [line for line in code if line < hunk.added.start and _depth(self._new[line - 1]) <= depth]
        same_block = [line for line in following if _depth(self._new[line - 1]) >= depth] or earlier[-1:]
        outermost = [line for line in removed if _depth(self._old[line - 1]) == depth]
        return (same_block[0], outermost) if same_block else None

    def _owners(self, number: int, reports: HookReports, outline: Outline) -> dict[int, tuple[int, str]]:
        """Return the first line and the name of the function that each line changes."""
        owners = {}
        for line in self.lines:
            start, name = reports.owners.get((number, line), (-1, ""))
            if not 0 <= start <= len(self._new):
                continue
            # The call that passes a callback has run, whatever the callback has.
            is_call = line == start and not name and _CALLBACK.search(self._new[line - 1])
            is_outside = not start or (is_call and (number, line) not in reports.ran)
            if line not in self._added:
                removed = [self._old[each - 1] for each in self._deletions[line]]
                is_decorator = all(text.lstrip().startswith("@") for text in removed)
                is_outside = is_outside or not (is_decorator or _depth(removed[0]) > outline.depth(start))
            if not (is_outside and start and reports.owners.get((number, line + 1)) == (start, name)):
                owners[line] = _TOP_LEVEL if is_outside else (start, name)
        return owners

    def _is_constant(self, line: int, new: Outline, old: Outline) -> bool:
        if line in self._added:
            return not new.is_declaration(line)
        return not all(map(old.is_declaration, self._deletions[line]))


def _depth(text: str) -> int:
    return len(text) - len(text.lstrip())


def _block(lines: Sequence[int], ran: Mapping[int, bool | None]) -> ChangedBlock:
    """A block has run only if each of its lines has."""
    line = min(lines, key=lambda line: BY_CERTAINTY.index(ran[line]))
    return ChangedBlock(line, ran[line])


def _function_name(name: str, start: int, masked: Sequence[str], redact: Callable[[str], str]) -> str:
    # A runtime may name a function after a string.
    if name and set(_NAME.findall("\n".join(masked))).issuperset(_NAME.findall(name)):
        return name
    return textwrap.shorten(redact(masked[start - 1]), _NAME_WIDTH, placeholder=" ...").replace("`", "'")


def changes_of(sources: Iterable[ChangedSource]) -> list[FileChange]:
    """Leave out the files in which only comments have changed."""
    return [change for change in map(FileChange, sources) if change.lines or not change.runtime]


class HookReports:
    """What the hooks have written, as `hooks/__init__.py` describes it. `texts` are by service."""

    def __init__(self, texts: Mapping[str, str]) -> None:
        self.loaded: dict[int, set[str]] = {}
        """The services that have loaded each file."""
        self.ran: set[tuple[int, int]] = set()
        self.owners: dict[tuple[int, int], tuple[int, str]] = {}
        """The first line and the name of the function around each line of a file."""
        self._rounds: dict[tuple[str, str], dict[str, float]] = defaultdict(dict)
        for service, text in texts.items():
            for line in text.split("\n")[:-1]:  # the last one may be incomplete
                with contextlib.suppress(ValueError):
                    self._add(service, line.split("\t"))

    def is_complete(self, service: str, runtime: str, due: int) -> bool:
        """Whether the service has loaded this runtime's hook, and each of its processes has reported this round."""
        return min(self._rounds[service, runtime].values(), default=-1) >= due

    def has_run_all(self, files: Iterable[int]) -> bool:
        return self.loaded.keys() >= set(files) and self.ran.issuperset(self.owners)

    def _add(self, service: str, fields: list[str]) -> None:
        match fields:
            case ["process", runtime, process, reported]:
                self._rounds[service, runtime][process] = float(reported)
            case ["loaded", number]:
                self.loaded.setdefault(int(number), set()).add(service)
            case ["line", number, line, ran, start, name]:
                place = int(number), int(line)
                # V8 knows an inner function only once the outer one has run.
                self.owners[place] = max((int(start), name), self.owners.get(place, (0, "")))
                self.ran.update([place] if ran == "1" else [])
