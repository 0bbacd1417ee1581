"""The problems that the tests and the replay found in the combinations of two versions. Pure."""

from __future__ import annotations

import itertools
from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.combinations import Combination
from pytest_swarm.analysis.audits.release.replay import ReplayAudit, RouteFailure
from pytest_swarm.analysis.audits.release.skew import SkewProblem
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.proof import Source
from pytest_swarm.checks.release.schedules.side_by_side.explainers.known_problems import entries_for
from pytest_swarm.runtime.messages import counted
from pytest_swarm.verdict.cause_claims import claim_of_audited, harm_of_cause
from pytest_swarm.verdict.claims import Harm, LoggedLine
from pytest_swarm.verdict.model import Step
from pytest_swarm.verdict.wording import Versions, listed

_OF_A_ROLLBACK = {Combination.OLD_RESTARTED, Combination.ROLLED_BACK}
_REPLAYED = Source.STATES("proof", "the same requests succeeded before the deploy")


def step_of(combination: Combination) -> Step:
    return Step.ROLLBACK if combination in _OF_A_ROLLBACK else Step.ROLLOUT


def skew_harms(audits: Audits, versions: Versions) -> Iterator[Harm]:
    if (replay := audits.replay) is None:
        return
    if audits.skew is None:
        yield from _of_a_single_replay(replay)
        return
    for problem in audits.skew.problems:
        harm = Harm(claim_of_audited(problem, Source.STATES("when", _when(problem))), age=problem.version)
        harm.accept = [entry.key for entry in entries_for(problem, audits.skew, replay)]
        harm.steps = set(map(step_of, problem.combinations))
        if problem.outlasts_rollback:  # even if a fresh session after the rollback does not run into it
            harm.steps.add(Step.ROLLBACK)
        if problem.tests or problem.routes or problem.errors:
            _add_symptoms(harm, problem, replay, versions)
        elif problem.cause == "restart":
            harm.logged.append(LoggedLine(replay.restart_failure, "old"))
            routes = counted(len(replay.routes), "route")
            harm.add("fails", f"all {routes}, as soon as a container of old is restarted")
            harm.keys.add("routes_failed")
        else:
            _add_assets(harm, replay)
        yield harm


def _of_a_single_replay(replay: ReplayAudit) -> Iterator[Harm]:
    """Yield the problems of `watch`, which replays once after the deploy, and so has no pattern of combinations."""
    causes = replay.causes()
    for cause in dict.fromkeys(causes.values()):
        harm = harm_of_cause(cause, _REPLAYED)
        failures = [
            failure for failure in replay.failures if causes[failure.method, failure.route, failure.status] is cause
        ]
        _add_routes(harm, failures, Versions((replay.old,), (replay.new,)))
        yield harm
    if replay.missing_assets:
        _add_assets(harm := harm_of_cause(Cause.FILE_UNKNOWN, _REPLAYED), replay)
        yield harm


def _add_symptoms(harm: Harm, problem: SkewProblem, replay: ReplayAudit, versions: Versions) -> None:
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
    harm.keys |= {"errors_logged", "tests_failed"}


def _add_routes(harm: Harm, failures: Sequence[RouteFailure], versions: Versions) -> None:
    first: dict[str, RouteFailure] = {}
    for failure in failures:
        first.setdefault(f"{failure.method} {failure.route}", failure)
        harm.routes.add((failure.method, failure.route, failure.status))
        harm.keys.add("routes_failed")
    for detail in dict.fromkeys(failure.detail for failure in first.values()):
        route, *others = (name for name, failure in first.items() if failure.detail == detail)
        verb = "does" if len(others) == 1 else "do"
        harm.add("fails", f"{route} {detail}, as {verb} {listed(others)}" if others else f"{route} {detail}")
    harm.logged += [
        LoggedLine(failure.exception, versions.age(failure.version)) for failure in first.values() if failure.exception
    ]


def _add_assets(harm: Harm, replay: ReplayAudit) -> None:
    first, *others = replay.missing_assets
    harm.add("fails", f"{first}" + (f", and {counted(len(others), 'more asset')}" if others else ""))
    harm.add("when", "on new, for pages of old that are loading or still open")
    harm.add("assets", listed((asset.path for asset in others), most=5))
    harm.keys.add("assets_missing")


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
