"""Selects the changed lines of a file, and decides what the reports of the hooks prove about them. Pure."""

from __future__ import annotations

import contextlib
import difflib
import itertools
import re
import textwrap
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import PurePosixPath

from pytest_swarm.analysis.audits.release.changed_code import (
    RUNTIMES,
    ChangedFunction,
    ChangedSource,
    DiffLine,
    TracedFile,
)
from pytest_swarm.checks.release.steps.changed_code.literals import without_literals

_NO_CODE = {
    "python": re.compile(r"[\s)\]},:]*(?:(?:else|try|finally)\s*:\s*)?(?:#.*)?"),
    "ruby": re.compile(r"\s*(?:end|else|begin|ensure)?[\s)\]},]*(?:#.*)?"),
    "node": re.compile(r"[\s(){}\[\],;]*(?:(?:else|try|finally)[\s{]*)?(?://.*|/\*(?:(?!\*/.).)*)?|\s*\*(?:[\s/].*)?"),
}
"""Comments, and lines that only open or close a block."""
_OTHER_LANGUAGE = "only Python, Ruby and plain JavaScript are traced"
_NOT_LOADED = "no copy loaded the file as it is in the repository"
_NAME = re.compile(r"\w+")
_CONTEXT_LINES = 2
_MAX_DIFF_LINES = 400
_MAX_WIDTH = 200
_NAME_WIDTH = 40


class FileChange:
    """The diff of one file. `lines` are the numbers of its added lines that have code."""

    def __init__(self, source: ChangedSource) -> None:
        self.source = source
        self.runtime = RUNTIMES.get(PurePosixPath(source.path).suffix, "")
        self._old, self._new = (
            [line.rstrip() for line in content.decode("utf-8-sig", "replace").split("\n")] for content in source[1:]
        )
        self._hunks = list(difflib.SequenceMatcher(None, self._old, self._new).get_grouped_opcodes(_CONTEXT_LINES))
        added = (line for line in self._diff(self._old, self._new) if line.sign == "+")
        self.lines = [line.number for line in added if not _NO_CODE[self.runtime].fullmatch(line.text[:_MAX_WIDTH])]

    def traced(self, number: int, reports: HookReports, doubt: str, redact: Callable[[str], str]) -> TracedFile:
        """`doubt` says why a line may have run without a report."""
        if number not in reports.loaded:
            doubt = (doubt or _NOT_LOADED) if self.runtime else _OTHER_LANGUAGE
        old, new = (without_literals(lines, self.runtime) for lines in (self._old, self._new))
        names = set(_NAME.findall("\n".join(new)))
        owners = {line: reports.owners[number, line] for line in self.lines if (number, line) in reports.owners}
        ran = {line: (number, line) in reports.ran or (None if doubt else False) for line in owners}
        by_function = defaultdict(list)
        for line, (start, name) in owners.items():
            if 0 < start <= len(new):
                # A runtime may name a function after a string.
                by_function[start, name if names.issuperset(_NAME.findall(name)) else ""].append(line)
        functions = []
        for (start, name), lines in by_function.items():
            shown = textwrap.shorten(redact(name or new[start - 1]), _NAME_WIDTH, placeholder=" ...")
            has_run = any(ran[line] for line in lines) or ran[lines[0]]
            functions.append(ChangedFunction(name or shown.replace("`", "'"), lines[0], has_run))
        diff = []
        for each in itertools.islice(self._diff(old, new), _MAX_DIFF_LINES):
            has_run = ran.get(each.number) if each.sign == "+" else None
            diff.append(DiffLine(each.sign, each.number, redact(each.text)[:_MAX_WIDTH], has_run))
        is_known = number in reports.loaded and None not in ran.values()
        return TracedFile(redact(self.source.path), "" if is_known else doubt, tuple(functions), tuple(diff))

    def _diff(self, old: list[str], new: list[str]) -> Iterator[DiffLine]:
        for kind, old_start, old_end, start, end in itertools.chain.from_iterable(self._hunks):
            if kind != "equal":
                yield from (DiffLine("-", start + 1, text) for text in old[old_start:old_end])
            yield from (DiffLine(" " if kind == "equal" else "+", at + 1, new[at]) for at in range(start, end))


def changes_of(sources: Iterable[ChangedSource]) -> list[FileChange]:
    """Leave out the files that have only lost lines, or gained comments."""
    return [change for change in map(FileChange, sources) if change.lines or not change.runtime]


class HookReports:
    """What the hooks have written, as `hooks/__init__.py` describes it. `texts` are by service."""

    def __init__(self, texts: Mapping[str, str]) -> None:
        self.loaded: set[int] = set()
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
        return self.loaded.issuperset(files) and self.ran.issuperset(self.owners)

    def _add(self, service: str, fields: list[str]) -> None:
        match fields:
            case ["process", runtime, process, reported]:
                self._rounds[service, runtime][process] = float(reported)
            case ["loaded", number]:
                self.loaded.add(int(number))
            case ["line", number, line, ran, start, name]:
                place = int(number), int(line)
                # V8 knows an inner function only once the outer one has run.
                self.owners[place] = max((int(start), name), self.owners.get(place, (0, "")))
                self.ran.update([place] if ran == "1" else [])
