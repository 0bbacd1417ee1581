"""Collects the warnings and notes of a session's runs, so that the terminal prints each one once. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from msgspec import structs

from pytest_swarm.runtime.messages import counted
from pytest_swarm.verdict.model import Conclusion, Word
from pytest_swarm.verdict.text import footnotes, split_config, with_config

_RATE = re.compile(r"\b\d+ of \d+\b")
_NAMES_SHOWN = 4
_DURATION = re.compile(r"(\d+(?:\.\d+)?) (m?s)\b")


class Remarks(NamedTuple):
    """What one run has to say beside its result."""

    name: str
    conclusion: Conclusion
    untested: Sequence[str]
    has_verdict: bool
    """Whether the terminal prints its verdict. Otherwise the run has only its row."""


class _Group(NamedTuple):
    """A remark in the words of the run with the longest duration, and all runs that have it, that one first."""

    text: str
    names: list[str]


class _Groups:
    """Groups remarks that differ at most in their measured durations and rates, and in the lines to paste."""

    def __init__(self, texts_of_runs: Iterable[tuple[str, Sequence[str]]]) -> None:
        self._groups: dict[str, _Group] = {}
        self._varying: set[str] = set()
        for name, texts in texts_of_runs:
            for text in texts:
                self._add(name, text)

    def _add(self, name: str, text: str) -> None:
        key = _key(text)
        group = self._groups.setdefault(key, _Group(text, []))
        if text != group.text:
            self._varying.add(key)
        if _longest_seconds(text) > _longest_seconds(group.text):
            self._groups[key] = _Group(text, [name, *(other for other in group.names if other != name)])
        elif name not in group.names:
            group.names.append(name)

    def __iter__(self) -> Iterator[_Group]:
        return iter(self._groups.values())

    def unshared(self, texts: Sequence[str]) -> tuple[str, ...]:
        return tuple(text for text in texts if len(self._groups[_key(text)].names) == 1)

    def varies(self, group: _Group) -> bool:
        return _key(group.text) in self._varying


class SharedRemarks:
    """A remark of several runs leaves their verdicts. A run without a verdict has its warnings printed here too."""

    def __init__(self, runs: Sequence[Remarks], *, are_all_runs: bool) -> None:
        self._runs = runs
        self._all = "all loads" if are_all_runs else "all other loads"
        self._warnings = _Groups((run.name, run.conclusion.warnings) for run in runs)
        self._notes = _Groups((run.name, run.conclusion.notes) for run in runs)
        self._untested = _Groups((run.name, run.untested) for run in runs)
        self._with_verdict = {run.name for run in runs if run.has_verdict}

    def own(self, run: Remarks) -> tuple[Conclusion, list[str]]:
        """Return the run's conclusion, and what it has not tested, without the remarks that others share."""
        warnings = self._warnings.unshared(run.conclusion.warnings)
        notes = self._notes.unshared(run.conclusion.notes)
        conclusion = structs.replace(run.conclusion, warnings=warnings, notes=notes)
        return conclusion, list(self._untested.unshared(run.untested))

    def lines(self) -> list[str]:
        """Return the remarks that no verdict has, each with the names of its runs."""
        warnings = [each for each in self._warnings if each.names[1:] or each.names[0] not in self._with_verdict]
        untested: dict[tuple[str, ...], list[str]] = {}
        for what, names in self._untested:
            if names[1:]:
                untested.setdefault(tuple(names), []).append(what)
        # A pass depends on what its settings have accepted.
        accepted = [(text, run.name) for run in self._runs if not run.has_verdict for text in run.conclusion.acceptance]
        shared = Conclusion(
            result=Word.PASSED,
            warnings=tuple(self._described(each, self._warnings) for each in warnings),
            notes=tuple(self._described(each, self._notes) for each in self._notes if each.names[1:]),
            acceptance=(
                *(f"{text} ({name})" for text, name in accepted),
                *(f"not tested: {', '.join(items)} ({self._named(names)})" for names, items in untested.items()),
            ),
        )
        return [line.text for line in footnotes(shared)]

    def omitted(self) -> int:
        """Return the number of notes that only -v shows."""
        unshared = [each.names[0] for each in (*self._notes, *self._untested) if not each.names[1:]]
        return sum(name not in self._with_verdict for name in unshared)

    def _described(self, group: _Group, groups: _Groups) -> str:
        sentence, config = split_config(group.text)
        first, *others = group.names
        names = self._named(group.names)
        if groups.varies(group):
            names = f"{first}; similarly {self._named(others, first)}" if others else f"{first}; -v shows similar ones"
        return with_config(f"{sentence} ({names})", config)

    def _named(self, names: Sequence[str], already_named: str = "") -> str:
        others = [run.name for run in self._runs if run.name not in (*names, already_named)]
        whole = "all other loads" if already_named else self._all
        if len(names) > 2 and len(others) < len(names) / 2:
            return f"{whole} except {_listed(others)}" if others else whole
        return _listed(names)


def _key(text: str) -> str:
    sentence, _ = split_config(text)
    return _RATE.sub("", _DURATION.sub("", sentence))


def _longest_seconds(text: str) -> float:
    sentence, _ = split_config(text)
    durations = _DURATION.findall(sentence)
    return max((float(number) / (1000 if unit == "ms" else 1) for number, unit in durations), default=0.0)


def _listed(names: Sequence[str]) -> str:
    rest = len(names) - _NAMES_SHOWN
    more = f" and {counted(rest, 'other')}" if rest > 0 else ""
    return ", ".join(names[:_NAMES_SHOWN]) + more
