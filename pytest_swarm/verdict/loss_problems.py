"""The harms of lost requests, with the claims of the load's diagnosis. Each lost request belongs to one. Pure."""

from __future__ import annotations

import dataclasses
import math
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence

from pytest_swarm.analysis.audits.release.quotes import may_have_exception
from pytest_swarm.analysis.audits.release.release import ReleaseCode
from pytest_swarm.analysis.causes.advice import START_CAUSES, VERSION_SKEW_CAUSES, Cause
from pytest_swarm.analysis.causes.causes import LossCause
from pytest_swarm.analysis.causes.preexisting import FAILED_BEFORE
from pytest_swarm.analysis.causes.proof import Proof, Source
from pytest_swarm.analysis.causes.traits import Trait
from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.findings import Severity
from pytest_swarm.analysis.kinds import MISSING_ASSET, format_times
from pytest_swarm.analysis.loss_groups import group_losses, groups_with_entries
from pytest_swarm.analysis.moments import time_origin
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import describe_moment, of_kind
from pytest_swarm.analysis.reachability import GATEWAY_STATUSES
from pytest_swarm.runtime.messages import Message
from pytest_swarm.verdict.cause_claims import claim_of_cause, harm_of_cause
from pytest_swarm.verdict.claims import (
    Claim,
    Consequence,
    Draft,
    FailedRoute,
    Harm,
    LoggedLine,
    ProblemCause,
    ProblemKind,
    Rank,
)
from pytest_swarm.verdict.model import Evidence, Step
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


class LossProblem(ProblemKind):
    """What the clients have seen of losses that the load's diagnosis does not explain."""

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
    ERROR_RESPONSES = Rank.RELEASE, "The service returned errors after the deploy began"
    ERROR_LOGGED = Rank.LOSSES, "Requests failed while the service logged an error"
    SIGNED_OUT = Rank.LOSSES, "The deploy signed users out", Cause.SESSION_UNKNOWN.advice, Cause.SESSION_UNKNOWN.code
    NOT_DIAGNOSED = Rank.LOSSES, "Requests were lost, and this run does not show why"


_SEEN: Mapping[LossProblem | Cause, Proof] = {
    LossProblem.LOST_BEFORE: Source.RESPONSES("seen", "these requests had ended before the first step"),
    LossProblem.UNAVAILABLE: Source.RESPONSES("version", "neither old nor new responded to these requests"),
    LossProblem.SIGNED_OUT: Source.RESPONSES("seen", "a session that had worked was asked to sign in"),
    Cause.FILE_UNKNOWN: Source.RESPONSES("seen", "a page had named each of these assets"),
}


def loss_harms(run: Measured, versions: Versions) -> list[Harm]:
    """Return a harm for each cause. Version skew gets one for each route, because its cause may be known by route."""
    # The losses of an unproven run have causes that a real update would not have, unless only a migration is missing.
    doubts = [finding.kind for finding in run.findings if finding.severity is Severity.UNPROVEN]
    is_diagnosed = run.change.failure or all(isinstance(kind, ReleaseCode) for kind in doubts)
    causes = run.inferred if is_diagnosed else [found for found in run.inferred if found.cause is Cause.FAILS_ANYWAY]
    harms = [harm for finding in causes for harm in _of_finding(finding)]
    _add_first_warm_up(harms, run)
    explained = {id(entry) for harm in harms for entry in harm.losses}
    rest = [entry for entry in run.judged.losses if id(entry) not in explained]
    harms += _by_appearance(rest, is_watched=run.service is None)
    _add_exceptions(harms, run, versions)
    return harms


def loss_claims(harms: Sequence[Harm]) -> Iterator[Claim | Consequence]:
    of_servers = [harm for harm in harms if harm.keys and harm.rank is Rank.RELEASE and not harm.is_of_workers]
    for harm in harms:
        if harm.kind is Cause.UNEXPLAINED and harm.logged:
            claim = LossProblem.ERROR_LOGGED.claim().coded_as(harm.claim)
            yield dataclasses.replace(claim, evidence=harm.claim.evidence).about(harm)
        # The load's pattern shows only which version fails. A check that saw this version fail knows more.
        checked = next((other for other in of_servers if other.age == harm.age != ""), None)
        if checked and harm.losses and harm.rank is Rank.RELEASE:
            yield Consequence(checked, Source.RESPONSES, [harm])


def _of_finding(finding: LossCause) -> Iterator[Harm]:
    by_route: dict[FailedRoute | None, list[Entry]] = defaultdict(list)
    by_id = {entry.record.request_id: entry for entry in finding.losses}
    for entry in finding.losses:
        first = by_id.get(entry.record.follows or "", entry)
        by_route[route_of_loss(first) if finding.cause in VERSION_SKEW_CAUSES else None].append(entry)
    for route, entries in by_route.items():
        harm = _harm_of(finding)
        harm.losses = entries
        harm.add("change", finding.difference)
        if route:
            harm.routes = {route}
        else:
            # Only this sentence names the version.
            harm.claim = harm.claim.citing("first", finding.first.partition(", ")[2].removesuffix("."))
        yield harm
    for hidden in finding.hidden:
        harm = _harm_of(hidden)
        harm.add("when", f"while {finding.service or 'its caller'} lost requests, which are counted there")
        harm.hidden_by = finding.losses
        harm.steps = {Step.ROLLOUT}
        yield harm


def _harm_of(finding: LossCause) -> Harm:
    harm = harm_of_cause(finding.cause, finding.proof)
    rivals = tuple((rival.cause, rival.service) for rival in finding.alternatives)
    harm.claim = dataclasses.replace(
        harm.claim,
        cause=ProblemCause(harm.kind, (finding.service, rivals) if rivals else finding.service or None),
        title=Message("{finding.statement}", finding=finding),
        evidence=[Evidence(*row) for row in finding.evidence],
    )
    harm.service = finding.full_name
    harm.preexisting = finding.preexisting
    harm.logged_failures = finding.logged_failures
    return harm


def _add_first_warm_up(harms: Sequence[Harm], run: Measured) -> None:
    """The first tasks get traffic too early as well, if a load starts right after their deploy."""
    for harm in harms:
        if harm.code in _NOT_READY:
            kinds = {entry.kind for entry in harm.losses}
            early = [entry for entry in run.ledger.losses if entry.was_lost_before and entry.kind in kinds]
            harm.losses = [*(entry for entry in early if not entry.fails_anyway), *harm.losses]
            return


def route_of_loss(entry: Entry) -> FailedRoute:
    return entry.record.method, path_without_ids(entry.record.path), entry.record.status or 0


def _by_appearance(losses: Sequence[Entry], *, is_watched: bool) -> Iterator[Harm]:
    """Without a cluster, only the client's side of a loss is known."""
    groups: dict[tuple[LossProblem | Cause, FailedRoute | None], list[Entry]] = defaultdict(list)
    for entry in losses:
        kind = _appearance(entry, is_watched=is_watched)
        groups[kind, route_of_loss(entry) if kind is LossProblem.ERROR_RESPONSES else None].append(entry)
    for (kind, route), entries in groups.items():
        proof = _SEEN.get(kind)
        if isinstance(kind, Cause):
            harm = Harm(dataclasses.replace(claim_of_cause(kind, proof), rank=Rank.LOSSES))
        else:
            harm = kind(proof=proof)
        harm.losses = entries
        harm.routes = {route} if route else set()
        if kind is LossProblem.LOST_BEFORE:
            harm.preexisting = FAILED_BEFORE
        yield harm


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


def _add_exceptions(harms: Sequence[Harm], run: Measured, versions: Versions) -> None:
    """An exception was logged for a group of similar losses. It belongs to the harms that have some of them."""
    if not (exceptions := run.audits.services.exceptions if run.audits.services else ()):
        return
    owners = {id(entry): harm for harm in harms for entry in harm.losses}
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
            own = [harm for harm in counts if harm.service in (main.service, "")]
            own = [harm for harm in own if _may_have_logged(age, harm, run, versions)]
            for harm in [harm for harm in own if harm.age in (age, "")] or own[:1]:
                harm.logged.append(LoggedLine(exception.line, age, image))


def _may_have_logged(age: str, harm: Harm, run: Measured, versions: Versions) -> bool:
    """A stop has nothing to do with what the other version logged for similar requests."""
    stopped = set(map(versions.age, _stopped_images(harm, run)))
    return not age or not stopped or not stopped.isdisjoint((age, ""))


def describe_losses(draft: Draft, run: Measured) -> None:
    """Add what was lost, and when. Times count from the start of the change."""
    draft.steps |= _steps_of(draft, run)
    if not draft.losses or (draft.rank < Rank.STEP and any(each.label == "fails" for each in draft.evidence)):
        return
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
        moments = ", ".join(f"{count} {when}" if len(times) > 1 else when for when, count in times.items())
        if not any(each.label == "when" and each.text.startswith(moments) for each in draft.evidence):
            draft.add("when", moments)


def _steps_of(draft: Draft, run: Measured) -> set[Step]:
    # What an injected fault loses says nothing about a step of the release.
    if draft.rank is Rank.STEADY or Trait.INJECTED in draft.traits or draft.claim.source is Source.OUTAGES:
        return set()
    rollbacks = of_kind(run.operations, OperationKind.ROLLBACK)
    # A rollback ends the failures of the new version, though not at once.
    since = min((operation.started for operation in rollbacks if draft.age != "new"), default=math.inf)
    return {Step.ROLLBACK if entry.record.finished >= since else Step.ROLLOUT for entry in draft.losses}


def _stopped_version(draft: Draft, run: Measured) -> str:
    """Name the version whose tasks stopped: an update stops the old one, and a rollback the new one."""
    versions = Versions.of(run)
    names = list(dict.fromkeys(versions.age(image) or image for image in _stopped_images(draft, run)))
    if not names:
        return ""
    whose = "its" if len(names) == 1 else "their"
    return f"{listed(names)}: {whose} tasks lost these requests as they stopped"


def _stopped_images(harm: Harm, run: Measured) -> list[str]:
    own = [finding for finding in run.inferred if finding.full_name == harm.service and harm.losses]
    own = [finding for finding in own if finding.code == harm.code or harm.claim.source is Source.STOPS]
    return [image for finding in own for image in finding.stopped_images]


def _affected_version(draft: Draft, old_assets: int) -> str:
    """Return the version that fails, where the title does not name it."""
    if draft.code in _OF_A_REPLACEMENT and not any(evidence.label == "change" for evidence in draft.evidence):
        return "any: the cause is how the service is restarted, not a difference between old and new"
    if draft.code != Cause.FILE_UNKNOWN.code:
        return ""
    if old_assets == len(draft.losses):
        return "new lacks assets that the pages of old still load"
    return "both: a page came from one, and the request for its asset went to the other"
