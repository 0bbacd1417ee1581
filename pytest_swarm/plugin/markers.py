"""The plugin's markers."""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

import pytest

from pytest_swarm.analysis.budget import ANY, BadBudget, Budget
from pytest_swarm.analysis.metrics import HIDDEN_KEY, ORCHESTRATION_KEYS, UNEXPECTED_KEY, VIOLATIONS_KEY
from pytest_swarm.plugin.stash import session_of
from pytest_swarm.runtime.messages import nearest_name

if TYPE_CHECKING:
    from pytest_swarm.cluster.planned_steps import Disturbances
    from pytest_swarm.plans.plan import UpdatePlan
    from pytest_swarm.plugin.load import Load
    from pytest_swarm.plugin.recovery import RecoveryAfterTest
    from pytest_swarm.plugin.run import Run
    from pytest_swarm.plugin.shutdown import ShutdownAfterTest
    from pytest_swarm.plugin.watch import Watch
    from pytest_swarm.plugin.without_load import HarmWithoutLoad

CLUSTER = "cluster"
LOSS_BUDGET = "loss_budget"
VERSION_SKEW = "version_skew"
DISTURBANCES = "disturbances"
HISTORY = "_swarm_history"
"""The fixture behind `disturbances`, a name that a project may use for something else."""
CONTROL = "control"
COMBINATIONS = (
    *(CONTROL, "old", "new", "new-web", "new-writes", "old-writes", "alternating-old", "alternating-new"),
    *("old-restarted", "both-workers", "updated", "old-web", "rolled-back"),
)
"""In the order of a release. Spelled out, because importing the audits would slow down every start of pytest."""
MARKERS = (
    f"{CLUSTER}: the test uses a cluster, so it needs a Docker Engine; set on every test that uses the fixture swarm "
    "or fresh_swarm; deselect with -m 'not cluster'",
    f"{LOSS_BUDGET}(p99='2s', downtime={{'db': '10s'}}, lost='any', ...): limits and accepted harm for each load of "
    "the test; overrides the same keys of --swarm-loss-budget and of the defaults",
    f"{VERSION_SKEW}: run the test against each combination of the old and the new version, through base_url",
    f"{DISTURBANCES}('changes', 'kill', ..., may_fail=False, services=[...], protect=[...], accept={{...}}): the "
    "kinds of steps that the fixture disturbances draws, whether the update may fail without them, the services that "
    "'restarts' goes through, those whose tasks no step kills, and the reason for each cause that is expected to fail",
)
_USED_BY = {LOSS_BUDGET: {"load", "watch"}, VERSION_SKEW: {"version_switch", "compose_switch"}, DISTURBANCES: {HISTORY}}
"""The fixtures whose tests pass without checking much if the marker is misspelt."""
AFTER_CLEANUP_KEY: pytest.StashKey[contextlib.ExitStack] = pytest.StashKey()
"""What a test waits for only after its checks and the cleanup of the cluster."""
HAS_PASSED_KEY: pytest.StashKey[bool] = pytest.StashKey()
LAST_REQUESTS_KEY: pytest.StashKey[Callable[[], list[str]]] = pytest.StashKey()
"""Returns the last requests of a test that is marked `version_skew`."""
LOADS_KEY: pytest.StashKey[list[Load | Watch]] = pytest.StashKey()
"""The `load` and `watch` fixtures that a test uses."""
AFTER_TEST_KEY: pytest.StashKey[list[RecoveryAfterTest | ShutdownAfterTest | HarmWithoutLoad]] = pytest.StashKey()
"""The checks that can fail a test after its function has passed, in order."""
SHUTDOWN_KEY: pytest.StashKey[ShutdownAfterTest] = pytest.StashKey()
RECOVERY_KEY: pytest.StashKey[RecoveryAfterTest] = pytest.StashKey()
DISTURBANCES_KEY: pytest.StashKey[Disturbances] = pytest.StashKey()
ATTEMPT_KEY: pytest.StashKey[UpdatePlan] = pytest.StashKey()
"""The plan of an item that only serves to shrink a history."""


def register(config: pytest.Config) -> None:
    for line in MARKERS:
        config.addinivalue_line("markers", line)


def uses_cluster(item: pytest.Item) -> bool:
    """Return whether the test uses `swarm` or `fresh_swarm`, directly or through another fixture."""
    # Both need this fixture. An unrelated fixture of the project may also be called `swarm`.
    return "swarm_node_image" in getattr(item, "fixturenames", ())


def is_search(item: pytest.Item) -> bool:
    return HISTORY in getattr(item, "fixturenames", ())


def seeks_harm(item: pytest.Item) -> bool:
    """Whether the item is a history that fails only for harm to users."""
    return is_search(item) and session_of(item.config).options.search_fail_on == "harm"


def omits_shutdown_check(item: pytest.Item) -> bool:
    """Every history of a search would test the same version. The budget key `abandoned` overrides this."""
    return session_of(item.config).options.no_shutdown_check or is_search(item)


def alternate_searches(items: list[pytest.Item]) -> None:
    """Sort the histories by seed, so that no search uses up the time of the others."""
    _sort_among_themselves(items, is_search, lambda parameters: parameters[HISTORY].seed)


def restore_release_order(items: list[pytest.Item]) -> None:
    """Sort the tests marked `version_skew` among themselves, which `--ff` or pytest-randomly may have reordered."""
    _sort_among_themselves(
        items,
        lambda item: item.get_closest_marker(VERSION_SKEW) is not None,
        lambda parameters: COMBINATIONS.index(parameters["version_combination"]),
    )


def _sort_among_themselves(
    items: list[pytest.Item], is_sorted: Callable[[pytest.Item], bool], rank_of: Callable[[Mapping[str, Any]], int]
) -> None:
    """Each engine keeps its positions, because it has a cluster of its own."""
    by_engine: dict[object, dict[int, int]] = {}
    for position, item in enumerate(items):
        if is_sorted(item) and hasattr(item, "callspec"):
            ranks = by_engine.setdefault(item.callspec.params.get("swarm_engine"), {})
            ranks[position] = rank_of(item.callspec.params)
    for ranks in by_engine.values():
        ordered = [items[position] for position in sorted(ranks, key=ranks.__getitem__)]
        for position, item in zip(ranks, ordered, strict=True):
            items[position] = item


def marked_budget(item: pytest.Item) -> Budget | None:
    """Return the budget of a test's markers, of which the closest wins. A bad marker fails the test."""
    budget = None
    for marker in item.iter_markers(LOSS_BUDGET):
        try:
            if marker.args or not marker.kwargs:
                raise BadBudget("expected limits by name, such as lost=0, p99='2s'")
            outer = Budget.of(marker.kwargs)
        except BadBudget as error:
            raise pytest.fail.Exception(f"the marker {LOSS_BUDGET} of {item.name}: {error}", pytrace=False) from None
        budget = outer if budget is None else budget.over(outer)
    return budget


def reject_mistakes(items: list[pytest.Item]) -> None:
    """Turn each test with a bad or misspelt marker into an error of the collection, so that no cluster boots."""
    accepted = []
    for item in items:
        try:
            marked_budget(item)
            _require_known_markers(item)
        except pytest.fail.Exception as error:
            report = pytest.CollectReport(item.nodeid, "failed", str(error), [], swarm_is_used=True)
            item.ihook.pytest_collectreport(report=report)
        else:
            accepted.append(item)
    items[:] = accepted


def _require_known_markers(item: pytest.Item) -> None:
    """Fail a test that needs one of the plugin's markers, and has an unregistered one of almost that name instead."""
    fixtures = set(getattr(item, "fixturenames", ()))
    missing = [name for name, users in _USED_BY.items() if fixtures & users and not item.get_closest_marker(name)]
    if not missing:
        return
    registered = {re.split(r"[:(]", line)[0].strip() for line in item.config.getini("markers")}
    for marker in item.iter_markers():
        if marker.name not in registered and (meant := nearest_name(marker.name, missing, min_similarity=0.8)):
            advice = f"did you mean {meant}? If not, register it under `markers` in pytest's configuration"
            pytest.fail(f"unknown marker {marker.name!r} on {item.name}: {advice}", pytrace=False)


def budget_of(item: pytest.Item) -> Budget:
    """Return a test's budget: that of the session, with the limits of its markers."""
    of_session = session_of(item.config).options.budget
    if hasattr(item, "callspec") and "swarm_engine" in item.callspec.params:
        of_session = of_session.with_defaults({HIDDEN_KEY: ANY})
    if is_search(item):
        of_session = of_session.with_defaults({UNEXPECTED_KEY: 0, VIOLATIONS_KEY: ANY if seeks_harm(item) else 0})
    marked = marked_budget(item)
    return of_session if marked is None else marked.over(of_session)


def location_of(item: pytest.Item) -> tuple[str, int]:
    """Return a test's file and line."""
    return path_in_checkout(item.path), (item.location[1] or 0) + 1


def path_in_checkout(path: os.PathLike[str]) -> str:
    """Return a path in the form that GitHub's annotations need."""
    return os.path.relpath(path, os.environ.get("GITHUB_WORKSPACE") or os.getcwd())


def ended_runs(item: pytest.Item) -> list[Run]:
    """Return the runs of a test's `load` and `watch` that have a result."""
    return [run for fixture in item.stash.get(LOADS_KEY, []) for run in fixture.runs if run.has_ended]


def completed_runs(item: pytest.Item) -> list[Run]:
    """Return the ended runs that no exception of the test has cut short."""
    return [run for run in ended_runs(item) if not run.result.change.test_error]


def require_completed_load(item: pytest.Item) -> None:
    """Fail a test whose budget was never applied: it would pass without having measured anything."""
    marked = marked_budget(item)
    if marked is None or completed_runs(item):
        return
    applied = {key for check in item.stash.get(AFTER_TEST_KEY, ()) for key in check.applied_keys}
    if unapplied := [key for key, limit in marked.limits.items() if limit < ANY and key not in applied]:
        reason = ORCHESTRATION_KEYS.get(unapplied[0], "no run of `load` or `watch` completed")
        pytest.fail(f"the marker {LOSS_BUDGET} of {item.name} was not applied: {reason}", pytrace=False)


def require_disturbed_update(item: pytest.Item) -> None:
    """Fail a search that has disturbed nothing."""
    if DISTURBANCES_KEY in item.stash and item.stash[DISTURBANCES_KEY]._script is None:
        pytest.fail(f"{item.name} did not use its {DISTURBANCES}: pass them as during= to an update", pytrace=False)
