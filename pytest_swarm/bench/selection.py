"""Resolves the words of `--scenario` to scenarios, and describes them for `--list`. Pure."""

from __future__ import annotations

import fnmatch
import textwrap
from collections.abc import Iterable, Iterator, Mapping

from pytest_swarm.bench.scenarios import DEFAULT, DISTURBED, MATRIX, SCENARIOS, DisturbanceKind, Scenario

GROUPS: Mapping[str, Mapping[str, Scenario]] = {"default": DEFAULT, "matrix": MATRIX, "disturbed": DISTURBED}
_WIDTH = 100


def names_of(word: str) -> list[str]:
    """Return the scenarios of a group, or those that match a name with wildcards. An unknown word has none."""
    if word in GROUPS:
        return list(GROUPS[word])
    return [name for name in SCENARIOS if fnmatch.fnmatchcase(name, word)]


def select(words: Iterable[str]) -> dict[str, Scenario]:
    """Return the scenarios in the order of the words, each one once."""
    return {name: SCENARIOS[name] for word in words for name in names_of(word)}


def listing() -> Iterator[str]:
    """Yield a line for each scenario, except that the disturbed updates are described by their dimensions."""
    for group in ("default", "matrix"):
        yield f"{group}:"
        for name, scenario in GROUPS[group].items():
            yield from _entry(name + (" *" if scenario.sample_feature else ""), scenario.description)
        yield ""
    yield f"disturbed: {len(DISTURBED)} updates, named DISTURBANCE.ORDER.VERSION"
    yield from _entry("DISTURBANCE", ", ".join(DisturbanceKind))
    yield from _entry("ORDER", "stop (stop-first), start (start-first)")
    yield from _entry("VERSION", "good (gets healthy), bad * (never gets healthy)")
    yield ""
    yield "--scenario takes names, these three groups, and patterns such as 'leader-*.good'."
    yield "* needs the sample service, so it does not run with --image."


def _entry(name: str, description: str) -> list[str]:
    label = f"  {name:25}"
    return textwrap.wrap(
        description, _WIDTH, initial_indent=label, subsequent_indent=" " * len(label), break_on_hyphens=False
    )
