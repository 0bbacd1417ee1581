"""The problems of a stack itself: failed steps, crashed services and lost writes. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.advice import Cause
from pytest_swarm.analysis.exceptions import relevant_line
from pytest_swarm.analysis.phases import MIGRATION, ROLLBACK, is_named
from pytest_swarm.analysis.skew_causes import SkewCause
from pytest_swarm.audits.acceptance import FAILED_RESTART
from pytest_swarm.audits.services import VERBS, ServiceFailure
from pytest_swarm.verdict.drafts import Draft, Logged, Rank
from pytest_swarm.verdict.model import Step
from pytest_swarm.verdict.outcome import Measured
from pytest_swarm.verdict.wording import Versions, capitalized, sentence

WRITES_LOST, WRITES_DISTURBED = "writes-lost", "writes-disturbed"
_CRASH_FIXES = {
    "old": sentence(SkewCause.RESTART.fix),
    "new": "Correct the new version or its configuration: the saved log has the whole error.",
    "": "Read the service's saved log: the release may overload it, or send it what it cannot handle.",
}
_AFTER_A_FAILED_STEP = {
    each.code for each in (Cause.ONE_REPLICA, Cause.ALL_REPLICAS, Cause.NO_TASK_LEFT, Cause.NOT_LISTENING, Cause.PROXY)
}
_OF_A_CRASH = {Cause.OWN_FAILURE.code, Cause.UNEXPLAINED.code}
_JOB_FIX = (
    "A worker that is stopped may drop the jobs that it has taken: acknowledge each job after it has run, and set the "
    "worker's stop_grace_period (default: 10s) above the longest job."
)
_JOB_SETTINGS = """\
Celery:  task_acks_late and task_reject_on_worker_lost; with Redis, a killed worker's
         jobs return only after visibility_timeout (1 hour)
Sidekiq: stop_grace_period above its timeout (-t, 25 s), after which it requeues its jobs
RQ:      a killed worker's job is repeated only with retry=Retry(...)"""
_BACKGROUND_FIX = (
    "A stopped task drops the work that continues after its response: on the stop signal, wait for that work before "
    "exiting, or hand it to a durable queue."
)
_STORAGE_FIX = (
    "The change dropped stored data: look for a migration on a copy of the database, a restored backup, or data in "
    "memory or in a container's own file system."
)
_DELIVERY_FIX = "Make each job idempotent, and let a stopping worker finish or return its jobs."


def crash_drafts(run: Measured, versions: Versions) -> Iterator[Draft]:
    for failure in run.audits.services.failures if run.audits.services else ():
        age = versions.age(failure.version)
        what = f"The {age} version of {failure.service}" if age else f"The service {failure.service}"
        draft = Draft(Rank.RELEASE, "service-failed", f"{what} {VERBS[failure.how]}", _CRASH_FIXES[age], age=age)
        draft.add("service", _describe(failure, age))
        draft.logged += [Logged(f"{age} {failure.service}".strip(), failure.line)] if failure.line else []
        draft.steps = {Step.ROLLBACK if failure.when.endswith(ROLLBACK) and age != "new" else Step.ROLLOUT}
        draft.keys = {"services_failed"}
        yield draft


def restart_drafts(run: Measured) -> Iterator[Draft]:
    restart = run.audits.services.restart if run.audits.services else None
    if restart and restart.failure:
        cause = SkewCause.RESTART
        draft = Draft(Rank.RELEASE, "restart", capitalized(cause.message), sentence(cause.fix), age="old")
        draft.logged.append(Logged(f"old {restart.service}", restart.failure))
        draft.add("fails", f"{restart.service} exits as soon as a container of old is restarted")
        draft.steps = {Step.ROLLBACK}
        draft.keys = {"services_failed"}
        draft.accept = [FAILED_RESTART.key]
        yield draft


def _describe(failure: ServiceFailure, age: str) -> str:
    times = f" {failure.tasks} times" if failure.tasks > 1 else ""
    status = f": {failure.status}" if failure.status else ""
    return f"{age} {failure.service} {VERBS[failure.how]}{times} {failure.when}{status}".strip()


def with_failed_step(run: Measured, drafts: Sequence[Draft]) -> list[Draft]:
    """Add the step that failed. A version that cannot run is its cause, and the downtime since then its effect."""
    culprit = next((each for each in drafts if "services_failed" in each.keys), None)
    effects, began = set(_OF_A_CRASH), 0.0
    if run.change.failure:
        failed = _failed_step(run)
        unable = (each for each in drafts if each.code == "restart" or "services_failed" in each.keys)
        culprit = next(
            (each for each in unable if failed.code != "migration-failed" and failed.steps <= each.steps), None
        )
        if culprit:
            culprit.add("step", f"the {'rollback' if Step.ROLLBACK in failed.steps else 'update'} failed")
            culprit.has_failed_step = True
        else:
            drafts, culprit = [*drafts, failed], failed
        effects |= _AFTER_A_FAILED_STEP
        began = min((each.started for each in run.operations if each.has_failed), default=0.0)
    if culprit is None:
        return list(drafts)
    caused = [
        each for each in drafts if each.code in effects and all(one.record.finished >= began for one in each.losses)
    ]
    for each in caused:
        culprit.absorb(each)
    return [each for each in drafts if each not in caused]


def _failed_step(run: Measured) -> Draft:
    migrations = run.audits.release.migrations if run.audits.release else ()
    migration = next((each for each in migrations if each.failure), None)
    is_rollback = any(is_named(each, ROLLBACK) for each in run.operations)
    if migration or any(each.has_failed and is_named(each, MIGRATION) for each in run.operations):
        fix = "Make the migration succeed on the data that the old version has written."
        draft = Draft(Rank.STEP, "migration-failed", "The migration failed, so no service was updated", fix)
    else:
        name, age = (ROLLBACK, "old") if is_rollback else ("update", "new")
        fix = f"Make the {age} version start and pass its healthcheck: the saved log has its output."
        draft = Draft(Rank.STEP, f"{name}-incomplete", f"The {name} failed", fix)
    draft.steps = {Step.ROLLBACK if is_rollback else Step.ROLLOUT}
    if migration:
        draft.add("service", f"new {migration.service}: {migration.failure}, after {migration.seconds:.1f} s")
        line = relevant_line(migration.log) or "".join(migration.log[-1:])
        draft.logged += [Logged(f"new {migration.service}", line)] if line else []
    else:
        lines = [each.strip() for each in run.change.failure.splitlines()]
        draft.add("error", *lines)
        # The error ends with the service's log, and the terminal has room only for its first lines.
        draft.logged += [Logged("", line)] if (line := relevant_line(lines[1:])) else []
    return draft


def write_drafts(run: Measured) -> Iterator[Draft]:
    writes = run.audits.writes
    if writes is None or not (headline := writes.headline()):
        return
    draft = Draft(
        Rank.DATA,
        WRITES_LOST if writes.lost else WRITES_DISTURBED,
        f"Stored data is wrong: {headline}",
        _DELIVERY_FIX,
    )
    draft.steps, draft.keys = {Step.ROLLOUT}, {key for key, count in writes.metrics().items() if count}
    if writes.lost_between is not None:
        never, (first, last) = writes.lost - writes.vanished, writes.lost_between
        how = {"never appeared": never, "had been read before": writes.vanished}
        fates = " and ".join(f"{count} {text}" for text, count in how.items() if count)
        draft.add("lost", f"{fates}, such as {', '.join(writes.lost_markers)}")
        draft.add("when", f"sent {first:+.1f} s to {last:+.1f} s from the start of the change")
        is_of_jobs = writes.is_asynchronous and never > writes.vanished
        if not is_of_jobs:
            draft.fix = _STORAGE_FIX
        elif _replaced_no_worker(run):
            draft.title = f"Background work was dropped: {headline}"
            draft.fix = _BACKGROUND_FIX
        else:
            draft.fix = _JOB_FIX
            draft.config = _JOB_SETTINGS
    yield draft


def _replaced_no_worker(run: Measured) -> bool:
    """Whether every new task served requests, which a worker does not."""
    if run.audits.release and len(run.audits.release.services) > 1:
        return False  # Its operations list the tasks of one service only.
    started = {replacement.task for operation in run.operations for replacement in operation.replacements}
    serving = {task_id for entry in run.ledger.entries for task_id in entry.task_ids}
    return bool(started) and started <= serving
