"""Finds the causes of a run's lost requests, each with its evidence and advice. Pure."""

from __future__ import annotations

import dataclasses
import textwrap
from collections.abc import Callable, Iterator, Mapping, Sequence

from pytest_swarm.analysis.causes import evidence, fixes
from pytest_swarm.analysis.causes.advice import (
    CUT_CAUSES,
    DOWN_CAUSES,
    QUOTING_CAUSES,
    START_CAUSES,
    STOP_CAUSES,
    settings_for,
)
from pytest_swarm.analysis.causes.advice import Cause as Cause
from pytest_swarm.analysis.causes.advice_context import AdviceContext
from pytest_swarm.analysis.causes.blame import Blame, Replayed, blame_for_missing_files, blames_of
from pytest_swarm.analysis.causes.circumstances import Circumstances, Loss
from pytest_swarm.analysis.causes.closing_server import cut_by_closing_server
from pytest_swarm.analysis.causes.consequences import later_failures, without_unproven_sessions
from pytest_swarm.analysis.causes.fixes import Fix, Form
from pytest_swarm.analysis.causes.paths import path_to
from pytest_swarm.analysis.causes.preexisting import FAILED_BEFORE, why_preexisting
from pytest_swarm.analysis.causes.proof import Proof, Source
from pytest_swarm.analysis.causes.service_facts import ServiceFacts as ServiceFacts
from pytest_swarm.analysis.causes.stops import Stop, stop_behind
from pytest_swarm.analysis.causes.traffic import Traffic
from pytest_swarm.analysis.causes.upstream_errors import Failure
from pytest_swarm.analysis.causes.version_skew import (
    describe_first_failure,
    skew_causes,
    states_overload,
    version_changes,
)
from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.log_errors import shortened
from pytest_swarm.analysis.phases import operations_behind
from pytest_swarm.analysis.task_lifetimes import TaskLifetime

ObservedService = tuple[Sequence[TaskLifetime], ServiceFacts]
FixTrial = Callable[[ServiceFacts, Sequence[Entry]], ServiceFacts]
"""Adds what works in a task of the service. Its healthcheck must detect these error responses."""
_NEED_A_TRIAL = DOWN_CAUSES | START_CAUSES | {Cause.PROXY, Cause.MARKED_DOWN}
_OF_ONE_SERVICE = _NEED_A_TRIAL | STOP_CAUSES | {Cause.PORT_CHANGED}
_MIGRATES_AT_START = "the schema changed without a migration step, and these failed while the first new task started"
_EXAMPLES = 3
_COINCIDENCES = {
    **dict.fromkeys(
        (Cause.NOT_READY, Cause.HEALTHY_TOO_EARLY), "requests got errors just after a new task had started"
    ),
    Cause.ERRORS_WHILE_STOPPING: "requests got errors at the time of a task's stop",
    Cause.OVERLOADED: "requests got errors while tasks were replaced",
}
"""All that is known of these causes if nothing but a time and a status suggests them."""
_REJECTIONS_ARE_NEW = "the requests before the change had fewer of these, or did not include the route"
_ONLY_IN_A_SWARM = "`docker compose up` ignores this fix: deploy on a swarm of one node (docs/guide/recipes.md)"


@dataclasses.dataclass(frozen=True)
class LossCause:
    """The lost requests that share a cause: their count, a few ids, advice, and configuration lines."""

    cause: Cause
    count: int
    """The number of lost requests."""
    requests: tuple[str, ...]
    proof: Proof | None = None
    """The observation that shows this cause, with the fix. Without one, the cause only describes the losses."""
    first: str = ""
    """Describes the first failed response, if that explains the others."""
    losses: Sequence[Entry] = dataclasses.field(default=(), repr=False, compare=False)
    """The lost requests."""
    stopped_images: tuple[str, ...] = ()
    """For losses at a stop, the images of the tasks that stopped."""
    difference: str = ""
    """How the old and the new version differ in what caused the losses."""
    service: str = ""
    """The service that the fix is for, if several changed or it is not the measured one."""
    full_name: str = ""
    """The name in the swarm of the service that lost the requests."""
    evidence: tuple[tuple[str, str], ...] = ()
    """Observations with their labels, such as the proxy's log line."""
    hidden: tuple[LossCause, ...] = ()
    """The faults of services further along the path, which would have lost the same requests."""
    alternatives: tuple[LossCause, ...] = ()
    """The causes that explain these losses equally well."""
    preexisting: str = ""
    """The evidence that the old version has this fault too; empty if there is none."""
    rests_on_timing: bool = False
    """Whether only their times and statuses suggest this cause. It then has no advice."""
    logged_failures: frozenset[tuple[str, Failure]] = dataclasses.field(default=frozenset(), repr=False)
    """The callers that logged why these requests failed, each with that reason."""
    verdict: tuple[str, str] | None = dataclasses.field(default=None, repr=False)
    """The code and the title of its problem, if other evidence has shown another cause than the requests."""

    def with_losses(self, losses: Sequence[Entry]) -> LossCause:
        """Return this cause for other lost requests, with their count and a few of their ids."""
        examples = tuple(entry.record.request_id for entry in losses[:_EXAMPLES])
        return dataclasses.replace(self, count=len(losses), requests=examples, losses=losses)

    @property
    def code(self) -> str:
        """A stable identifier of the cause, such as `only-replica-stopped`."""
        return self.verdict[0] if self.verdict else self.cause.code

    @property
    def advice(self) -> str:
        """What to change, in words."""
        return str(self.proof.fix) if self.proof else ""

    @property
    def settings(self) -> Sequence[Fix]:
        """The fixes that belong to the advice."""
        return self.proof.settings if self.proof else ()

    @property
    def message(self) -> str:
        if self.verdict:
            return self.verdict[1]
        return _COINCIDENCES[self.cause] if self.rests_on_timing else self.cause.message

    @property
    def statement(self) -> str:
        """The message with its service, and with the alternatives of a tie."""
        if self.verdict:
            return self.message
        own = f"at {self.service}, {self.message}" if self.service else self.message
        if not self.alternatives:
            return own
        return ", or ".join([f"either {own}", *(other.statement for other in self.alternatives)])

    @property
    def config(self) -> str:
        """The lines to show to the user."""
        return fixes.render(self.settings)

    @property
    def lines(self) -> str:
        """The first fix, for a Compose file or the proxy, however the service is defined."""
        return fixes.render(fixes.for_service(fixes.preferred(self.settings), "", Form.COMPOSE))

    def __str__(self) -> str:
        where = f" at {self.service}" if self.service else ""
        reason = (
            f" because {self.statement}" if self.alternatives or self.verdict else f"{where} because {self.message}"
        )
        text = " ".join(filter(None, [f"{self.count} lost{reason}.", self.first, self.advice]))
        return f"{text}\n{textwrap.indent(self.config, '    ')}" if self.config else text


def find_causes(
    ledger: Ledger,
    lives: Sequence[TaskLifetime],
    facts: ServiceFacts,
    replayed: Replayed | None = None,
    *,
    others: Sequence[ObservedService] = (),
    try_fixes: FixTrial = lambda facts, _: facts,
) -> tuple[LossCause, ...]:
    """Group lost requests by service and cause, most frequent first. Losses before the change are omitted.

    What a Locust file loses anyway comes last.
    `lives` and `facts` are those of the measured service.
    """
    # As evidence, the losses that need no change would make healthy tasks look faulty.
    closed = cut_by_closing_server(Traffic(ledger)) if ledger.lost else []
    ledger = _without(ledger, closed)
    steady = [entry for entry in ledger.losses if entry.fails_anyway]
    ledger = _without(ledger, steady)
    later = later_failures(ledger)
    ledger = _without(ledger, later)
    of_versions = without_unproven_sessions(skew_causes(ledger, lives, facts), ledger, lives, others)
    traffic = Traffic(ledger)
    services = [Circumstances(traffic, lives, facts, of_versions)]
    services += [Circumstances(traffic, *other, {}) for other in others]
    findings = [_with_later(finding, later) for finding in _findings(services, replayed or {}, try_fixes)]
    if unshared := blame_for_missing_files(steady, services):
        findings.append(_finding(unshared, unshared.losses[0].facts, services, replayed=False))
        explained = {loss.record.request_id for loss in unshared.losses}
        steady = [entry for entry in steady if entry.record.request_id not in explained]
    if steady:
        findings.append(_of_steady_failures(steady, services))
    if closed:
        findings.append(_of_closing_server(closed))
    return tuple(findings)


def _without(ledger: Ledger, losses: Sequence[Entry]) -> Ledger:
    if not losses:
        return ledger
    left_out = set(map(id, losses))
    return dataclasses.replace(ledger, entries=tuple(entry for entry in ledger.entries if id(entry) not in left_out))


def _with_later(finding: LossCause, later: Sequence[Entry]) -> LossCause:
    ids = {entry.record.request_id for entry in finding.losses} if later else ()
    own = [entry for entry in later if entry.record.follows in ids]
    return finding.with_losses([*finding.losses, *own]) if own else finding


def _of_closing_server(losses: Sequence[Entry]) -> LossCause:
    cause = Cause.CLOSES_SILENTLY
    proof = Source.RESPONSES("seen", "no connection served a second request").with_fix(str(cause.advice))
    preexisting = FAILED_BEFORE if any(entry.was_lost_before for entry in losses) else ""
    return LossCause(cause, 0, (), proof, preexisting=preexisting).with_losses(losses)


def _of_steady_failures(losses: Sequence[Entry], services: Sequence[Circumstances]) -> LossCause:
    advice = str(Cause.FAILS_ANYWAY.advice)
    for run in services:
        if any(task.has_failed and run.ledger.began < task.finished < run.change_started for task in run.tasks):
            advice = f"The update is not the cause. A task of {run.facts.name} failed before it: read its saved log."
    proof = Source.RESPONSES("seen", "these routes failed in the same way before the change").with_fix(advice)
    return LossCause(Cause.FAILS_ANYWAY, 0, (), proof, preexisting=FAILED_BEFORE).with_losses(losses)


def with_unobserved(
    causes: Sequence[LossCause], reasons: Mapping[str, Mapping[str, str]], redact: Callable[[str], str]
) -> tuple[LossCause, ...]:
    """Let the main cause say which evidence is missing. `reasons` has the errors by service and subject."""
    if not causes:
        return ()
    rows = [
        ("gap", f"the {subject} of {service} could not be read: {shortened(redact(reason))}")
        for service, subjects in reasons.items()
        for subject, reason in subjects.items()
    ]
    main, *others = causes
    return dataclasses.replace(main, evidence=(*main.evidence, *rows)), *others


def _findings(services: Sequence[Circumstances], replayed: Replayed, try_fixes: FixTrial) -> Iterator[LossCause]:
    blames = blames_of(services, replayed)
    reported = {(blame.losses[0].facts.name, blame.cause) for blame in blames}
    errors = [loss for blame in blames if blame.cause in START_CAUSES for loss in blame.losses]
    errors = [loss for loss in errors if loss.record.status and not loss.is_from_proxy]

    def explain(blame: Blame) -> LossCause:
        facts = blame.losses[0].facts
        if blame.cause in _NEED_A_TRIAL:
            facts = try_fixes(facts, [loss.entry for loss in errors if loss.facts.name == facts.name])
        return _finding(blame, facts, services, replayed=blame.cause in replayed.values())

    def without_losses(cause: Cause, loss: Loss) -> LossCause:
        return explain(Blame(cause, [loss])).with_losses(())

    for blame in blames:
        hidden = []
        for name, (cause, loss, *_) in blame.hidden.items():
            if (name, cause) not in reported:
                reported.add((name, cause))
                hidden.append(without_losses(cause, loss))
        alternatives = [without_losses(rival.cause, rival.loss) for rival in blame.rivals.values()]
        yield dataclasses.replace(explain(blame), hidden=tuple(hidden), alternatives=tuple(alternatives))


def _finding(blame: Blame, facts: ServiceFacts, services: Sequence[Circumstances], *, replayed: bool) -> LossCause:
    cause = blame.cause
    run = blame.losses[0].run
    entries = [loss.entry for loss in blame.losses]
    context = _context(blame, facts, services)
    rests_on_timing = _rests_on_timing(blame)
    proof = None if rests_on_timing else evidence.proof_of(cause, blame.losses[0])
    advice, settings = settings_for(cause, context) if proof else ("", ())
    is_named = not facts.is_measured or (cause in _OF_ONE_SERVICE and any(other.changes for other in services[1:]))
    service = facts.name if is_named else ""
    fixed = facts.name if facts.full_name.endswith(f"_{facts.name}") else service
    first = ""
    # The copies of a check start after the migration, so the time of their first clash would point to it.
    if cause in QUOTING_CAUSES and not (replayed and cause is Cause.VERSIONS_CLASH):
        first = describe_first_failure(entries, list(version_changes(run.ledger, run.tasks)))
    return LossCause(
        cause=cause,
        count=0,
        requests=(),
        proof=proof and proof.with_fix(advice, fixes.for_service(settings, fixed, facts.form)),
        first=first,
        stopped_images=context.stop.images,
        difference=_difference(cause, run),
        service=service,
        full_name=facts.full_name,
        evidence=(*evidence.of_drain(context.stop.drain), *_evidence(blame, facts, settings, services)),
        preexisting=why_preexisting(blame, services),
        rests_on_timing=rests_on_timing,
        logged_failures=frozenset((loss.facts.caller, loss.failure) for loss in blame.losses if loss.failure),
    ).with_losses(entries)


def _rests_on_timing(blame: Blame) -> bool:
    if blame.cause is Cause.OVERLOADED:
        return not any(states_overload(loss.record) for loss in blame.losses)
    return blame.cause in _COINCIDENCES and all(map(_is_an_error_of_any_task, blame.losses))


def _is_an_error_of_any_task(loss: Loss) -> bool:
    """Another task, or a service behind it, may have caused this error response."""
    stopping = {task.task for task in loss.run.tasks if task.signalled <= loss.ended}
    is_logged_at_a_stop = bool(loss.logging_tasks) and loss.logging_tasks <= stopping
    return loss.record.status is not None and not (loss.known_tasks or loss.account or is_logged_at_a_stop)


def _evidence(
    blame: Blame, facts: ServiceFacts, settings: Sequence[Fix], services: Sequence[Circumstances]
) -> tuple[evidence.Row, ...]:
    rows = list(evidence.account_of_caller(blame.losses))
    if facts.was_tried_in_old_version and any(fix.key in ("healthcheck", "entrypoint") for fix in settings):
        rows.append(("tried", "only in the old version, which ran at the end: the new image needs the same programs"))
    if facts.is_for_compose_up and any(fix.key.startswith("deploy.") for fix in settings):
        rows.append(("applies", _ONLY_IN_A_SWARM))
    if blame.hidden:
        rows.append(("also", f"some of these may belong to {' or '.join(blame.hidden)}, which failed at the same time"))
    if blame.cause is Cause.NEW_VERSION_BROKEN:
        rows += evidence.changed_callees(facts, services)
    if blame.cause is Cause.DURING_MIGRATION and blame.losses[0].run.migrates_at_start:
        rows.append(("seen", _MIGRATES_AT_START))
    if blame.rivals:
        rivals = [rival.loss for rival in blame.rivals.values()]
        rows.append(evidence.what_would_decide(blame.losses[0], rivals, has_fix=not _rests_on_timing(blame)))
    if blame.cause is Cause.REJECTED:
        rows.append(("seen", _REJECTIONS_ARE_NEW))
    if blame.cause is Cause.UNEXPLAINED or _rests_on_timing(blame):
        rows += evidence.state_at(blame.losses[0], path_to(blame.losses[0].record.target, services))
    return tuple(rows)


def _context(blame: Blame, facts: ServiceFacts, services: Sequence[Circumstances]) -> AdviceContext:
    run = blame.losses[0].run
    entries = [loss.entry for loss in blame.losses]
    was_replaced = any(loss.gap for loss in blame.losses)
    facts = dataclasses.replace(facts, has_stale_upstreams=not run.reaches_new_tasks, was_replaced=was_replaced)
    # An interrupted request would have taken at least as long as it ran.
    interrupted = entries if blame.cause in CUT_CAUSES else ()
    return AdviceContext(
        facts=facts,
        max_latency=max(
            (entry.record.seconds for entry in (run.traffic.slowest_success, *interrupted) if entry), default=1.0
        ),
        stale_seconds=max(_since_last_stop(loss.entry, loss.possible_tasks) for loss in blame.losses),
        stop=stop_behind(entries, run.tasks, facts.stops) if blame.cause in STOP_CAUSES else Stop(),
        operations=operations_behind(run.ledger.phases, [(loss.began, loss.ended) for loss in blame.losses]),
        services=[service.facts for service in services],
        is_of_locust_file=run.ledger.users_started is not None,
    )


def _difference(cause: Cause, run: Circumstances) -> str:
    """Compare the versions in the settings that decide about this cause."""
    if cause is Cause.PORT_CHANGED:
        versions = dict.fromkeys(filter(None, map(run.ports_of, run.tasks)))
        old_ports, new_ports, *_ = (" and ".join(map(str, sorted(ports))) for ports in versions)
        return f"the old version listens on port {old_ports}, and the new one on {new_ports}"
    if cause in DOWN_CAUSES and "update_config" in (run.facts.deploy_changes or ()):
        return "the new version has another update policy than the old one"
    known = [task for task in run.tasks if task.task in run.facts.stops]
    before = [run.facts.stops[task.task] for task in known if task.started < run.change_started]
    after = [run.facts.stops[task.task] for task in known if task.started >= run.change_started]
    if not (before and after):
        return ""
    old = before[-1]
    new = after[0]
    if cause in START_CAUSES and old.healthcheck != new.healthcheck:
        if old.healthcheck and new.healthcheck:
            return "the new version has another healthcheck than the old one"
        return f"only the {'old' if old.healthcheck else 'new'} version has a healthcheck"
    if cause in STOP_CAUSES and old.signal != new.signal:
        return f"the old version stops on {old.signal}, and the new one on {new.signal}"
    if cause in STOP_CAUSES and old.grace_seconds != new.grace_seconds:
        return f"the old version has a grace period of {old.grace_seconds:g} s, and the new one {new.grace_seconds:g} s"
    return ""


def _since_last_stop(entry: Entry, tasks: Sequence[TaskLifetime]) -> float:
    sent = entry.record.scheduled
    return sent - max((task.left_service for task in tasks if task.left_service <= sent), default=sent)
