"""Explains the failures that the sweeps of a Locust file found in the states of a release. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.audits.locustfile import TASK_ERRORS_KEY
from pytest_swarm.analysis.audits.release.observations import (
    Aspect,
    Cell,
    Judgment,
    Visitor,
)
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
from pytest_swarm.analysis.budget import JOBS_FAILED_KEY, QUEUES_KEY, ROLLBACK_KEY
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.analysis.causes.upstream_errors import failure_in
from pytest_swarm.analysis.log_errors import shows_missing_schema, shows_wrong_schema
from pytest_swarm.runtime.messages import Dialect, Message, counted
from pytest_swarm.verdict.cause_drafts import draft_of_audited, draft_of_skew
from pytest_swarm.verdict.drafts import Draft, LoggedLine, ProblemCause, ProblemKind, Rank
from pytest_swarm.verdict.explainer import ExplainedRun, Explainer, Remark, Section, Topic
from pytest_swarm.verdict.loss_problems import route_of_loss
from pytest_swarm.verdict.model import Step
from pytest_swarm.verdict.outcome import Measured, Status
from pytest_swarm.verdict.scope import tested_by_load
from pytest_swarm.verdict.wording import listed, sentence

_FAILURES_SHOWN = 4
_ERRORS_SHOWN = 4
_OF_A_ROLLBACK = (State.ROLLED_BACK, State.OLD_WEB, State.OLD_WORKERS)


class SweptProblem(ProblemKind):
    ROUTES_CHANGED = (
        Rank.RELEASE,
        "Responses have a shape that they never had before",
        sentence(SkewCause.CHANGED_RESPONSE.fix),
    )
    ROUTES_SLOWER = (
        Rank.RELEASE,
        "Requests take much longer than before the release",
        "Warm new tasks up before their healthcheck passes. If a route stays slow, compare both versions of its code.",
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
        "First release a version that starts on the new schema and data, and only then change those.",
    )


class SweepExplainer(Explainer):
    topic = Topic.VERSIONS

    def applies_to(self, run: Measured) -> bool:
        return run.audits.sweeps is not None and not run.audits.sweeps.not_swept

    def symptoms(self, run: ExplainedRun) -> Iterator[Draft]:
        audit = _audit_of(run)
        yield from (_of_problem(problem, audit) for problem in audit.problems)
        yield from (_of_queue(queue, run) for queue in (*audit.stalled_queues, *audit.new_queues))
        yield from _of_rollback(audit)
        if audit.missing_assets and _counts_assets(run):
            draft = draft_of_skew(SkewCause.ASSETS)
            if audit.missing_on_new_pages():
                draft.title = Message("Pages of the new version load assets that it does not serve")
                draft.fix = "Add these files to the image, or correct their addresses."
            draft.add("fails", _missing_assets(audit))
            draft.add("when", "on the new version, for its own pages, or for those of the old one that are still open")
            draft.steps = {Step.ROLLOUT}
            draft.keys = {"assets_missing"}
            yield draft
        for aspect, kind in ((Aspect.SHAPE, SweptProblem.ROUTES_CHANGED), (Aspect.LATENCY, SweptProblem.ROUTES_SLOWER)):
            if audit.changed(aspect) and any(verdict.key == KEY_OF[aspect] for verdict in run.verdicts):
                draft = kind(steps={Step.ROLLOUT}, keys={KEY_OF[aspect]})
                draft.add("seen", *map(str, audit.changed(aspect)[:_FAILURES_SHOWN]))
                yield draft

    def diagnose(self, run: ExplainedRun, drafts: list[Draft]) -> list[Draft]:
        for own in [draft for draft in drafts if "routes_failed" in draft.keys]:
            drafts = _join_losses(run, own, drafts)
        drafts = _without_logged_losses(drafts)
        for draft in drafts:
            # The key is added after merging, because a copy's crash has caused no loss of the load and no failed step.
            if draft.has_crashed_copy:
                draft.keys.add("services_failed")
        return _with_missing_schema(run, _with_lost_data(run, drafts))

    def remarks(self, run: ExplainedRun, dialect: Dialect) -> Iterator[Remark]:
        audit = _audit_of(run)
        sentences = [tested_by_load(run), f"Ran {audit.coverage()} of the release."]
        if run.status is Status.PASSED:
            for label, find in (("Suspect", suspect_cells), ("Not tested", untested_cells)):
                if names := dict.fromkeys(_name(cell) for step in Step for cell in find(run, step)):
                    sentences.append(f"{label}: {listed(names)}.")
        yield Section.COVERAGE(" ".join(sentences))
        if audit.missing_assets and not _counts_assets(run):
            option = dialect.use("assets", "True")
            yield Section.WARNING(
                f"open pages cannot load their assets from the new version: {_missing_assets(audit)}; "
                f"{option} makes this a failure"
            )


def _audit_of(run: Measured) -> SweepAudit:
    assert run.audits.sweeps is not None
    return run.audits.sweeps


def suspect_cells(run: Measured, step: Step) -> list[Cell]:
    """Return the cells that only warn about this step."""
    audit = run.audits.sweeps or SweepAudit()
    cells = [cell for cell in audit.suspects if cell.subject.aspect not in (Aspect.QUEUE, Aspect.EXIT)]
    failed = [cell for cell in audit.cells if cell.judgment is Judgment.FAILED]
    if not _counts_assets(run):
        cells += [cell for cell in failed if cell.subject.aspect is Aspect.ASSET]
    return [cell for cell in cells if _step(cell) is step]


def untested_cells(run: Measured, step: Step) -> list[Cell]:
    cells = run.audits.sweeps.cells if run.audits.sweeps else ()
    return [cell for cell in cells if cell.judgment is Judgment.UNTESTED and _step(cell) is step]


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
        case Aspect.TABLE | Aspect.QUEUE:
            return f"the {subject.aspect} {subject.name}"
    return cell.example.route or subject.name


def _join_losses(run: Measured, own: Draft, drafts: Sequence[Draft]) -> list[Draft]:
    """Merge the problem of a route that fails in a steady state with the load's losses on that route."""
    kept = list(drafts)
    for draft in drafts:
        same = [entry for entry in draft.losses if route_of_loss(entry) in own.routes]
        if not same or draft.keys or draft.rank is Rank.STEADY:
            continue
        # The load's diagnosis also reads the proxy's log and the tasks' ports.
        if own.cause.kind is SkewCause.UNKNOWN:
            draft.keys |= own.keys
            draft.preexisting = ""  # the sweeps' control did not have this failure
            draft.losses += own.losses
            kept.remove(own)
            return kept
        own.losses += same
        draft.losses = [entry for entry in draft.losses if route_of_loss(entry) not in own.routes]
        if not draft.losses:
            kept.remove(draft)
    losses = set(map(id, own.losses))
    for found in run.causes:
        if found.cause.skew and not losses.isdisjoint(map(id, found.losses)):
            # Codes are stable, so a cause that the load finds too keeps the code that it has without sweeps. The load
            # alone cannot tell which version stored the data that the other one fails on.
            agreeing = [CODES[found.cause.skew]] if found.cause.skew in CODES else ["old-data", "new-data"]
            own.code = found.code if own.code in agreeing else own.code
    return kept


def _without_logged_losses(drafts: list[Draft]) -> list[Draft]:
    """Merge a problem that only quotes a caller's failed connections into that of the losses which they caused."""
    kept = []
    for draft in drafts:
        logged = [(line.origin, failure_in(line.line)) for line in draft.logged]
        homes = [other for other in drafts if all(each in other.logged_failures for each in logged)]
        if logged and homes and draft.keys == {"errors_logged"} and not draft.losses:
            draft.logged = []  # the losses have the same line
            homes[0].absorb(draft)
        else:
            kept.append(draft)
    return kept


def _with_lost_data(run: Measured, drafts: list[Draft]) -> list[Draft]:
    """Deleted rows also explain the old version's other failures, unless their errors are about the schema."""
    lost = next((draft for draft in drafts if draft.cause.kind is SkewCause.DATA_LOST), None)
    if lost is None:
        return drafts
    effects = []
    for draft in drafts:
        is_of_schema = any(shows_wrong_schema(logged.line) for logged in draft.logged)
        is_of_migration = draft.cause.kind in (SkewCause.MIGRATION, SkewCause.MIGRATION_OF_BOTH)
        if is_of_migration and not (is_of_schema or draft.schema_changes(run.audits.schema_changes())):
            lost.absorb(draft)
            effects.append(draft)
    return [draft for draft in drafts if draft not in effects]


def _with_missing_schema(run: Measured, drafts: list[Draft]) -> list[Draft]:
    """Merge the problems in which the new version needs a missing table or column that no migration removed."""
    early = []
    for draft in drafts:
        has_missed = any(logged.age == "new" and shows_missing_schema(logged.line) for logged in draft.logged)
        is_removed = bool(draft.schema_changes(run.audits.schema_changes()))
        if has_missed and not is_removed and draft.age != "old" and draft.rank in (Rank.RELEASE, Rank.LOSSES):
            early.append(draft)
    if not early:
        return drafts
    first, *others = early
    first.restate(draft_of_skew(SkewCause.SCHEMA_MISSING))
    first.fixes = ()
    first.preexisting = ""
    for other in others:
        first.absorb(other)
    return [draft for draft in drafts if draft not in others]


def _counts_assets(run: Measured) -> bool:
    return any(verdict.key == "assets_missing" for verdict in run.verdicts)


def _missing_assets(audit: SweepAudit) -> str:
    first, *others = dict.fromkeys([*audit.missing_on_new_pages(), *audit.missing_assets])
    return f"{first}, and {counted(len(others), 'more asset')}" if others else str(first)


def _of_problem(problem: SweepProblem, audit: SweepAudit) -> Draft:
    draft = draft_of_audited(problem)
    draft.is_of_workers = not problem.failures and all(error.is_of_job for error in problem.errors)
    # A span repeats a mix of servers and workers. So does a mix of servers in which only jobs fail.
    states = [state for state in problem.states if not state.is_span]
    if draft.is_of_workers and not problem.crashes:
        states = [state for state in states if not state.mixes_servers]
    mixes = [audit.mixes.get(state) for state in states]
    if problem.cause == CODES[SkewCause.SERVICES] and mixes and all(mix and mix.subjects for mix in mixes):
        draft.title = _title_of_mixes(list(filter(None, mixes)))
    if problem.result:
        draft.title = Message("{problem.result}", problem=problem)
        draft.cause = ProblemCause(draft.cause.kind, problem.cure or None)
    draft.add("proof", problem.proof)
    draft.add("tried", problem.tried)
    draft.has_crashed_copy = bool(problem.crashes)
    failures = problem.failures
    draft.add("fails", *_failure_lines(failures))
    draft.add("service", *problem.crashes)
    draft.add("seen", *problem.seen[:_FAILURES_SHOWN])
    draft.routes = set(_routes_of(failures))
    draft.logged = [LoggedLine(error.line, error.version, error.service) for error in problem.errors[:_ERRORS_SHOWN]]
    first, *later = problem.states
    draft.add("when", first.description + (f", and in {counted(len(later), 'later state')}" if later else ""))
    if failures:
        of_old_file = ", in the old Locust file" if all(failure.is_of_old_file for failure in failures) else ""
        draft.add(
            "tasks", f"Locust's {listed(failure.task for failure in failures)}{of_old_file}, for {_users_of(failures)}"
        )
    draft.steps = {Step.ROLLBACK if first is State.ROLLED_BACK else Step.ROLLOUT}
    if problem.version != "new" and any(state in _OF_A_ROLLBACK for state in problem.states):
        draft.steps.add(Step.ROLLBACK)
    draft.keys = {TASK_ERRORS_KEY if failure.location else "routes_failed" for failure in failures}
    if problem.errors:
        draft.keys.add("errors_logged")
    jobs = audit.jobs
    for cell in problem.jobs:
        draft.add("fails", jobs.failures_of(cell.subject.name, cell.state) if jobs else cell.what)
        draft.keys.add(JOBS_FAILED_KEY)
    return draft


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


def _failure_lines(failures: Sequence[TaskFailure]) -> list[str]:
    by_detail: dict[str, dict[str, None]] = {}
    for failure in failures:
        by_detail.setdefault(failure.detail, {})[failure.route or failure.task] = None
    lines = []
    for detail, (first, *others) in list(by_detail.items())[:_FAILURES_SHOWN]:
        verb = "does" if len(others) == 1 else "do"
        lines.append(f"{first} {detail}, as {verb} {listed(others)}" if others else f"{first} {detail}")
    return lines


def _routes_of(failures: Sequence[TaskFailure]) -> Iterator[tuple[str, str, int]]:
    for failure in failures:
        method, _, path = failure.route.partition(" ")
        if failure.route:
            yield method, path, failure.status


def _of_rollback(audit: SweepAudit) -> Iterator[Draft]:
    """Yield what only a rollback would meet."""
    for cell in audit.failed_starts():
        draft = SweptProblem.OLD_CANNOT_START(cell.subject.name, steps={Step.ROLLBACK}, keys={ROLLBACK_KEY})
        draft.add("fails", cell.what)
        draft.add("proof", "it failed twice; in the same set-up, a further task of the new version started")
        yield draft
    for problem in audit.without_overlap:
        draft = _of_problem(problem, audit)
        draft.add("when", "in a rollback or with start-first; this update never runs both versions at once")
        draft.steps = {Step.ROLLBACK}
        draft.keys = {ROLLBACK_KEY}
        draft.has_crashed_copy = False
        yield draft


def _of_queue(queue: GrowingQueue, run: Measured) -> Draft:
    audit = _audit_of(run)
    errors = audit.other_errors
    is_new = queue in audit.new_queues
    kind = SweptProblem.QUEUE_NOT_CONSUMED if is_new else SweptProblem.QUEUE_STALLED
    draft = kind(queue.name, steps={Step.ROLLOUT}, keys={run.budget.key_for(QUEUES_KEY, queue.name)})
    draft.add("fails", f"{counted(queue.waiting, 'job')} waited in {queue.service}, and no worker took one")
    draft.add("when", queue.state.description + ("" if is_new else "; before the release, a worker took them"))
    if of_workers := [error for error in errors if error.is_of_job and error.version == "new"]:
        draft.logged = [LoggedLine(error.line, error.version, error.service) for error in of_workers[:_ERRORS_SHOWN]]
        draft.fix = f"Check whether the logged error has stopped the worker from taking jobs. {draft.fix}"
    return draft
