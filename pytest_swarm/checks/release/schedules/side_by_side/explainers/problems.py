"""The problems that the tests and the replay found in the combinations of two versions. Pure."""

from __future__ import annotations

import itertools
from collections import defaultdict
from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.combinations import Combination
from pytest_swarm.analysis.audits.release.replay import ReplayAudit, RouteFailure
from pytest_swarm.analysis.audits.release.skew import SkewAudit, SkewProblem
from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.proof import Source
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.analysis.metrics import ASSETS_KEY, ERRORS_KEY, ROUTES_KEY, TESTS_KEY
from pytest_swarm.checks.release.schedules.side_by_side.explainers.known_problems import entries_for
from pytest_swarm.runtime.messages import counted
from pytest_swarm.verdict.acceptance import error_name
from pytest_swarm.verdict.cause_claims import claim_of_audited, claim_of_skew, harm_of_cause
from pytest_swarm.verdict.claims import Harm, LoggedLine
from pytest_swarm.verdict.model import Step
from pytest_swarm.verdict.wording import Versions, by_symptom, listed

_OF_A_ROLLBACK = {Combination.OLD_RESTARTED, Combination.ROLLED_BACK}
_NO_REPLAY = ReplayAudit(old="", new="", combinations=[], routes=[], failures=[], excluded=[])
_REPLAYED = Source.STATES("proof", "the same requests succeeded before the deploy")


def step_of(combination: Combination) -> Step:
    return Step.ROLLBACK if combination in _OF_A_ROLLBACK else Step.ROLLOUT


def skew_harms(audits: Audits, versions: Versions, budget: Budget) -> Iterator[Harm]:
    """Every failure of the replay has a harm, even if the diagnosis has put it into no problem."""
    replay = audits.replay or _NO_REPLAY
    skew = audits.skew
    harms = [_of_problem(each, skew, replay, versions, budget) for each in skew.problems] if skew else []
    yield from harms
    routes = {name for harm in harms for count in harm.counts if count.key == ROUTES_KEY for name in count.names}
    yield from _of_routes_alone(replay, [each for each in replay.failures if (each.method, each.route) not in routes])
    if replay.missing_assets and not any(ASSETS_KEY in harm.keys for harm in harms):
        _add_assets(harm := harm_of_cause(Cause.FILE_UNKNOWN, _REPLAYED), replay)
        yield harm
    if replay.restart_failure and not routes.issuperset((each.method, each.route) for each in replay.routes):
        harm = Harm(claim_of_skew(SkewCause.RESTART, _REPLAYED), age="old", steps={Step.ROLLBACK})
        _add_restart(harm, replay)
        yield harm


def _of_problem(problem: SkewProblem, skew: SkewAudit, replay: ReplayAudit, versions: Versions, budget: Budget) -> Harm:
    harm = Harm(claim_of_audited(problem, Source.STATES("when", _when(problem))), age=problem.version)
    harm.accept = [entry.key for entry in entries_for(problem, skew, replay)]
    harm.steps = set(map(step_of, problem.combinations))
    if problem.outlasts_rollback:  # even if a fresh session after the rollback does not run into it
        harm.steps.add(Step.ROLLBACK)
    if problem.tests or problem.routes or problem.errors:
        _add_symptoms(harm, problem, replay, versions, budget)
    elif problem.cause == "restart":
        _add_restart(harm, replay)
    elif replay.missing_assets:
        _add_assets(harm, replay)
    return harm


def _of_routes_alone(replay: ReplayAudit, failures: Sequence[RouteFailure]) -> Iterator[Harm]:
    """These are the problems of `watch`, which replays once after the deploy, and so has no pattern of combinations."""
    causes = replay.causes()
    by_cause = defaultdict(list)
    for failure in failures:
        by_cause[causes[failure.method, failure.route, failure.status]].append(failure)
    for cause, own in by_cause.items():
        _add_routes(harm := harm_of_cause(cause, _REPLAYED), own, Versions((replay.old,), (replay.new,)))
        yield harm


def _add_restart(harm: Harm, replay: ReplayAudit) -> None:
    harm.logged.append(LoggedLine(replay.restart_failure, "old"))
    harm.add("fails", f"all {counted(len(replay.routes), 'route')}, as soon as a container of old is restarted")
    harm.count(ROUTES_KEY, names={(each.method, each.route) for each in replay.routes})


def _add_symptoms(harm: Harm, problem: SkewProblem, replay: ReplayAudit, versions: Versions, budget: Budget) -> None:
    failures = (failure for failure in replay.failures if failure.combination in problem.combinations)
    own = [failure for failure in failures if f"{failure.method} {failure.route}" in problem.routes]
    # The logs name the service, so their lines come first.
    harm.logged += [LoggedLine(error.line, error.version, error.service) for error in problem.errors]
    _add_routes(harm, own, versions)
    harm.add("when", _when(problem))
    harm.add("service", listed(problem.services))
    if problem.cause in ("new-data", "old-data"):
        writer = "new" if problem.cause == "new-data" else "old"
        writes = listed(failure.after for failure in own if failure.after)
        harm.add("after", writes and f"{writes} on {writer}")
    for test in problem.tests:
        harm.add("test", f"{test.name}: {test.message}")
        harm.add("requests", "; ".join(request for request, _ in itertools.groupby(test.requests)))
    # A failed route also fails its test, and logs an error. Those then need no acceptance of their own.
    harm.keys |= {TESTS_KEY, ERRORS_KEY}
    if problem.tests:
        harm.count(TESTS_KEY, names={test.name for test in problem.tests}, has_default=not own)
    for error in problem.errors:
        harm.count(ERRORS_KEY, 1, has_default=not (own or problem.tests), subject=error_name(error.line, budget))


def _add_routes(harm: Harm, failures: Sequence[RouteFailure], versions: Versions) -> None:
    first: dict[str, RouteFailure] = {}
    for failure in failures:
        first.setdefault(f"{failure.method} {failure.route}", failure)
        harm.routes.add((failure.method, failure.route, failure.status))
        harm.count(ROUTES_KEY, names={(failure.method, failure.route)}, subject=f"{failure.method} {failure.route}")
    harm.add("fails", *by_symptom((route, failure.detail) for route, failure in first.items()))
    harm.logged += [
        LoggedLine(failure.exception, versions.age(failure.version)) for failure in first.values() if failure.exception
    ]


def _add_assets(harm: Harm, replay: ReplayAudit) -> None:
    first, *others = replay.missing_assets
    harm.add("fails", f"{first}" + (f", and {counted(len(others), 'more asset')}" if others else ""))
    harm.add("when", "on new, for pages of old that are loading or still open")
    harm.add("assets", listed((asset.path for asset in others), most=5))
    harm.count(ASSETS_KEY, names=set(replay.missing_assets))


def _when(problem: SkewProblem) -> str:
    """Describe when a problem occurs: in its first combination, which has the fewest new parts, and after rollback."""
    first, *others = problem.combinations
    has_old_workers = problem.cause == "services" and first is Combination.NEW
    parts = [first.describe("old", "new") + (" with the old workers" if has_old_workers else "")]
    if problem.is_of_old_data:
        parts.insert(0, "with data and sessions from before the release, ")
    if Combination.ROLLED_BACK in others:
        others.remove(Combination.ROLLED_BACK)
        parts.append(", and after the rollback")
    if others:
        parts.append(f" (and {counted(len(others), 'more version combination')})")
    return "".join(parts)
