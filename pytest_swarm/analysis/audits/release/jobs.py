"""What became of the background jobs during a release, and at the stop of a new worker. Pure."""

from __future__ import annotations

import enum
from collections.abc import Sequence
from typing import Annotated, Literal

from msgspec import Meta, Struct, field
from msgspec.structs import replace

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.stop_log import SHUTDOWN_TIMEOUT, SLOW_EXIT_SECONDS
from pytest_swarm.runtime.messages import counted

FAILED_JOB = "failed"
"""The symptom of a job that failed, or had to be retried."""
ELSEWHERE = "elsewhere"
"""The symptom of a job that its worker has left in a place that the control never used."""
UNFINISHED = "unfinished"
UNACKNOWLEDGED = "unacknowledged"
"""The symptom of a worker that has changed to taking jobs which the broker then forgets."""
OTHER_EFFECTS = "other-effects"
REPEATED = "repeated"
MISSING = "no-effect"
"""The symptom of a state in which more rows lack their effect than with one undisturbed version."""
UNCONFIRMED = "unconfirmed"
DROPPED = "dropped"
DOUBLED = "doubled"
UNREQUESTED = "unrequested"
_AT_ONCE_SECONDS = 0.9


class _JobPart(Struct, frozen=True, kw_only=True, omit_defaults=True, forbid_unknown_fields=True):
    pass


class JobCounts(_JobPart, frozen=True, kw_only=True):
    """The deliveries of one queue in one state, to one version of a worker. A retry is a further delivery."""

    queue: str
    state: Annotated[State, Meta(description="The state in which they were enqueued.")]
    worker: Annotated[str, Meta(description="Absent if none took them, or if it was not identified.")] = ""
    version: Annotated[Literal["old", "new", ""], Meta(description="Absent if the release keeps its code.")] = ""
    enqueued: int = 0
    finished: int = 0
    returned: Annotated[int, Meta(description="Put back into the queue unfinished.")] = 0
    retried: int = 0
    failed: int = 0
    lost: Annotated[int, Meta(description="Unfinished when their worker exited, and not put back.")] = 0
    waiting: int = 0
    running: int = 0
    unknown: Annotated[int, Meta(description="Taken, but neither the broker nor a log shows their end.")] = 0
    overdue: Annotated[int, Meta(description="Of the above, those held unfinished for far longer than usual.")] = 0


class EffectCount(_JobPart, frozen=True, kw_only=True):
    """The rows that requests have added to a table since the load began, for each of which a job writes to another."""

    source: str
    table: Annotated[str, Meta(description="The same table if a job updates its row.")]
    rows: int
    done: Annotated[int, Meta(description="Those that have got their effect.")]
    lost: Annotated[
        dict[State, int], Meta(description="By the state that added them, without the jobs that a broker accounts for.")
    ]
    has_changed: Annotated[bool, Meta(description="Whether the new version has other effects.")] = False
    is_idle: Annotated[bool, Meta(description="Whether the new workers write nothing at all.")] = False
    servers: Annotated[tuple[str, ...], Meta(description="The stopped ones, if they write after their responses.")] = ()

    @property
    def what(self) -> str:
        return "an update" if self.table == self.source else f"a row in {self.table}"

    @property
    def total_lost(self) -> int:
        return sum(self.lost.values())

    @property
    def lacks_last_effects(self) -> bool:
        """Whether the last jobs lack their effects too. Those have met neither a stop nor a mix of versions."""
        return State.AFTER_LOAD in self.lost

    def describe_loss(self, rows: int) -> str:
        return f"{rows} of {counted(self.rows, 'row')} of {self.source} never got {self.what}"

    def __str__(self) -> str:
        if self.lost:
            return self.describe_loss(self.rows - self.done)
        return f"{self.done} of {counted(self.rows, 'row')} of {self.source} got {self.what}"


class StopCause(enum.StrEnum):
    """Why a worker's stop loses a job."""

    SIGNAL_NOT_RECEIVED = "job-signal-not-received"
    SIGNAL_IGNORED = "job-signal-ignored"
    GRACE_TOO_SHORT = "job-grace-too-short"
    NO_EXIT = "job-no-exit"
    OWN_TIMEOUT = "job-own-timeout"
    EXITS_AT_ONCE = "job-exits-at-once"
    NOT_REDELIVERED = "job-not-redelivered"
    UNEXPLAINED = "jobs-lost"


class WorkerStop(_JobPart, frozen=True, kw_only=True):
    """The stop of a private copy of a new worker, just after it had taken a job."""

    service: str
    signal: str
    grace_seconds: float
    exit_seconds: Annotated[float, Meta(description="From the signal until the exit, or until SIGKILL.")]
    program: Annotated[str, Meta(description="The name of PID 1.")]
    handles_signal: Annotated[bool, Meta(description="If not, the kernel discards it, and SIGKILL follows early.")]
    was_killed: bool
    held: Annotated[int, Meta(description="The connections to databases whose queries were suspended.")] = 0
    held_seconds: Annotated[float, Meta(description="For how long after the signal.")] = 0.0
    has_cut_hold: Annotated[bool, Meta(description="Whether the task ended while those queries were waiting.")] = False
    longest_job_seconds: Annotated[float, Meta(description="Of the jobs that this service has finished.")] = 0.0
    later_jobs: Annotated[int, Meta(description="The jobs that it took long after the signal, until SIGKILL.")] = 0
    other_signal: Annotated[str, Meta(description="The signal that a further copy got, after a lost job.")] = ""
    other_exit_seconds: Annotated[float | None, Meta(description="Absent unless that copy stopped correctly.")] = None
    logged: Annotated[str, Meta(description="The error that it logged at a stop that lost a job, masked.")] = ""
    sets_timeout: Annotated[bool, Meta(description="Whether its command has an option for a shutdown timeout.")] = False
    met_backlog: Annotated[bool, Meta(description="Whether only the effects of a backlog show its jobs.")] = False
    outcome: Annotated[
        Literal["finished", "returned", "lost", "waited", "unknown", "no job"],
        Meta(
            description="The worst of its jobs. `waited`: the task outlasted a suspended job, whose end does not "
            "show. `no job`: all had ended before the signal."
        ),
    ]

    @property
    def cause(self) -> StopCause:
        """Why this stop would lose a job."""
        if not self.handles_signal:
            return StopCause.SIGNAL_NOT_RECEIVED
        if self.later_jobs:
            return StopCause.SIGNAL_IGNORED
        if self.was_killed:
            has_long_job = self.outcome == "lost" or self.longest_job_seconds > self.grace_seconds
            return StopCause.GRACE_TOO_SHORT if has_long_job else StopCause.NO_EXIT
        if self.met_backlog:
            return StopCause.NOT_REDELIVERED
        has_waited = self.exit_seconds >= (_AT_ONCE_SECONDS if self.sets_timeout else SLOW_EXIT_SECONDS)
        if SHUTDOWN_TIMEOUT.search(self.logged) or (has_waited and not self.logged):
            return StopCause.OWN_TIMEOUT
        return StopCause.EXITS_AT_ONCE if self.exit_seconds < _AT_ONCE_SECONDS else StopCause.UNEXPLAINED

    @property
    def is_correct(self) -> bool:
        return not self.was_killed and self.outcome in ("finished", "returned", "waited")

    def __str__(self) -> str:
        if self.later_jobs:
            jobs = counted(self.later_jobs, "new job")
            return f"{self.signal}, then it took {jobs}, and ran until SIGKILL after {self.exit_seconds:.2f} s"
        if not self.handles_signal:
            return f"PID 1 (`{self.program}`) has no handler for {self.signal}, so only SIGKILL stops the task"
        return f"{self.signal}, then {'SIGKILL' if self.was_killed else 'exit'} after {self.exit_seconds:.2f} s"


class JobsAudit(_JobPart, frozen=True, kw_only=True):
    """The ledger of a release's background jobs."""

    summary: Annotated[str, Meta(description="The verdict's line, which counts a retried job once.")]
    failed: Annotated[
        int,
        Meta(description="The jobs that failed, were retried, hung, or ended in a new place since the release began."),
    ] = 0
    failed_by_queue: dict[str, int] = field(default_factory=dict)
    accepted: Annotated[int, Meta(description="Further ones, which failed only in an accepted downtime.")] = 0
    lost: int = 0
    counts: tuple[JobCounts, ...] = ()
    stops: tuple[WorkerStop, ...] = ()
    effects: Annotated[tuple[EffectCount, ...], Meta(description="For each source, the one with most losses.")] = ()

    def with_effects(self, counts: Sequence[EffectCount]) -> JobsAudit:
        """One job may have several effects, and its request may add a row to several tables."""
        ranked = sorted(counts, key=lambda each: (each.total_lost, not each.has_changed, each.table != each.source))
        effects = tuple({(each.rows, each.servers): each for each in ranked}.values())
        summary = "; ".join([*([self.summary] if self.counts else []), *map(str, effects)])
        lost = self.lost + sum(each.total_lost for each in effects)
        return replace(self, summary=summary, lost=lost, effects=effects)

    def failures_of(self, queue: str, state: State) -> str:
        """Return a text such as "3 of 4 jobs from mail failed on old worker"."""
        own = [counts for counts in self.counts if (counts.queue, counts.state) == (queue, state)]
        failing = [counts for counts in own if counts.failed or counts.retried or counts.overdue]
        failures = sum(counts.failed + counts.retried for counts in own)
        workers = dict.fromkeys(f"{counts.version} {counts.worker or 'a worker'}".strip() for counts in failing)
        if not failures and failing:
            jobs = counted(sum(counts.enqueued for counts in own), "job")
            overdue = sum(counts.overdue for counts in own)
            return f"{overdue} of {jobs} from {queue} did not end on {' and '.join(workers)}"
        unit = "job attempt" if any(counts.retried for counts in own) else "job"
        runs = counted(failures + sum(counts.finished + counts.unknown for counts in own), unit)
        return f"{failures} of {runs} from {queue} failed on {' and '.join(workers)}"
