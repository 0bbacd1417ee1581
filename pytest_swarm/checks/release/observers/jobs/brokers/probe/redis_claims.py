"""Learns from all jobs which keys hold a job only while it runs. Pure.

A worker *marks* a job when it puts the job, or its id, into another key. A kind of mark that workers usually remove
again is a *claim*, such as `rq:wip:default`. Other marks are where jobs end, such as `rq:finished:default`.
"""

from __future__ import annotations

import dataclasses
import math
from collections import Counter, defaultdict
from collections.abc import Sequence

from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import ID
from pytest_swarm.checks.release.observers.jobs.brokers.probe.redis_commands import Key

WHOLE_KEY = ""
"""The member of a mark that is a key of its own."""
_STEP_SECONDS = 0.01
"""The longest time between two commands of one script or transaction."""


@dataclasses.dataclass(eq=False)
class Mark:
    job: int
    kind: str
    member: str
    host: str
    is_move: bool
    """Whether the pop command itself created the mark."""
    is_late: bool
    """Whether the job had already lost another mark, so that this one is probably its result."""
    removed: float = 0.0
    is_place: bool = False
    """Whether the job's worker has put it into a collection that other jobs may share."""
    has_error: bool = False
    """Whether the worker has recorded an error in the same step."""


def host_of(client: str) -> str:
    return client.rpartition(":")[0]


class Marks:
    def __init__(self) -> None:
        self._of_job: dict[int, list[Mark]] = defaultdict(list)
        self._in_key: dict[Key, list[Mark]] = {}
        self._placed = Counter[str]()
        self._removed = Counter[str]()
        self._markers: set[str] = set()
        self._latest_place: dict[str, tuple[float, Mark]] = {}
        self._latest_error: dict[str, float] = {}
        self.producers: set[str] = set()
        """The clients that have enqueued a job."""

    def place(self, job: int, key: Key, member: str, client: str, *, is_move: bool = False) -> Mark:
        own = self._of_job[job]
        kind = ID.sub("*", key[1])
        for mark in own:
            if (mark.kind, mark.member, mark.removed) == (kind, member, 0.0):  # a heartbeat
                return mark
        mark = Mark(job, kind, member, host_of(client), is_move, any(other.removed for other in own))
        own.append(mark)
        self._markers.add(client)
        self._in_key.setdefault(key, []).append(mark)
        self._placed[kind] += 1
        return mark

    def note_place(self, mark: Mark, client: str, moment: float) -> None:
        """Record that the job may end at this mark."""
        mark.is_place = True
        mark.has_error |= moment - self._latest_error.get(client, -math.inf) < _STEP_SECONDS
        self._latest_place[client] = moment, mark

    def note_error(self, client: str, moment: float) -> None:
        """Record a worker's error, which may come before or after it sets the job aside."""
        self._latest_error[client] = moment
        placed, mark = self._latest_place.get(client, (0.0, None))
        if mark and moment - placed < _STEP_SECONDS:
            mark.has_error = True

    def remove(self, key: Key, mark: Mark, client: str, moment: float) -> None:
        mark.removed = moment
        self._in_key[key].remove(mark)
        if not self._in_key[key]:
            del self._in_key[key]
        # What another service removes is a result that it has read. Behind Docker's balancer, all have one host.
        is_worker = mark.is_move or client in self._markers or client not in self.producers
        if is_worker and host_of(client) == mark.host:
            self._removed[mark.kind] += 1

    def forget(self, job: int) -> None:
        """Undo the marks of a job that was wrongly thought to be taken."""
        for mark in self._of_job.pop(job, ()):
            self._placed[mark.kind] -= 1
            for key in [key for key, marks in self._in_key.items() if mark in marks]:
                self.remove(key, mark, "", 0.0)

    def in_key(self, key: Key) -> Sequence[Mark]:
        """Return the marks that the key still has, oldest first."""
        return tuple(self._in_key.get(key, ()))

    def targets_of_moves(self) -> list[Key]:
        return [key for key, marks in self._in_key.items() if marks[-1].is_move]

    def claims(self, job: int) -> list[Mark]:
        return list(filter(self._is_claim, self._of_job.get(job, ())))

    def places(self, job: int) -> list[Mark]:
        """Return the marks at which the job's worker has left it, oldest first. It may have moved on since."""
        return [mark for mark in self._of_job.get(job, ()) if mark.is_place and not self._is_claim(mark)]

    def is_temporary(self, kind: str) -> bool:
        """Whether workers have taken a job out of such a key again."""
        return self._removed[kind] > 0

    def _is_claim(self, mark: Mark) -> bool:
        needed = 1 if mark.is_move else self._placed[mark.kind] / 2
        return not mark.is_late and self._removed[mark.kind] >= needed
