"""Follows each job through the commands of Redis's MONITOR, without knowing its library. Pure.

MONITOR shows no replies, so this module applies the commands to a model of the queues, and tracks the blocked clients.
The workers' marks and the real lists correct that model.
"""

from __future__ import annotations

import math
from collections import Counter, deque
from collections.abc import Collection, Sequence

from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import (
    ID,
    MAX_JOBS,
    Fate,
    Job,
    fingerprint,
    message_in,
)
from pytest_swarm.checks.release.observers.jobs.brokers.probe.redis_claims import WHOLE_KEY
from pytest_swarm.checks.release.observers.jobs.brokers.probe.redis_commands import (
    LIST,
    MOVES,
    PUSHES,
    RECORDS,
    SCHEDULE,
    STREAM,
    Command,
    Key,
    number_in,
)
from pytest_swarm.checks.release.observers.jobs.brokers.probe.redis_fates import job_of, link_to_earlier
from pytest_swarm.checks.release.observers.jobs.brokers.probe.redis_model import (
    QueueEntry,
    QueueModel,
    failure_in,
    is_private,
    names_of,
)
from pytest_swarm.checks.release.observers.jobs.brokers.probe.redis_streams import Streams

_TIMER_SECONDS = 0.1  # Redis ends a blocked command up to this late
_WAKE_UPS = ("0", "1")
"""The elements that libraries push beside a job, only to wake a worker."""


class RedisJobs:
    def __init__(self) -> None:
        self._model = QueueModel()
        self._streams = Streams(self._model)
        self._blocked: dict[str, Command] = {}

    @property
    def consumers(self) -> dict[str, float]:
        return self._model.consumers

    @property
    def is_full(self) -> bool:
        return self._model.is_full

    def add(self, command: Command) -> None:
        self._blocked.pop(command.client, None)
        name = command.name
        if name in RECORDS and self._model.is_worker(command.client) and command.records_error:
            self._model.marks.note_error(command.client, command.time)
        if command.popped_kind:
            self._pop(command)
        elif name == "zrangebyscore" and len(self._model.timers) < MAX_JOBS:
            self._model.timers.add(ID.sub("*", command.key[1]))
        elif name == "xadd":
            if self._streams.append(command):
                self._wake(command)
        elif name in PUSHES:
            self._push(command)
        elif name in ("sadd", "hset"):
            self._store(command)
        elif name in ("set", "setex", "psetex", "setnx") and (found := ID.search(command.key[1])):
            self._mark(self._model.named([found[0]]), command, WHOLE_KEY)
        elif name in ("lrem", "zrem", "srem", "hdel"):
            for element in command.arguments[2 if name == "lrem" else 1 :]:
                self._remove(command, element)
        elif name in ("del", "unlink"):
            for key in ((command.database, key) for key in command.arguments):
                for mark in self._model.marks.in_key(key):
                    self._model.unmark(key, mark, command)
        elif name in ("xack", "xackdel", "xnack"):
            for entry_id in command.stream_ids:
                self._streams.release(command, entry_id)

    def jobs(self) -> list[Job]:
        model = self._model
        return [job_of(model, entry) for entry in model.entries.values() if entry.queue in model.kinds]

    def lists(self) -> list[Key]:
        """Return the keys whose real elements `correct` needs."""
        queues = [key for key in self._model.waiting if self._model.kinds.get(key) == LIST]
        groups = self._streams.group_keys()
        targets = [key for key in self._model.marks.targets_of_moves() if key not in groups]
        return list(dict.fromkeys([*queues, *targets]))

    def correct(self, key: Key, elements: Sequence[str], moment: float) -> None:
        """Replace the model of a list. A client may have blocked before the watch, or died while it was blocked."""
        present = Counter(map(fingerprint, elements))
        for mark in reversed(self._model.marks.in_key(key)):
            present[mark.member] -= 1
            if present[mark.member] < 0:
                self._model.marks.remove(key, mark, "", moment)
        if key not in self._model.waiting:
            return
        missing = list(self._model.waiting[key])
        real = self._model.waiting[key] = deque()
        for element in elements:
            member = fingerprint(element)
            if entry := next((entry for entry in missing if entry.member == member), None):
                missing.remove(entry)
            elif (entry := self._model.find(key, element)) and entry.taken and not entry.is_consumer_certain:
                entry.taken = 0.0
                entry.consumer = ""
                self._model.marks.forget(entry.number)
            else:
                entry = QueueEntry(0, key, member)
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
        is_consumed = key in self._model.kinds
        for element in _elements_of(command):
            earlier = self._model.find(key, element) or self._model.find_failed(key, element)
            is_set_aside = earlier and earlier.taken and (not is_consumed or failure_in(key, earlier))
            if is_set_aside or (command.name == "zadd" and not is_consumed):
                self._mark(earlier, command, fingerprint(element))
            elif self._model.has_room(key):
                self._enqueue(command, element, earlier)
        if self._model.waiting.get(key):
            self._wake(command)

    def _enqueue(self, command: Command, element: str, earlier: QueueEntry | None) -> None:
        key = command.key
        waiting = self._model.waiting.setdefault(key, deque())
        message = self._model.message_of(element)
        if self._model.kinds.get(key) == SCHEDULE:
            message = message._replace(is_delayed=number_in(command.arguments[-2:], 0) / 1000 > command.time + 1)
        if command.name == "zadd" and (element in _WAKE_UPS or earlier in waiting):
            return
        number = 0 if element in _WAKE_UPS else next(self._model.numbers)
        entry = QueueEntry(number, key, fingerprint(element), message, number, command.client, command.time)
        waiting.insert(0 if command.name.startswith("l") else len(waiting), entry)
        if number:
            link_to_earlier(self._model, entry, earlier)
            self._model.add(entry, names_of(key, element, message))

    def _wake(self, command: Command) -> None:
        """Serve the clients that are blocked on the key of a push."""
        key = command.key
        for client, pop in list(self._blocked.items()):
            has_expired = command.time > pop.time + pop.block_seconds + _TIMER_SECONDS
            if has_expired or (key in pop.popped_keys and self._serve(pop, key, command.time)):
                del self._blocked[client]

    def _pop(self, command: Command) -> None:
        if command.popped_kind == LIST and (marks := self._model.marks.in_key(command.key)):
            self._model.unmark(command.key, marks[0], command)
            if command.name in MOVES:  # a worker recovers the job of another
                self._model.entries[marks[0].job].end = Fate.RETURNED, command.time, command.arguments[1]
            return
        keys = [key for key in command.popped_keys if not is_private(key)]
        # Without a group, every client reads every entry: those are events.
        if not keys or command.name == "xread" or max(len(self._model.kinds), len(self._model.consumers)) >= MAX_JOBS:
            return
        self._model.kinds |= dict.fromkeys(keys, command.popped_kind)
        self._model.consumers.setdefault(command.client, command.time)
        if command.popped_kind == SCHEDULE:
            return
        is_served = False
        for key in keys:
            if command.popped_kind == STREAM or not is_served:  # one read takes entries from all its streams
                is_served |= self._serve(command, key, command.time)
        if command.block_seconds and not is_served:
            self._blocked[command.client] = command

    def _serve(self, pop: Command, key: Key, moment: float) -> bool:
        """Give a pop its elements, and return whether there were any."""
        if pop.popped_kind == STREAM:
            return self._streams.serve(pop, key, moment)
        waiting = self._model.waiting.get(key, deque())
        count = int(min(pop.pop_count, len(waiting)))
        for _ in range(count):
            entry = waiting.pop() if pop.pops_last else waiting.popleft()
            entry.taken = moment
            entry.consumer = pop.client
            if entry.number and pop.name in MOVES:
                target = key[0], pop.arguments[1]
                self._model.marks.place(entry.number, target, entry.member, pop.client, is_move=True)
                entry.is_consumer_certain = not pop.block_seconds
        return count > 0

    def _store(self, command: Command) -> None:
        elements = command.arguments[1:]
        if command.name == "hset":
            if len(elements) != 2 or not ID.fullmatch(elements[0]):
                return
            if self._model.named([elements[0]]) is None:
                self._model.stored = elements[0], message_in(elements[1])
                return
            elements = elements[:1]
        for element in elements:
            self._mark(self._model.find(command.key, element), command, fingerprint(element))

    def _mark(self, entry: QueueEntry | None, command: Command, member: str) -> None:
        if entry is None or (not entry.taken and command.client == entry.producer):
            return
        is_by_worker = self._model.has_job(entry, command.client, command.key, member)
        if is_by_worker:
            is_scheduled = self._model.kinds.get(entry.queue) == SCHEDULE
            if entry.taken and is_scheduled and job_of(self._model, entry).fate is Fate.RETURNED:
                self._model.marks.forget(entry.number)
                entry.taken = 0.0
                entry.is_consumer_certain = False
            self._model.confirm(entry, command)
        if entry.taken and member != WHOLE_KEY and (fate := failure_in(command.key, entry)):
            entry.end = entry.end or (fate, command.time, command.key[1])
            return
        mark = self._model.marks.place(entry.number, command.key, member, command.client)
        if is_by_worker and member != WHOLE_KEY and not is_private(command.key):
            self._model.marks.note_place(mark, command.client, command.time)

    def _remove(self, command: Command, element: str) -> None:
        key = command.key
        member = fingerprint(element)
        if mark := next((mark for mark in self._model.marks.in_key(key) if mark.member == member), None):
            self._model.unmark(key, mark, command)
        elif (entry := self._model.find(key, element)) and entry.queue == key:
            self._model.leave_queue(entry)
            entry.taken = entry.taken or command.time
        elif entry and command.name == "lrem":  # the model has missed its move
            mark = self._model.marks.place(entry.number, key, member, command.client, is_move=True)
            self._model.unmark(key, mark, command)


def _elements_of(push: Command) -> Sequence[str]:
    return push.arguments[1:] if PUSHES[push.name] == LIST else push.arguments[-1:]
