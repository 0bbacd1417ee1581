"""Finds the queues that only grow, by comparing each state's with the control's. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_swarm.analysis.audits.release.observations import Aspect, Example, Row, Subject, Weight, failure
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import GrowingQueue
from pytest_swarm.checks.release.observers.jobs.brokers.states import QueueName, Queues, abandoned, unconsumed

_NEW_CONSUMERS = (State.NEW, State.OLD_WEB)


class GrowingQueues:
    def __init__(self) -> None:
        self._before: Queues = {}
        self.stalled: dict[QueueName, GrowingQueue] = {}
        self.unconsumed: dict[QueueName, GrowingQueue] = {}

    def lacking(self, queues: Queues) -> list[QueueName]:
        """Return the queues whose consumer is missing, and may still come."""
        return [name for name in abandoned(self._before, queues) if name not in self.stalled]

    def rows(self) -> Iterator[Row]:
        for queues, weight in ((self.stalled, Weight.PROOF), (self.unconsumed, Weight.HINT)):
            for queue in queues.values():
                subject = Subject(Aspect.QUEUE, queue.name)
                yield failure(queue.state, subject, "unconsumed", Example("has no consumer"), weight)

    def discard(self, state: State) -> None:
        self.stalled = {name: queue for name, queue in self.stalled.items() if queue.state is not state}
        self.unconsumed = {name: queue for name, queue in self.unconsumed.items() if queue.state is not state}

    def add(self, state: State, queues: Queues) -> None:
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
