"""The problems behind lost requests. Each lost request belongs to one. Pure."""

from __future__ import annotations

import dataclasses
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.audits.release.quotes import may_have_exception
from pytest_swarm.analysis.audits.release.release import ReleaseCode
from pytest_swarm.analysis.causes.advice import START_CAUSES, VERSION_SKEW_CAUSES, Cause
from pytest_swarm.analysis.causes.causes import LossCause
from pytest_swarm.analysis.causes.preexisting import FAILED_BEFORE
from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.findings import Severity
from pytest_swarm.analysis.kinds import MISSING_ASSET, format_times
from pytest_swarm.analysis.loss_groups import group_losses, groups_with_entries
from pytest_swarm.analysis.moments import time_origin
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import describe_moment, of_kind
from pytest_swarm.analysis.reachability import GATEWAY_STATUSES
from pytest_swarm.runtime.messages import Message
from pytest_swarm.verdict.cause_drafts import draft_of_cause
from pytest_swarm.verdict.drafts import Draft, FailedRoute, LoggedLine, ProblemCause, ProblemKind, Rank
from pytest_swarm.verdict.model import Step
from pytest_swarm.verdict.outcome import Measured
from pytest_swarm.verdict.wording import Versions, listed
from swarm_loadgen.ids import path_without_ids
from swarm_loadgen.record import HTTP_ERROR, MISSING_OLD_ASSET, SIGNED_OUT

_GROUPS_SHOWN = 5
_NOT_READY = {cause.code for cause in START_CAUSES}
_OF_A_REPLACEMENT = {
    *(cause.code for cause in (Cause.ONE_REPLICA, Cause.ALL_REPLICAS, Cause.OVERLOADED)),
    *(cause.code for cause in (Cause.PROXY, Cause.STALE_ADDRESS)),
}

OF_FAULTS = {cause.code for cause in (Cause.NODE_DIED, Cause.TASK_KILLED, Cause.FAULT)}


class LossProblem(ProblemKind):
    """Losses whose cause is not known."""

    LOST_BEFORE = (
        Rank.LOSSES,
        "The old version already failed before the change began",
        "The change is not the cause: repair the service, or request a page that works.",
    )
    UNAVAILABLE = (
        Rank.LOSSES,
        "The service was unavailable or dropped requests during the deploy",
        "Start the new version first, switch to it when it is ready, and shut the old one down gracefully.",
    )
    ERROR_RESPONSES = (
        Rank.RELEASE,
        "The service returned errors after the deploy began",
        "Read the service's log at these times. If the errors continue, roll back.",
    )
    ERROR_LOGGED = (
        Rank.LOSSES,
        "Requests failed while the service logged an error",
        "Start from that error: the saved log has the lines around it. The run does not show what triggers it.",
    )
    SIGNED_OUT = Rank.LOSSES, "The deploy signed users out", Cause.SESSION_UNKNOWN.advice, Cause.SESSION_UNKNOWN.code
    NOT_DIAGNOSED = Rank.LOSSES, "Requests were lost, and this run does not show why"


def loss_drafts(run: Measured, versions: Versions) -> list[Draft]:
    """Return a draft for each cause. Version skew gets one for each route, because its cause may be known by route."""
    # The losses of an unproven run have causes that a real update would not have, unless only a migration is missing.
    doubts = [finding.kind for finding in run.findings if finding.severity is Severity.UNPROVEN]
    is_diagnosed = run.change.failure or all(isinstance(kind, ReleaseCode) for kind in doubts)
    causes = run.causes if is_diagnosed else [found for found in run.causes if found.cause is Cause.FAILS_ANYWAY]
    drafts = [draft for finding in causes for draft in _of_finding(finding)]
    _add_first_warm_up(drafts, run)
    explained = {id(entry) for draft in drafts for entry in draft.losses}
    rest = [entry for entry in run.judged.losses if id(entry) not in explained]
    drafts += _by_appearance(rest, is_watched=run.service is None)
    rolled_back = min(
        (operation.started for operation in of_kind(run.operations, OperationKind.ROLLBACK)), default=float("inf")
    )
    for draft in drafts:
        # What an injected fault loses says nothing about a step of the release.
        if draft.rank is Rank.STEADY or draft.code in OF_FAULTS:
            continue
        # A rollback ends the failures of the new version, though not at once.
        for entry in draft.losses:
            is_of_rollback = entry.record.finished >= rolled_back and draft.age != "new"
            draft.steps.add(Step.ROLLBACK if is_of_rollback else Step.ROLLOUT)
    _add_exceptions(drafts, run, versions)
    for draft in drafts:
        if draft.code == Cause.UNEXPLAINED.code and draft.logged:
            draft.restate(LossProblem.ERROR_LOGGED())
    return drafts


def _of_finding(finding: LossCause) -> Iterator[Draft]:
    by_route: dict[FailedRoute | None, list[Entry]] = defaultdict(list)
    by_id = {entry.record.request_id: entry for entry in finding.losses}
    for entry in finding.losses:
        first = by_id.get(entry.record.follows or "", entry)
        by_route[route_of_loss(first) if finding.cause in VERSION_SKEW_CAUSES else None].append(entry)
    for route, entries in by_route.items():
        draft = _draft_with_fix(finding)
        draft.losses = entries
        draft.add("change", finding.difference)
        if route:
            draft.routes = {route}
        else:
            # Only this sentence names the version.
            draft.add("first", finding.first.partition(", ")[2].removesuffix("."))
        yield draft
    for hidden in finding.hidden:
        draft = _draft_with_fix(hidden)
        draft.add("when", f"while {finding.service or 'its caller'} lost requests, which are counted there")
        draft.hidden_by = finding.losses
        draft.steps = {Step.ROLLOUT}
        yield draft


def _draft_with_fix(finding: LossCause) -> Draft:
    draft = draft_of_cause(finding.cause)
    draft.fix = finding.advice
    draft.fixes = finding.settings
    draft.service = finding.full_name
    draft.preexisting = finding.preexisting
    draft.rests_on_timing = finding.rests_on_timing
    draft.logged_failures = finding.logged_failures
    draft.title = Message("{finding.statement}", finding=finding)
    rivals = tuple((rival.cause, rival.service) for rival in finding.alternatives)
    draft.cause = ProblemCause(draft.cause.kind, (finding.service, rivals) if rivals else finding.service or None)
    for label, text in finding.evidence:
        draft.add(label, text)
    return draft


def _add_first_warm_up(drafts: Sequence[Draft], run: Measured) -> None:
    """The first tasks get traffic too early as well, if a load starts right after their deploy."""
    for draft in drafts:
        if draft.code in _NOT_READY:
            kinds = {entry.kind for entry in draft.losses}
            early = [entry for entry in run.ledger.losses if entry.was_lost_before and entry.kind in kinds]
            draft.losses = [*(entry for entry in early if not entry.fails_anyway), *draft.losses]
            return


def route_of_loss(entry: Entry) -> FailedRoute:
    return entry.record.method, path_without_ids(entry.record.path), entry.record.status or 0


def _by_appearance(losses: Sequence[Entry], *, is_watched: bool) -> Iterator[Draft]:
    """Without a cluster, only the client's side of a loss is known."""
    groups: dict[tuple[LossProblem | Cause, FailedRoute | None], list[Entry]] = defaultdict(list)
    for entry in losses:
        kind = _appearance(entry, is_watched=is_watched)
        groups[kind, route_of_loss(entry) if kind is LossProblem.ERROR_RESPONSES else None].append(entry)
    for (kind, route), entries in groups.items():
        draft = dataclasses.replace(draft_of_cause(kind), rank=Rank.LOSSES) if isinstance(kind, Cause) else kind()
        draft.losses = entries
        draft.routes = {route} if route else set()
        if kind is LossProblem.LOST_BEFORE:
            draft.preexisting = FAILED_BEFORE
        yield draft


def _appearance(entry: Entry, *, is_watched: bool) -> LossProblem | Cause:
    if entry.was_lost_before:
        return LossProblem.LOST_BEFORE
    if not is_watched:
        return LossProblem.NOT_DIAGNOSED
    if entry.record.error in MISSING_ASSET:
        return Cause.FILE_UNKNOWN
    if entry.record.error == SIGNED_OUT:
        return LossProblem.SIGNED_OUT
    is_unavailable = entry.request_class != HTTP_ERROR or entry.record.status in GATEWAY_STATUSES
    return LossProblem.UNAVAILABLE if is_unavailable else LossProblem.ERROR_RESPONSES


def _add_exceptions(drafts: Sequence[Draft], run: Measured, versions: Versions) -> None:
    """An exception was logged for a group of similar losses. It belongs to the drafts that have some of them."""
    if not (exceptions := run.audits.services.exceptions if run.audits.services else ()):
        return
    owners = {id(entry): draft for draft in drafts for entry in draft.losses}
    for group, entries in groups_with_entries(filter(may_have_exception, run.judged.losses)):
        for exception in exceptions:
            if exception.requests != group.what:
                continue
            age = versions.age(exception.version)
            # A release builds its images under generated tags.
            image = "" if age or run.audits.release else exception.version
            counts = Counter(owners[id(entry)] for entry in entries)
            # The line is about one dependency, if several were down.
            main = max(counts, key=counts.__getitem__)
            own = [draft for draft in counts if draft.service in (main.service, "")]
            own = [draft for draft in own if _may_have_logged(age, draft, run, versions)]
            for draft in [draft for draft in own if draft.age in (age, "")] or own[:1]:
                draft.logged.append(LoggedLine(exception.line, age, image))


def _may_have_logged(age: str, draft: Draft, run: Measured, versions: Versions) -> bool:
    """A stop has nothing to do with what the other version logged for similar requests."""
    stopped = set(map(versions.age, _stopped_images(draft, run)))
    return not age or not stopped or not stopped.isdisjoint((age, ""))


def describe_losses(draft: Draft, run: Measured) -> None:
    """Add what was lost, and when. Times count from the start of the change."""
    began = time_origin(run.operations, run.ledger.began)
    # There may be many missing assets, and the verdict lists them anyway.
    assets = [entry for entry in draft.losses if entry.record.error == MISSING_OLD_ASSET]
    groups = group_losses(entry for entry in draft.losses if entry.record.error != MISSING_OLD_ASSET)
    rest = sum(group.count for group in groups[_GROUPS_SHOWN:])
    draft.add("lost", *(group.line(began) for group in groups[:_GROUPS_SHOWN]), f"{rest} more" if rest else "")
    draft.add("lost", f"{assets[0].how}, {format_times(len(assets))}" if assets else "")
    # In a release, the evidence that the problem is not new says the same.
    if not (draft.preexisting and run.audits.release):
        draft.add("version", _stopped_version(draft, run) or _affected_version(draft, len(assets)))
    if run.service is not None and any(not operation.is_fault for operation in run.operations):
        times = Counter(describe_moment(entry.record.finished, run.operations) for entry in draft.losses)
        draft.add("when", ", ".join(f"{count} {when}" if len(times) > 1 else when for when, count in times.items()))


def _stopped_version(draft: Draft, run: Measured) -> str:
    """Name the version whose tasks stopped: an update stops the old one, and a rollback the new one."""
    versions = Versions.of(run)
    names = list(dict.fromkeys(versions.age(image) or image for image in _stopped_images(draft, run)))
    if not names:
        return ""
    whose = "its" if len(names) == 1 else "their"
    return f"{listed(names)}: {whose} tasks lost these requests as they stopped"


def _stopped_images(draft: Draft, run: Measured) -> list[str]:
    own = [finding for finding in run.causes if (finding.code, finding.full_name) == (draft.code, draft.service)]
    return [image for finding in own for image in finding.stopped_images]


def _affected_version(draft: Draft, old_assets: int) -> str:
    """Return the version that fails, where the title does not name it."""
    if draft.code in _OF_A_REPLACEMENT and not any(evidence.label == "change" for evidence in draft.evidence):
        return "any: the cause is how the service is restarted, not a difference between old and new"
    if draft.code == LossProblem.UNAVAILABLE.code:
        return "neither old nor new responded to these requests"
    if draft.code != Cause.FILE_UNKNOWN.code:
        return ""
    if old_assets == len(draft.losses):
        return "new lacks assets that the pages of old still load"
    return "both: a page came from one, and the request for its asset went to the other"
