"""Resolves the words of `--scenario` to scenarios, and describes them for `--list`. Pure."""

from __future__ import annotations

import fnmatch
import re
import textwrap
from collections.abc import Iterable, Iterator, Mapping

from pytest_swarm.bench.random_plans import random_plan
from pytest_swarm.bench.scenarios import DEFAULT, DISTURBED, MATRIX, SCENARIOS, DisturbanceKind, Scenario
from pytest_swarm.options import Options

GROUPS: Mapping[str, Mapping[str, Scenario]] = {"default": DEFAULT, "matrix": MATRIX, "disturbed": DISTURBED}
_RANDOM = re.compile(r"random(?:\.(\d{1,18}))?", re.ASCII)
_WIDTH = 100


def is_known(word: str) -> bool:
    return bool(_RANDOM.fullmatch(word) or names_of(word))


def names_of(word: str) -> list[str]:
    """Return the fixed scenarios of a group, or those that match a name with wildcards."""
    if word in GROUPS:
        return list(GROUPS[word])
    return [name for name in SCENARIOS if fnmatch.fnmatchcase(name, word)]


def select(words: Iterable[str], options: Options | None = None) -> dict[str, Scenario]:
    """Return the scenarios in the order of the words, each one once. The options have the seeds of `random`."""
    options = options or Options()
    scenarios: dict[str, Scenario] = {}
    for word in words:
        scenarios |= {name: SCENARIOS[name] for name in names_of(word)}
        if random := _RANDOM.fullmatch(word):
            for seed in [int(random[1])] if random[1] else options.seeds:
                plan = random_plan(seed, options.nodes, options.managers)
                scenarios[f"random.{seed}"] = Scenario(seed=seed, plan=plan)
    return scenarios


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
    yield "random *: one update for each seed of --seed and --histories, named random.SEED"
    yield from _entry("SEED", "draws the policy, the version, and up to four changes and faults")
    yield ""
    yield "--scenario takes names, these four groups, and patterns such as 'leader-*.good'."
    yield "* needs the sample service, so it does not run with --image."


def _entry(name: str, description: str) -> list[str]:
    label = f"  {name:25}"
    return textwrap.wrap(
        description, _WIDTH, initial_indent=label, subsequent_indent=" " * len(label), break_on_hyphens=False
    )
