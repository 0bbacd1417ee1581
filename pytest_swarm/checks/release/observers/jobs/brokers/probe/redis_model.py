"""The model of a Redis server's queues: their entries, and which client has each. Pure."""

from __future__ import annotations

import dataclasses
import itertools
import re
from collections import Counter, deque
from collections.abc import Sequence

from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import (
    ID,
    MAX_JOBS,
    Fate,
    JobMessage,
    fingerprint,
    message_in,
    wrapped_in,
)
from pytest_swarm.checks.release.observers.jobs.brokers.probe.redis_claims import WHOLE_KEY, Mark, Marks, host_of
from pytest_swarm.checks.release.observers.jobs.brokers.probe.redis_commands import SCHEDULE, Command, Key

FAILURE = re.compile(r"fail|dead(?!line)|error|retry|dlq", re.IGNORECASE)
_MAX_UNCONSUMED = 200
"""The limit on lists that nothing has popped yet, and on the elements of each. Most such lists are feeds."""


@dataclasses.dataclass(eq=False)
class QueueEntry:
    """An element of a queue. Its number is 0 if it is not a job, or is older than the watch."""

    number: int
    queue: Key
    member: str
    message: JobMessage = dataclasses.field(default_factory=JobMessage)
    origin: int = 0
    producer: str = ""
    enqueued: float = 0.0
    taken: float = 0.0
    consumer: str = ""
    is_consumer_certain: bool = False
    end: tuple[Fate, float, str] | None = None
    """The job's fate, the time and the key, if the job was requeued or set aside."""
    stream_id: str = "*"


class QueueModel:
    """The state that lists, sorted sets and streams share."""

    def __init__(self) -> None:
        self.entries: dict[int, QueueEntry] = {}
        self.numbers = itertools.count(1)
        self.waiting: dict[Key, deque[QueueEntry]] = {}
        self.kinds: dict[Key, str] = {}
        """The kind of each queue that a client has tried to pop."""
        self.timers: set[str] = set()
        """The sorted sets that are polled for what is due."""
        self.marks = Marks()
        self.stored = ("", JobMessage())
        """The id and the message that were last put into a hash, as before a push of that id."""
        self.consumers: dict[str, float] = {}
        """When each client first tried to take a job."""
        self.is_full = False
        self._by_name: dict[object, QueueEntry] = {}
        self._by_content: dict[str, QueueEntry] = {}
        self._finishers: set[str] = set()
        """The clients that have released a job. A worker may pop over one connection, and work over others."""

    def add(self, entry: QueueEntry, names: Sequence[object]) -> None:
        self.entries[entry.number] = entry
        self.marks.producers.add(entry.producer)
        self._by_name |= dict.fromkeys(names, entry)
        self._by_content[entry.member] = entry

    def has_room(self, key: Key) -> bool:
        if key in self.kinds:
            self.is_full |= len(self.entries) >= MAX_JOBS
            return not self.is_full
        has_room = max(len(self.waiting), len(self.waiting.get(key, ()))) < _MAX_UNCONSUMED
        return has_room and len(self.entries) < MAX_JOBS // 200 and not is_private(key)

    def message_of(self, element: str) -> JobMessage:
        stored_id, stored = self.stored
        return stored._replace(ids=(*stored.ids, element)) if element == stored_id else message_in(element)

    def find(self, key: Key, element: str) -> QueueEntry | None:
        """Return the latest delivery of the job that an element stands for."""
        return self.named(names_of(key, element, self.message_of(element)))

    def named(self, names: Sequence[object]) -> QueueEntry | None:
        return next((self._by_name[name] for name in reversed(names) if name in self._by_name), None)

    def find_failed(self, key: Key, element: str) -> QueueEntry | None:
        """Return the job whose message is, or is inside, an element of a key for failures."""
        for part in (element, *wrapped_in(element)) if FAILURE.search(key[1]) else ():
            entry = self._by_content.get(fingerprint(part))
            if entry and entry.taken and part.startswith("{") and failure_in(key, entry):
                return entry
        return None

    def is_worker(self, client: str) -> bool:
        return client in self.consumers or client in self._finishers

    def is_temporary(self, place: str) -> bool:
        """Whether jobs are fetched from this place again."""
        return place in self.timers or self.marks.is_temporary(place)

    def has_job(self, entry: QueueEntry, client: str, key: Key, member: str) -> bool:
        """Whether a client that marks a job is its worker. A producer may note the id too, over any connection."""
        if self.is_worker(client):
            return True
        # Behind Docker's balancer, a worker has the producer's host too, and shows only by what it does.
        is_other_host = host_of(client) != host_of(entry.producer)
        if self.kinds.get(entry.queue) == SCHEDULE:  # no pop shows its worker
            return is_other_host or self.marks.is_temporary(ID.sub("*", key[1]))
        return is_other_host and member != WHOLE_KEY

    def confirm(self, entry: QueueEntry, command: Command) -> None:
        """Record that this client has the job. A job in a schedule stays there until it ends."""
        if not entry.taken and self.kinds.get(entry.queue) != SCHEDULE:
            self.leave_queue(entry)
        entry.taken = entry.taken or command.time
        if not entry.is_consumer_certain:
            entry.consumer = command.client
            entry.is_consumer_certain = True

    def leave_queue(self, entry: QueueEntry) -> None:
        if entry in self.waiting.get(entry.queue, ()):
            self.waiting[entry.queue].remove(entry)

    def unmark(self, key: Key, mark: Mark, command: Command) -> None:
        entry = self.entries[mark.job]
        # A producer may withdraw its own note, or delete a result that it has read.
        if mark.is_move or (entry.taken and mark.member != WHOLE_KEY and command.client not in self.marks.producers):
            self._finishers.add(command.client)
        if self.has_job(entry, command.client, key, mark.member):
            self.confirm(entry, command)
        self.marks.remove(key, mark, command.client, command.time)


def names_of(key: Key, element: str, message: JobMessage) -> Sequence[object]:
    """Return the names by which other commands may refer to an element's job."""
    database, name = key
    # Without a unique id, an element names a job only in the keys beside its queue, as `7` does in `bull:mail:*`.
    return message.ids or [(database, name.rpartition(":")[0] or name, fingerprint(element))]


def is_private(key: Key) -> bool:
    """Whether the key carries the replies for one client."""
    return ID.search(key[1]) is not None


def failure_in(key: Key, entry: QueueEntry) -> Fate | None:
    """Return the failure that this key's name implies, ignoring words that are also in the name of the job's queue."""
    words = Counter(FAILURE.findall(key[1].lower())) - Counter(FAILURE.findall(entry.queue[1].lower()))
    if not words:
        return None
    return Fate.RETRIED if "retry" in words else Fate.FAILED
