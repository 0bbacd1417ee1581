"""Collects the warnings and notes of a session's runs, so that the terminal prints each one once. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple

from msgspec import structs

from pytest_swarm.runtime.messages import counted
from pytest_swarm.verdict.model import Conclusion, Word
from pytest_swarm.verdict.text import footnotes, split_config, with_config

_NAMES_SHOWN = 4


class Remarks(NamedTuple):
    """What one run has to say beside its result."""

    name: str
    conclusion: Conclusion
    untested: Sequence[str]
    has_verdict: bool
    """Whether the terminal prints its verdict. Otherwise the run has only its row."""


class SharedRemarks:
    """A remark of several runs leaves their verdicts. A run without a verdict has its warnings printed here too."""

    def __init__(self, runs: Sequence[Remarks]) -> None:
        self._runs = runs
        self._warnings = _names_by_text([(run.name, run.conclusion.warnings) for run in runs])
        self._acceptance = _names_by_text([(run.name, run.conclusion.acceptance) for run in runs])
        self._notes = _names_by_text([(run.name, run.conclusion.notes) for run in runs])
        self._untested = _names_by_text([(run.name, run.untested) for run in runs])
        self._with_verdict = {run.name for run in runs if run.has_verdict}

    def own(self, run: Remarks) -> tuple[Conclusion, list[str]]:
        """Return the run's conclusion, and what it has not tested, without the remarks that others share."""
        conclusion = structs.replace(
            run.conclusion,
            warnings=_unshared(run.conclusion.warnings, self._warnings),
            acceptance=_unshared(run.conclusion.acceptance, self._acceptance),
            notes=_unshared(run.conclusion.notes, self._notes),
        )
        return conclusion, list(_unshared(run.untested, self._untested))

    def lines(self) -> list[str]:
        """Return the remarks that no verdict has, each with the names of its runs."""
        untested: dict[tuple[str, ...], list[str]] = {}
        for what, names in self._untested.items():
            if len(names) > 1:
                untested.setdefault(tuple(names), []).append(what)
        shared = Conclusion(
            result=Word.PASSED,
            warnings=tuple(self._never_omitted(self._warnings)),
            notes=tuple(self._named(text, names) for text, names in self._notes.items() if len(names) > 1),
            acceptance=(
                *self._never_omitted(self._acceptance),
                *(self._named(f"not tested: {', '.join(items)}", names) for names, items in untested.items()),
            ),
        )
        return [line.text for line in footnotes(shared)]

    def omitted(self) -> int:
        """Return the number of notes that only -v shows."""
        of_rows = [names for names in (*self._notes.values(), *self._untested.values()) if len(names) == 1]
        return sum(name not in self._with_verdict for (name,) in of_rows)

    def _never_omitted(self, texts: dict[str, list[str]]) -> Iterator[str]:
        for text, names in texts.items():
            if len(names) > 1 or names[0] not in self._with_verdict:
                sentence, config = split_config(text)
                yield with_config(self._named(sentence, names), config)

    def _named(self, text: str, names: Collection[str]) -> str:
        others = [run.name for run in self._runs if run.name not in names]
        if len(names) > 2 and len(others) < len(names) / 2:
            return f"{text} (all loads{f' except {_listed(others)}' if others else ''})"
        return f"{text} ({_listed(list(names))})"


def _names_by_text(texts_of_runs: Sequence[tuple[str, Sequence[str]]]) -> dict[str, list[str]]:
    names: dict[str, list[str]] = {}
    for name, texts in texts_of_runs:
        for text in texts:
            names.setdefault(text, []).append(name)
    return names


def _unshared(texts: Sequence[str], names: dict[str, list[str]]) -> tuple[str, ...]:
    return tuple(text for text in texts if len(names[text]) == 1)


def _listed(names: Sequence[str]) -> str:
    rest = len(names) - _NAMES_SHOWN
    more = f" and {counted(rest, 'other')}" if rest > 0 else ""
    return ", ".join(names[:_NAMES_SHOWN]) + more
