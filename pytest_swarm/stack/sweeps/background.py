"""Waits for the jobs that a sweep has queued, and finds the queues that only grow."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterator, Sequence

from pytest_swarm.analysis.audits.release.observations import (
    Aspect,
    Example,
    Row,
    Subject,
    Weight,
    failure,
    gap,
)
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import GrowingQueue
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until
from pytest_swarm.stack.client.versions import JOB_SECONDS, LOG_DELAY_SECONDS
from pytest_swarm.stack.queues.states import QueueName, Queues, abandoned, is_drained, unconsumed
from pytest_swarm.stack.queues.watch import Brokers, QueueWatch
from pytest_swarm.stack.sweeps.workers import WorkerContainer, is_any_busy

_BACKLOG_SECONDS = 10.0
_CONSUMER_SECONDS = 30.0
"""How long a queue may lack its consumer, unless a worker is still busy with its start."""
_START_SECONDS = 120.0
_POLL_SECONDS = 0.25
_NEW_CONSUMERS = (State.NEW, State.OLD_WEB)


class BackgroundWork:
    """`workers` returns the running containers that may take jobs."""

    def __init__(self, brokers: Brokers, workers: Callable[[], Sequence[WorkerContainer]]) -> None:
        self._brokers = brokers
        self._workers = workers
        self._before: Queues = {}
        self._watch: QueueWatch | None = None
        self.stalled: dict[QueueName, GrowingQueue] = {}
        self.unconsumed: dict[QueueName, GrowingQueue] = {}
        self._backlogs: list[tuple[str, State]] = []
        self._state = State.OLD

    @property
    def limits(self) -> list[str]:
        return [f"the queues of {name} were not read: {why}" for name, why in self._brokers.problems.items()]

    def rows(self) -> Iterator[Row]:
        for queues, weight in ((self.stalled, Weight.PROOF), (self.unconsumed, Weight.HINT)):
            for queue in queues.values():
                subject = Subject(Aspect.QUEUE, queue.name)
                yield failure(queue.state, subject, "unconsumed", Example("has no consumer"), weight)
        for name, state in self._backlogs:
            reason = f"the queue {name} had a backlog, so jobs of the sweeps may not have run"
            yield gap(state, Subject(Aspect.QUEUE, name), reason)

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        """Wrap the sweeps of one state."""
        with self._brokers.watching() as self._watch:
            yield

    def settle(self, state: State) -> None:
        """Return when the jobs of the latest sweep have probably run and logged their errors."""
        self._state = state
        ended = time.monotonic()
        queues = self._wait_for_jobs(ended)
        # Only the final sample may show that a queue grows, and its consumer gets its time too.
        if self._lacking(queues) and time.monotonic() - ended < _CONSUMER_SECONDS:
            queues = self._wait_for_jobs(ended)
        self._judge(state, queues)

    def _wait_for_jobs(self, since: float) -> Queues:
        with contextlib.suppress(DeadlineExceeded):
            wait_until(lambda: self._taken(since), what="the workers", timeout=_START_SECONDS, interval=_POLL_SECONDS)
        # No observation shows a job that waits for a mail server.
        time.sleep(JOB_SECONDS if self._workers() else LOG_DELAY_SECONDS)
        return self._queues(is_final=True)

    def _queues(self, *, is_final: bool = False) -> Queues:
        assert self._watch is not None
        return self._watch.queues(is_final=is_final)

    def _lacking(self, queues: Queues) -> list[QueueName]:
        return [name for name in abandoned(self._before, queues) if name not in self.stalled]

    def _taken(self, since: float) -> Done[None] | NotYet:
        waited = time.monotonic() - since
        queues = self._queues()
        lacking = self._lacking(queues)
        if lacking and (waited < _CONSUMER_SECONDS or is_any_busy(self._workers())):
            return NotYet(f"nothing consumes the queue {lacking[0].name}")
        if not is_drained(queues) and waited < _BACKLOG_SECONDS:
            return NotYet("jobs are waiting")
        for key, queue in queues.items():
            if queue.is_consumed and queue.waiting:
                self._backlogs.append((key.name, self._state))
        return Done(None)

    def _judge(self, state: State, queues: Queues) -> None:
        def growing(name: QueueName) -> GrowingQueue:
            return GrowingQueue(service=name.service, name=name.name, waiting=queues[name].waiting, state=state)

        if state is State.OLD:
            self._before = queues
        if state in _NEW_CONSUMERS:
            for name in abandoned(self._before, queues):
                self.stalled.setdefault(name, growing(name))
        if state is State.NEW:
            self.unconsumed = {name: growing(name) for name in unconsumed(self._before, queues)}
        else:  # a new worker may have been slow to start
            self.unconsumed = {
                name: queue
                for name, queue in self.unconsumed.items()
                if not (name in queues and queues[name].is_consumed)
            }
