"""Explains the failures that the sweeps of a Locust file found in the states of a release. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.audits.locustfile import TASK_ERRORS_KEY
from pytest_swarm.analysis.audits.release.observations import Aspect, Cell, Judgment, Visitor
from pytest_swarm.analysis.audits.release.skew import CODES
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import (
    KEY_OF,
    GrowingQueue,
    MixedServices,
    SweepAudit,
    SweepProblem,
    TaskFailure,
)
from pytest_swarm.analysis.causes.proof import Source
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.analysis.causes.upstream_errors import failure_in
from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.log_errors import shows_missing_schema, shows_wrong_schema
from pytest_swarm.analysis.metrics import (
    ASSETS_KEY,
    ERRORS_KEY,
    JOBS_FAILED_KEY,
    QUEUES_KEY,
    ROLLBACK_KEY,
    ROUTES_KEY,
    SERVICES_KEY,
)
from pytest_swarm.checks.release.steps.crawl.problems import how_found
from pytest_swarm.runtime.messages import Dialect, Message, counted
from pytest_swarm.verdict.acceptance import error_name
from pytest_swarm.verdict.cause_claims import claim_of_audited, claim_of_skew
from pytest_swarm.verdict.claims import Claim, Consequence, Harm, LoggedLine, ProblemCause, ProblemKind, Rank
from pytest_swarm.verdict.counts import BudgetCount, measured
from pytest_swarm.verdict.explainer import ExplainedRun, Explainer, Remark, Section, StepSupport, Support, Topic
from pytest_swarm.verdict.loss_problems import route_of_loss
from pytest_swarm.verdict.model import Problem, Step
from pytest_swarm.verdict.outcome import Measured, Status, is_limited
from pytest_swarm.verdict.scope import tested_by_load
from pytest_swarm.verdict.sections import Grid, GridRow, Position, ReportSection, list_section
from pytest_swarm.verdict.wording import by_symptom, listed, sentence
from swarm_loadgen.record import DENIALS

_FAILURES_SHOWN = 4
_ERRORS_SHOWN = 4
_OF_SESSIONS = (SkewCause.OLD_SESSIONS, SkewCause.STORE_EMPTIED)
_OF_A_ROLLBACK = (State.ROLLED_BACK, State.OLD_WEB, State.OLD_WORKERS)


class SweptProblem(ProblemKind):
    ROUTES_CHANGED = (
        Rank.RELEASE,
        "Responses have a new shape",
        sentence(SkewCause.CHANGED_RESPONSE.fix),
    )
    ROUTES_SLOWER = (
        Rank.RELEASE,
        "Requests take much longer than before the release",
        "Warm new tasks up before their healthcheck passes. If a route stays slow, compare both versions of its code.",
    )
    OWN_ASSETS = (
        Rank.RELEASE,
        "Pages of the new version load assets that it does not serve",
        "Make the new version serve these files, or correct their addresses.",
        CODES[SkewCause.ASSETS],
    )
    QUEUE_STALLED = (
        Rank.RELEASE,
        "The new version's workers no longer consume the queue {subject}",
        "Let a worker of the new version consume this queue. To retire a queue, stop sending to it one release before "
        "its consumer goes.",
    )
    QUEUE_NOT_CONSUMED = (
        Rank.RELEASE,
        "Nothing consumes the new queue {subject}",
        "Let a worker consume this queue, or send its jobs to a queue that has one.",
    )
    OLD_CANNOT_START = (
        Rank.RELEASE,
        "A rollback would fail: the old version of {subject} cannot start after the release",
        "First release a version that starts on what this release leaves in the stores, and only then change those.",
    )


class SweepExplainer(Explainer):
    topic = Topic.VERSIONS

    def applies_to(self, run: Measured) -> bool:
        return run.audits.sweeps is not None

    def counts(self, run: ExplainedRun) -> Iterator[BudgetCount]:
        if not _audit_of(run).not_swept:
            yield from measured(ROUTES_KEY, TASK_ERRORS_KEY, ERRORS_KEY, SERVICES_KEY, QUEUES_KEY, ROLLBACK_KEY)
            yield from measured(ASSETS_KEY, KEY_OF[Aspect.SHAPE], KEY_OF[Aspect.LATENCY])

    def harms(self, run: ExplainedRun) -> Iterator[Harm]:
        audit = _audit_of(run)
        yield from (_counted(_of_problem(problem, audit), problem, run) for problem in audit.problems)
        yield from (_of_queue(queue, run) for queue in (*audit.stalled_queues, *audit.new_queues))
        yield from _of_rollback(audit)
        if audit.missing_assets:
            yield _of_assets(audit)
        for aspect, kind in ((Aspect.SHAPE, SweptProblem.ROUTES_CHANGED), (Aspect.LATENCY, SweptProblem.ROUTES_SLOWER)):
            if cells := list(map(str, audit.changed(aspect))):
                claim = kind.claim(proof=Source.STATES("seen", cells[0])).citing("seen", *cells[1:_FAILURES_SHOWN])
                yield Harm(claim, steps={Step.ROLLOUT}, needs_limit=True).count(KEY_OF[aspect], len(cells))

    def claims(self, run: ExplainedRun, harms: Sequence[Harm]) -> Iterator[Claim | Consequence]:
        if _audit_of(run).not_swept:
            return
        of_load = [harm for harm in harms if harm.losses and harm.rank is not Rank.STEADY]
        for own in harms:
            if ROUTES_KEY in own.keys:
                yield from _of_same_routes(own, of_load)
            elif own.logged and own.keys == {ERRORS_KEY}:
                yield from _of_logged_losses(own, of_load)
        yield from _of_lost_data(run, harms)
        yield from _of_missing_schema(run, harms)

    def gaps(self, run: ExplainedRun, problems: Sequence[Problem]) -> Iterator[StepSupport]:
        for step in Step:
            if _suspect_cells(run, step):
                yield step, Support.SUSPECT
            if _untested_cells(run, step) or _audit_of(run).not_swept:
                yield step, Support.INCOMPLETE

    def sections(self, run: ExplainedRun) -> Iterator[ReportSection]:
        audit = _audit_of(run)
        if audit.states:
            yield ReportSection(audit.coverage(), _grid(audit), position=Position.RESULTS, is_open=True)
        yield from list_section("Assets that new lacks", audit.missing_assets)
        yield from list_section("Observations that did not pass", (f"{cell.judgment}: {cell}" for cell in audit.cells))
        yield from list_section("Experiments", audit.investigation.experiments)

    def remarks(self, run: ExplainedRun, dialect: Dialect) -> Iterator[Remark]:
        audit = _audit_of(run)
        if audit.not_swept:
            return
        sentences = [tested_by_load(run), f"Ran {audit.coverage()} of the release."]
        if run.status is Status.PASSED:
            for label, find in (("Suspect", _suspect_cells), ("Not tested", _untested_cells)):
                if names := dict.fromkeys(_name(cell) for step in Step for cell in find(run, step)):
                    sentences.append(f"{label}: {listed(names)}.")
        yield Section.COVERAGE(" ".join(sentences))
        if audit.missing_assets and not is_limited(run, ASSETS_KEY):
            option = dialect.use("assets", "True")
            yield Section.WARNING(
                f"open pages cannot load their assets from the new version: {_missing_assets(audit)}; "
                f"{option} makes this a failure"
            )


def _audit_of(run: Measured) -> SweepAudit:
    assert run.audits.sweeps is not None
    return run.audits.sweeps


def _grid(audit: SweepAudit) -> Grid:
    rows = [GridRow(task.name, task.cells, task.not_judged) for task in audit.tasks]
    rows.append(GridRow("logs and queues", audit.background_cells()))
    if jobs := audit.job_cells():
        rows.append(GridRow("jobs", jobs))
    return Grid({str(state): state.description for state in audit.states}, rows, changed_means="suspect")


def _suspect_cells(run: Measured, step: Step) -> list[Cell]:
    """Return the cells that only warn about this step."""
    audit = _audit_of(run)
    cells = [cell for cell in audit.suspects if cell.subject.aspect not in (Aspect.QUEUE, Aspect.EXIT)]
    failed = [cell for cell in audit.cells if cell.judgment is Judgment.FAILED]
    if not is_limited(run, ASSETS_KEY):
        cells += [cell for cell in failed if cell.subject.aspect is Aspect.ASSET]
    return [cell for cell in cells if _step(cell) is step]


def _untested_cells(run: Measured, step: Step) -> list[Cell]:
    return [cell for cell in _audit_of(run).cells if cell.judgment is Judgment.UNTESTED and _step(cell) is step]


def _step(cell: Cell) -> Step:
    is_of_rollback = cell.subject.lacks_overlap or cell.state in (State.ROLLBACK, State.ROLLED_BACK)
    return Step.ROLLBACK if is_of_rollback else Step.ROLLOUT


def _name(cell: Cell) -> str:
    """Return a few words for the headline. A warning or a note has the details."""
    subject = cell.subject
    match subject.aspect:
        case Aspect.STATE:
            return f"the state {cell.state}"
        case Aspect.SET_UP:
            return "some users or URLs"
        case Aspect.JOB:
            return f"the jobs of {subject.name}"
        case Aspect.LOG | Aspect.EXIT | Aspect.STOP | Aspect.LATENCY | Aspect.SHAPE | Aspect.MIX:
            return f"the {subject.aspect} of {subject.name or 'the stack'}"
        case Aspect.EFFECT:
            return f"the table {subject.name}"
        case Aspect.TABLE | Aspect.QUEUE:
            return f"the {subject.aspect} {subject.name}"
    return cell.example.route or subject.name


def _of_same_routes(own: Harm, of_load: Sequence[Harm]) -> Iterator[Claim | Consequence]:
    """A route that fails in a steady state explains the load's losses on it, and the failures that follow those."""
    losses = [entry for harm in of_load for entry in harm.losses]
    ids = {entry.record.request_id for entry in losses if _is_of(own, entry)}
    same = [harm for harm in of_load if any(entry.record.request_id in ids for entry in harm.losses)]
    if own.kind is SkewCause.UNKNOWN:  # the load's diagnosis also reads the proxy's log and the tasks' ports
        yield from (Consequence(harm, Source.STATES, [own]) for harm in same[:1])
        return
    ids |= {entry.record.request_id for entry in losses if entry.record.follows in ids}
    yield Consequence(own, Source.STATES, requests=ids)
    # Codes are stable, so a cause that the load finds too keeps the code that it has without sweeps. The load alone
    # cannot tell which version stored the data that the other one fails on.
    for harm in same:
        if isinstance(harm.kind, SkewCause):
            agreeing = [CODES[harm.kind]] if harm.kind in CODES else ["old-data", "new-data"]
            if own.code in agreeing:
                yield own.claim.coded_as(harm.claim).about(own)


def _is_of(own: Harm, loss: Entry) -> bool:
    """A user who has lost the session is refused on any route, also on one that needs a form's token."""
    is_signed_out = own.kind in _OF_SESSIONS and loss.record.status in DENIALS and not loss.was_lost_before
    return is_signed_out or route_of_loss(loss) in own.routes


def _of_logged_losses(own: Harm, of_load: Sequence[Harm]) -> Iterator[Consequence]:
    """An error that only quotes a caller's failed connections belongs to the losses which those caused."""
    logged = [(line.origin, failure_in(line.line)) for line in own.logged]
    for harm in of_load:
        if all(each in harm.logged_failures for each in logged):
            yield Consequence(harm, Source.STATES, [own])


def _of_lost_data(run: Measured, harms: Sequence[Harm]) -> Iterator[Consequence]:
    """Deleted rows also explain the old version's other failures, unless their errors are about the schema."""
    lost = next((harm for harm in harms if harm.kind is SkewCause.DATA_LOST), None)
    for harm in harms:
        is_of_schema = any(shows_wrong_schema(logged.line) for logged in harm.logged)
        is_of_migration = harm.kind in (SkewCause.MIGRATION, SkewCause.MIGRATION_OF_BOTH)
        if lost and is_of_migration and not (is_of_schema or harm.schema_changes(run.audits.schema_changes())):
            yield Consequence(lost, Source.STATES, [harm])


def _of_missing_schema(run: Measured, harms: Sequence[Harm]) -> Iterator[Claim]:
    """The new version needs a table or a column that is missing, and that no migration has removed."""
    for harm in harms:
        missed = [logged for logged in harm.logged if logged.age == "new" and shows_missing_schema(logged.line)]
        is_removed = bool(harm.schema_changes(run.audits.schema_changes()))
        if missed and not is_removed and harm.age != "old" and harm.rank in (Rank.RELEASE, Rank.LOSSES):
            yield claim_of_skew(SkewCause.SCHEMA_MISSING, Source.ERRORS("log", str(missed[0])), code="").about(harm)


def _of_assets(audit: SweepAudit) -> Harm:
    proof = Source.STATES("fails", _missing_assets(audit))
    is_own = bool(audit.missing_on_new_pages())
    claim = SweptProblem.OWN_ASSETS.claim(proof=proof) if is_own else claim_of_skew(SkewCause.ASSETS, proof)
    harm = Harm(claim, steps={Step.ROLLOUT}, needs_limit=True)
    harm.add("when", "on the new version, for its own pages, or for those of the old one that are still open")
    return harm.count(ASSETS_KEY, len(audit.missing_assets), has_default=is_own or audit.fails_on_assets)


def _missing_assets(audit: SweepAudit) -> str:
    first, *others = dict.fromkeys([*audit.missing_on_new_pages(), *audit.missing_assets])
    return f"{first}, and {counted(len(others), 'more asset')}" if others else str(first)


def _of_problem(problem: SweepProblem, audit: SweepAudit) -> Harm:
    first, *later = problem.states
    when = first.description + (f", and in {counted(len(later), 'later state')}" if later else "")
    is_of_workers = not problem.failures and all(error.is_of_job for error in problem.errors)
    harm = Harm(_claim_of(problem, audit, when, is_of_workers=is_of_workers), age=problem.version)
    harm.is_of_workers = is_of_workers
    harm.add("proof", problem.proof)
    harm.add("tried", problem.tried)
    failures = problem.failures
    harm.add("fails", *by_symptom((each.route or each.task, each.detail) for each in failures)[:_FAILURES_SHOWN])
    harm.add("service", *problem.crashes)
    harm.add("seen", *problem.seen[:_FAILURES_SHOWN])
    harm.routes = set(_routes_of(failures))
    harm.logged = [LoggedLine(error.line, error.version, error.service) for error in problem.errors[:_ERRORS_SHOWN]]
    harm.add("when", when)
    harm.add("found", how_found(failures))
    if failures := tuple(failure for failure in failures if failure.visitor is not Visitor.GENERATED):
        of_old_file = ", in the old Locust file" if all(failure.is_of_old_file for failure in failures) else ""
        harm.add(
            "tasks", f"Locust's {listed(failure.task for failure in failures)}{of_old_file}, for {_users_of(failures)}"
        )
    harm.steps = {Step.ROLLBACK if first is State.ROLLED_BACK else Step.ROLLOUT}
    if problem.version != "new" and any(state in _OF_A_ROLLBACK for state in problem.states):
        harm.steps.add(Step.ROLLBACK)
    jobs = audit.jobs
    for cell in problem.jobs:
        harm.add("fails", jobs.failures_of(cell.subject.name, cell.state) if jobs else cell.what)
    return harm


def _counted(harm: Harm, problem: SweepProblem, run: Measured) -> Harm:
    audit = _audit_of(run)
    for failure in problem.failures:
        if failure.location:
            harm.count(TASK_ERRORS_KEY, names={failure.location})
        else:
            route = failure.route or failure.task
            harm.count(ROUTES_KEY, names={route}, subject=route)
    # A failed route also logs an error. If only routes fail, the errors need no acceptance of their own.
    is_separate = any(not each.failures or any(error.is_of_job for error in each.errors) for each in audit.problems)
    for error in problem.errors:
        harm.count(ERRORS_KEY, 1, has_default=is_separate, subject=error_name(error.line, run.budget))
    if problem.crashes:
        harm.count(SERVICES_KEY, len(problem.crashes))
    for cell in problem.jobs:  # the ledger of the jobs has their number
        harm.count(JOBS_FAILED_KEY, subject=cell.subject.name if audit.jobs and audit.jobs.failed_by_queue else "")
    return harm


def _claim_of(problem: SweepProblem, audit: SweepAudit, when: str, *, is_of_workers: bool) -> Claim:
    is_of_experiment = problem.cure or problem.message in (SkewCause.OWN_FAULT, SkewCause.UNSHARED_STATE)
    proof = Source.EXPERIMENTS("proof", problem.proof) if is_of_experiment else Source.STATES("when", when)
    claim = claim_of_audited(problem, proof)
    if problem.result:
        cause = ProblemCause(claim.cause.kind, problem.cure or None)
        return dataclasses.replace(claim, cause=cause, title=Message("{problem.result}", problem=problem))
    # A span repeats a mix of servers and workers. So does a mix of servers in which only jobs fail.
    states = [state for state in problem.states if not state.is_span]
    if is_of_workers and not problem.crashes:
        states = [state for state in states if not state.mixes_servers]
    mixes = [audit.mixes.get(state) for state in states]
    if problem.cause == CODES[SkewCause.SERVICES] and mixes and all(mix and mix.subjects for mix in mixes):
        return dataclasses.replace(claim, title=_title_of_mixes(list(filter(None, mixes))))
    return claim


def _title_of_mixes(mixes: Sequence[MixedServices]) -> Message:
    """Say which versions fail together. The problem has no other state, so each version has worked by itself."""
    clauses = []
    for mix in mixes:
        own, other = ("new", "old") if mix.is_subject_new else ("old", "new")
        verb = "fails" if len(mix.subjects) == 1 else "fail"
        clauses.append(f"the {own} {listed(mix.subjects)} {verb} with the {other} {listed(mix.others)}")
    return Message("{clauses}; each version works with its own", clauses=", and ".join(clauses))


def _users_of(failures: Sequence[TaskFailure]) -> str:
    users = [failure.visitor for failure in failures if failure.visitor is not Visitor.EARLIER_URL]
    if Visitor.NEW in users and Visitor.FROM_OLD in users:
        return "new and returning users"
    return users[0] if users else Visitor.EARLIER_URL


def _routes_of(failures: Sequence[TaskFailure]) -> Iterator[tuple[str, str, int]]:
    for failure in failures:
        method, _, path = failure.route.partition(" ")
        if failure.route:
            yield method, path, failure.status


def _of_rollback(audit: SweepAudit) -> Iterator[Harm]:
    """Yield what only a rollback would meet."""
    for cell in audit.failed_starts():
        proof = Source.STATES("proof", "it failed twice; in the same set-up, a further task of the new version started")
        harm = SweptProblem.OLD_CANNOT_START(cell.subject.name, proof, steps={Step.ROLLBACK}).count(ROLLBACK_KEY, 1)
        harm.add("fails", cell.what)
        yield harm
    for problem in audit.without_overlap:
        harm = _of_problem(problem, audit)
        harm.add("when", "in a rollback or with start-first; this update never runs both versions at once")
        harm.steps = {Step.ROLLBACK}
        yield harm.count(ROLLBACK_KEY, 1)


def _of_queue(queue: GrowingQueue, run: Measured) -> Harm:
    audit = _audit_of(run)
    is_new = queue in audit.new_queues
    kind = SweptProblem.QUEUE_NOT_CONSUMED if is_new else SweptProblem.QUEUE_STALLED
    proof = Source.STATES("fails", f"{counted(queue.waiting, 'job')} waited in {queue.service}, and no worker took one")
    errors = [error for error in audit.other_errors if error.is_of_job and error.version == "new"]
    if errors:
        proof = proof.with_fix(f"Check whether the logged error has stopped the worker from taking jobs. {kind.fix}")
    harm = kind(queue.name, proof, steps={Step.ROLLOUT}).count(QUEUES_KEY, 1, subject=queue.name)
    harm.add("when", queue.state.description + ("" if is_new else "; before the release, a worker took them"))
    harm.logged = [LoggedLine(error.line, error.version, error.service) for error in errors[:_ERRORS_SHOWN]]
    return harm
