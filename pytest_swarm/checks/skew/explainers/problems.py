"""The problems that the tests and the replay found in the combinations of two versions. Pure."""

from __future__ import annotations

import itertools
from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.combinations import Combination
from pytest_swarm.analysis.audits.release.replay import ReplayAudit, RouteFailure
from pytest_swarm.analysis.audits.release.skew import SkewProblem
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.checks.skew.explainers.known_problems import entries_for
from pytest_swarm.runtime.messages import counted
from pytest_swarm.verdict.cause_drafts import draft_of_audited, draft_of_cause
from pytest_swarm.verdict.drafts import Draft, LoggedLine
from pytest_swarm.verdict.model import Step
from pytest_swarm.verdict.wording import Versions, listed

_OF_A_ROLLBACK = {Combination.OLD_RESTARTED, Combination.ROLLED_BACK}


def step_of(combination: Combination) -> Step:
    return Step.ROLLBACK if combination in _OF_A_ROLLBACK else Step.ROLLOUT


def skew_drafts(audits: Audits, versions: Versions) -> Iterator[Draft]:
    if (replay := audits.replay) is None:
        return
    if audits.skew is None:
        yield from _of_a_single_replay(replay)
        return
    for problem in audits.skew.problems:
        draft = draft_of_audited(problem)
        draft.accept = [entry.key for entry in entries_for(problem, audits.skew, replay)]
        draft.steps = set(map(step_of, problem.combinations))
        if problem.outlasts_rollback:  # even if a fresh session after the rollback does not run into it
            draft.steps.add(Step.ROLLBACK)
        if problem.tests or problem.routes or problem.errors:
            _add_symptoms(draft, problem, replay, versions)
        elif problem.cause == "restart":
            draft.logged.append(LoggedLine(replay.restart_failure, "old"))
            routes = counted(len(replay.routes), "route")
            draft.add("fails", f"all {routes}, as soon as a container of old is restarted")
            draft.keys.add("routes_failed")
        else:
            _add_assets(draft, replay)
        yield draft


def _of_a_single_replay(replay: ReplayAudit) -> Iterator[Draft]:
    """Yield the problems of `watch`, which replays once after the deploy, and so has no pattern of combinations."""
    causes = replay.causes()
    for cause in dict.fromkeys(causes.values()):
        draft = draft_of_cause(cause)
        failures = [
            failure for failure in replay.failures if causes[failure.method, failure.route, failure.status] is cause
        ]
        _add_routes(draft, failures, Versions((replay.old,), (replay.new,)))
        yield draft
    if replay.missing_assets:
        _add_assets(draft := draft_of_cause(Cause.FILE_UNKNOWN), replay)
        yield draft


def _add_symptoms(draft: Draft, problem: SkewProblem, replay: ReplayAudit, versions: Versions) -> None:
    failures = (failure for failure in replay.failures if failure.combination in problem.combinations)
    own = [failure for failure in failures if f"{failure.method} {failure.route}" in problem.routes]
    # The logs name the service, so their lines come first.
    draft.logged += [LoggedLine(error.line, error.version, error.service) for error in problem.errors]
    _add_routes(draft, own, versions)
    draft.add("when", _when(problem))
    draft.add("service", listed(problem.services))
    if problem.cause in ("new-data", "old-data"):
        writer = "new" if problem.cause == "new-data" else "old"
        writes = listed(failure.after for failure in own if failure.after)
        draft.add("after", writes and f"{writes} on {writer}")
    for test in problem.tests:
        draft.add("test", f"{test.name}: {test.message}")
        draft.add("requests", "; ".join(request for request, _ in itertools.groupby(test.requests)))
    draft.keys |= {"errors_logged", "tests_failed"}


def _add_routes(draft: Draft, failures: Sequence[RouteFailure], versions: Versions) -> None:
    first: dict[str, RouteFailure] = {}
    for failure in failures:
        first.setdefault(f"{failure.method} {failure.route}", failure)
        draft.routes.add((failure.method, failure.route, failure.status))
        draft.keys.add("routes_failed")
    for detail in dict.fromkeys(failure.detail for failure in first.values()):
        route, *others = (name for name, failure in first.items() if failure.detail == detail)
        verb = "does" if len(others) == 1 else "do"
        draft.add("fails", f"{route} {detail}, as {verb} {listed(others)}" if others else f"{route} {detail}")
    draft.logged += [
        LoggedLine(failure.exception, versions.age(failure.version)) for failure in first.values() if failure.exception
    ]


def _add_assets(draft: Draft, replay: ReplayAudit) -> None:
    first, *others = replay.missing_assets
    draft.add("fails", f"{first}" + (f", and {counted(len(others), 'more asset')}" if others else ""))
    draft.add("when", "on new, for pages of old that are loading or still open")
    draft.add("assets", listed((asset.path for asset in others), most=5))
    draft.keys.add("assets_missing")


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
