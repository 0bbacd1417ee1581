"""Follows each job through the commands of Redis's MONITOR, without knowing its library. Pure.

MONITOR shows no replies, so this module keeps a model of each queue and of its blocked clients. The workers' marks and
the real lists correct that model.
"""

from __future__ import annotations

import dataclasses
import itertools
import math
import re
from collections import Counter, deque
from collections.abc import Collection, Sequence

from pytest_swarm.checks.jobs.brokers.probe.job import ID, MAX_JOBS, Fate, Job, JobMessage, fingerprint, message_in
from pytest_swarm.checks.jobs.brokers.probe.redis_claims import WHOLE_KEY, Mark, Marks, host_of
from pytest_swarm.checks.jobs.brokers.probe.redis_commands import (
    LIST,
    MOVES,
    PUSHES,
    SCHEDULE,
    STREAM,
    Command,
    Key,
    number_in,
    queue_name,
)

_MAX_UNCONSUMED = 200
"""The limit on lists that nothing has popped yet, and on the elements of each. Most such lists are feeds."""
_TIMER_SECONDS = 0.1  # Redis ends a blocked command up to this late
_STREAM_ID_SECONDS = 0.05
_WAKE_UPS = ("0", "1")
"""The elements that libraries push beside a job, only to wake a worker."""
_FAILURE = re.compile(r"fail|dead|error|retry|dlq", re.IGNORECASE)


@dataclasses.dataclass(eq=False)
class _Entry:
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


class RedisJobs:
    def __init__(self) -> None:
        self._entries: dict[int, _Entry] = {}
        self._numbers = itertools.count(1)
        self._by_name: dict[object, _Entry] = {}
        self._waiting: dict[Key, deque[_Entry]] = {}
        self._kinds: dict[Key, str] = {}
        """The kind of each queue that a client has tried to pop."""
        self._blocked: dict[str, Command] = {}
        self._marks = Marks()
        self._stored = ("", JobMessage())
        """The id and the message that were last put into a hash, as before a push of that id."""
        self.consumers: dict[str, float] = {}
        """When each client first tried to take a job."""
        self.is_full = False

    def add(self, command: Command) -> None:
        self._blocked.pop(command.client, None)
        name = command.name
        if command.popped_kind:
            self._pop(command)
        elif name in PUSHES:
            self._push(command)
        elif name in ("sadd", "hset"):
            self._store(command)
        elif name in ("set", "setex", "psetex", "setnx") and (found := ID.search(command.key[1])):
            self._mark(self._by_name.get(found[0]), command, WHOLE_KEY)
        elif name in ("lrem", "zrem", "srem", "hdel"):
            for element in command.arguments[2 if name == "lrem" else 1 :]:
                self._remove(command, element)
        elif name in ("del", "unlink"):
            for key in ((command.database, key) for key in command.arguments):
                for mark in self._marks.in_key(key):
                    self._unmark(key, mark, command)
        elif name == "xack":
            for entry_id in command.arguments[2:]:
                self._acknowledge(command, number_in([entry_id], 0) / 1000)

    def jobs(self) -> list[Job]:
        return [self._job(entry) for entry in self._entries.values() if entry.queue in self._kinds]

    def lists(self) -> list[Key]:
        """Return the keys whose real elements `correct` needs."""
        queues = [key for key in self._waiting if self._kinds.get(key) == LIST]
        return list(dict.fromkeys([*queues, *self._marks.targets_of_moves()]))

    def correct(self, key: Key, elements: Sequence[str], moment: float) -> None:
        """Replace the model of a list. A client may have blocked before the watch, or died while it was blocked."""
        present = Counter(map(fingerprint, elements))
        for mark in reversed(self._marks.in_key(key)):
            present[mark.member] -= 1
            if present[mark.member] < 0:
                self._marks.remove(key, mark, "", moment)
        if key not in self._waiting:
            return
        missing = list(self._waiting[key])
        real = self._waiting[key] = deque()
        for element in elements:
            member = fingerprint(element)
            if entry := next((entry for entry in missing if entry.member == member), None):
                missing.remove(entry)
            elif (entry := self._find(key, element)) and entry.taken and not entry.is_consumer_certain:
                entry.taken = 0.0
                entry.consumer = ""
                self._marks.forget(entry.number)
            else:
                entry = _Entry(0, key, member)
            real.append(entry)
        for entry in missing:
            entry.taken = moment

    def keep_blocked(self, clients: Collection[str]) -> None:
        """Forget the blocked pops of all other clients."""
        self._blocked = {client: pop for client, pop in self._blocked.items() if client in clients}

    def expects_timeout(self, client: str) -> bool:
        """Whether the client is blocked in a pop that may end without an element."""
        return client in self._blocked and self._blocked[client].block_seconds < math.inf

    def _push(self, command: Command) -> None:
        key = command.key
        is_consumed = key in self._kinds
        if command.name == "xadd" and not is_consumed:  # a log of events
            return
        for element in _elements_of(command):
            earlier = self._find(key, element)
            is_set_aside = earlier and earlier.taken and (not is_consumed or _failure_in(key, earlier))
            if is_set_aside or (command.name == "zadd" and not is_consumed):
                self._mark(earlier, command, fingerprint(element))
            elif self._has_room(key):
                self._enqueue(command, element, earlier)
        for client, pop in list(self._blocked.items()) if self._waiting.get(key) else ():
            has_expired = command.time > pop.time + pop.block_seconds + _TIMER_SECONDS
            if has_expired or (key in pop.popped_keys and self._serve(pop, key, command.time)):
                del self._blocked[client]

    def _has_room(self, key: Key) -> bool:
        if key in self._kinds:
            self.is_full |= len(self._entries) >= MAX_JOBS
            return not self.is_full
        has_room = max(len(self._waiting), len(self._waiting.get(key, ()))) < _MAX_UNCONSUMED
        return has_room and len(self._entries) < MAX_JOBS // 10 and not _is_private(key)

    def _enqueue(self, command: Command, element: str, earlier: _Entry | None) -> None:
        key = command.key
        waiting = self._waiting.setdefault(key, deque())
        message = self._message_of(element)
        if self._kinds.get(key) == SCHEDULE:
            message = message._replace(is_delayed=number_in(command.arguments[-2:], 0) / 1000 > command.time + 1)
        if command.name == "zadd" and (element in _WAKE_UPS or earlier in waiting):
            return
        number = 0 if element in _WAKE_UPS else next(self._numbers)
        entry = _Entry(number, key, fingerprint(element), message, number, command.client, command.time)
        waiting.insert(0 if command.name.startswith("l") else len(waiting), entry)
        if not number:
            return
        if earlier and (fate := self._fate_by_successor(earlier, entry)):
            entry.origin = earlier.origin
            earlier.end = earlier.end or (fate, command.time, key[1])
        self._entries[number] = entry
        self._marks.producers.add(command.client)
        self._by_name |= dict.fromkeys(_names(key, element, message), entry)

    def _fate_by_successor(self, earlier: _Entry, later: _Entry) -> Fate | None:
        """Return the fate of a job that was enqueued again; None if `later` only shares its id or content."""
        if not earlier.taken:
            return None
        if earlier.end or later.message.attempt > earlier.message.attempt:
            return Fate.RETRIED
        is_by_worker = any(host_of(client) == host_of(later.producer) for client in self.consumers)
        is_same_job = bool(earlier.message.ids or self._marks.claims(earlier.number))
        is_put_back = earlier.queue == later.queue or earlier.message.is_delayed
        return Fate.RETURNED if is_by_worker and is_same_job and is_put_back else None

    def _pop(self, command: Command) -> None:
        if command.popped_kind == LIST and (marks := self._marks.in_key(command.key)):
            self._unmark(command.key, marks[0], command)
            if command.name in MOVES:  # a worker recovers the job of another
                self._entries[marks[0].job].end = Fate.RETURNED, command.time, command.arguments[1]
            return
        keys = [key for key in command.popped_keys if not _is_private(key)]
        # Without a group, every client reads every entry: those are events.
        if not keys or command.name == "xread" or max(len(self._kinds), len(self.consumers)) >= MAX_JOBS:
            return
        self._kinds |= dict.fromkeys(keys, command.popped_kind)
        self.consumers.setdefault(command.client, command.time)
        if command.popped_kind == SCHEDULE:
            return
        for key in keys:
            if self._serve(command, key, command.time):
                return
        if command.block_seconds:
            self._blocked[command.client] = command

    def _serve(self, pop: Command, key: Key, moment: float) -> bool:
        """Give a pop its elements, and return whether there were any."""
        waiting = self._waiting.get(key, deque())
        count = int(min(pop.pop_count, len(waiting)))
        for _ in range(count):
            entry = waiting.pop() if pop.pops_last else waiting.popleft()
            entry.taken = moment
            entry.consumer = pop.client
            if entry.number and pop.name in MOVES:
                self._marks.place(entry.number, (key[0], pop.arguments[1]), entry.member, pop.client, is_move=True)
                entry.is_consumer_certain = not pop.block_seconds
            elif entry.number and pop.popped_kind == STREAM:
                self._marks.place(entry.number, key, entry.member, pop.client)
        return count > 0

    def _store(self, command: Command) -> None:
        elements = command.arguments[1:]
        if command.name == "hset":
            if len(elements) != 2 or not ID.fullmatch(elements[0]):
                return
            if elements[0] not in self._by_name:
                self._stored = elements[0], message_in(elements[1])
                return
            elements = elements[:1]
        for element in elements:
            self._mark(self._find(command.key, element), command, fingerprint(element))

    def _mark(self, entry: _Entry | None, command: Command, member: str) -> None:
        if entry is None or (not entry.taken and command.client == entry.producer):
            return
        if entry.taken and self._kinds.get(entry.queue) == SCHEDULE and self._job(entry).fate is Fate.RETURNED:
            self._marks.forget(entry.number)
            entry.taken = 0.0
            entry.is_consumer_certain = False
        self._confirm(entry, command)
        if member != WHOLE_KEY and (fate := _failure_in(command.key, entry)):
            entry.end = entry.end or (fate, command.time, command.key[1])
        else:
            self._marks.place(entry.number, command.key, member, command.client)

    def _confirm(self, entry: _Entry, command: Command) -> None:
        """Record that this client has the job. A job in a schedule stays there until it ends."""
        if not entry.taken and self._kinds.get(entry.queue) != SCHEDULE:
            self._leave_queue(entry)
        entry.taken = entry.taken or command.time
        if not entry.is_consumer_certain:
            entry.consumer = command.client
            entry.is_consumer_certain = True

    def _leave_queue(self, entry: _Entry) -> None:
        if entry in self._waiting[entry.queue]:
            self._waiting[entry.queue].remove(entry)

    def _remove(self, command: Command, element: str) -> None:
        key = command.key
        member = fingerprint(element)
        if mark := next((mark for mark in self._marks.in_key(key) if mark.member == member), None):
            self._unmark(key, mark, command)
        elif (entry := self._find(key, element)) and entry.queue == key:
            self._leave_queue(entry)
            entry.taken = entry.taken or command.time
        elif entry and command.name == "lrem":  # the model has missed its move
            self._unmark(key, self._marks.place(entry.number, key, member, command.client, is_move=True), command)

    def _unmark(self, key: Key, mark: Mark, command: Command) -> None:
        self._confirm(self._entries[mark.job], command)
        self._marks.remove(key, mark, command.client, command.time)

    def _acknowledge(self, command: Command, added: float) -> None:
        """End the job of the stream entry that was `added` at this time, which is the entry's id."""
        key = command.key
        taken = [self._entries[mark.job] for mark in self._marks.in_key(key)]
        entry = min((*taken, *self._waiting.get(key, ())), key=lambda entry: abs(entry.enqueued - added), default=None)
        if entry and entry.number and abs(entry.enqueued - added) < _STREAM_ID_SECONDS:
            self._unmark(key, self._marks.place(entry.number, key, entry.member, command.client), command)

    def _message_of(self, element: str) -> JobMessage:
        stored_id, stored = self._stored
        return stored._replace(ids=(*stored.ids, element)) if element == stored_id else message_in(element)

    def _find(self, key: Key, element: str) -> _Entry | None:
        """Return the latest delivery of the job that an element stands for."""
        names = _names(key, element, self._message_of(element))
        return next((self._by_name[name] for name in reversed(names) if name in self._by_name), None)

    def _job(self, entry: _Entry) -> Job:
        fate, ended, place = entry.end or self._state_of(entry)
        return Job(
            number=entry.number,
            origin=entry.origin,
            queue=queue_name(*entry.queue),
            fate=fate,
            enqueued=entry.enqueued,
            taken=entry.taken,
            ended=ended,
            producer=entry.producer,
            consumer=entry.consumer,
            fingerprint=fingerprint(entry.message.ids[0]) if entry.message.ids else "",
            place=queue_name(0, ID.sub("*", place)),
            is_delayed=entry.message.is_delayed,
        )

    def _state_of(self, entry: _Entry) -> tuple[Fate, float, str]:
        claims = self._marks.claims(entry.number)
        if not claims:
            return Fate.UNKNOWN if entry.taken else Fate.WAITING, 0.0, ""
        if kept := [mark.kind for mark in claims if not mark.removed]:
            return Fate.RUNNING, 0.0, min(kept, key=len)
        ended = max(mark.removed for mark in claims)
        if self._kinds.get(entry.queue) == SCHEDULE and entry in self._waiting[entry.queue]:
            return Fate.RETURNED, ended, ""
        if entry.message.may_ack_early:
            return Fate.UNKNOWN, ended, ""
        return Fate.FINISHED, ended, self._marks.ending(entry.number)


def _elements_of(push: Command) -> Sequence[str]:
    return push.arguments[1:] if PUSHES[push.name] == LIST else push.arguments[-1:]


def _names(key: Key, element: str, message: JobMessage) -> Sequence[object]:
    """Return the names by which other commands may refer to an element's job."""
    database, name = key
    # Without a unique id, an element names a job only in the keys beside its queue, as `7` does in `bull:mail:*`.
    return message.ids or [(database, name.rpartition(":")[0] or name, fingerprint(element))]


def _is_private(key: Key) -> bool:
    """Whether the key carries the replies for one client."""
    return ID.search(key[1]) is not None


def _failure_in(key: Key, entry: _Entry) -> Fate | None:
    """Return the failure that this key's name implies, ignoring words that are also in the name of the job's queue."""
    words = Counter(_FAILURE.findall(key[1].lower())) - Counter(_FAILURE.findall(entry.queue[1].lower()))
    if not words:
        return None
    return Fate.RETRIED if "retry" in words else Fate.FAILED
