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

from pytest_swarm.checks.jobs.brokers.probe.job import (
    ID,
    MAX_JOBS,
    Fate,
    Job,
    JobMessage,
    fingerprint,
    implies_success,
    message_in,
    message_in_fields,
    wrapped_in,
)
from pytest_swarm.checks.jobs.brokers.probe.redis_claims import WHOLE_KEY, Mark, Marks, host_of
from pytest_swarm.checks.jobs.brokers.probe.redis_commands import (
    LIST,
    MOVES,
    PUSHES,
    RECORDS,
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
_FAILURE = re.compile(r"fail|dead(?!line)|error|retry|dlq", re.IGNORECASE)
_SHELF = re.compile(r"delay|defer|postpon|schedul|archiv|park", re.IGNORECASE)
"""Matches the keys that may hold unfinished jobs, even if the control uses them too."""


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
    stream_id: str = "*"


class RedisJobs:
    def __init__(self) -> None:
        self._entries: dict[int, _Entry] = {}
        self._numbers = itertools.count(1)
        self._by_name: dict[object, _Entry] = {}
        self._waiting: dict[Key, deque[_Entry]] = {}
        self._by_content: dict[str, _Entry] = {}
        self._groups: dict[Key, set[Key]] = {}
        """The consumer groups of each stream. Each waits for all entries, under a key of its own."""
        self._timers: set[str] = set()
        """The sorted sets that are polled for what is due."""
        self._finishers: set[str] = set()
        """The clients that have released a job. A worker may pop over one connection, and work over others."""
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
        if name in RECORDS and self._is_worker(command.client) and command.records_error:
            self._marks.note_error(command.client, command.time)
        if command.popped_kind:
            self._pop(command)
        elif name == "zrangebyscore" and len(self._timers) < MAX_JOBS:
            self._timers.add(ID.sub("*", command.key[1]))
        elif name == "xadd":
            self._append(command)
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
                self._acknowledge(command, entry_id)

    def jobs(self) -> list[Job]:
        return [self._job(entry) for entry in self._entries.values() if entry.queue in self._kinds]

    def lists(self) -> list[Key]:
        """Return the keys whose real elements `correct` needs."""
        queues = [key for key in self._waiting if self._kinds.get(key) == LIST]
        groups = set[Key]().union(*self._groups.values())
        targets = [key for key in self._marks.targets_of_moves() if key not in groups]
        return list(dict.fromkeys([*queues, *targets]))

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
        for element in _elements_of(command):
            earlier = self._find(key, element) or self._find_failed(key, element)
            is_set_aside = earlier and earlier.taken and (not is_consumed or _failure_in(key, earlier))
            if is_set_aside or (command.name == "zadd" and not is_consumed):
                self._mark(earlier, command, fingerprint(element))
            elif self._has_room(key):
                self._enqueue(command, element, earlier)
        if self._waiting.get(key):
            self._wake(command)

    def _append(self, command: Command) -> None:
        """Add a stream's entry. All its fields identify it, because any one of them may repeat."""
        key = command.key
        if _FAILURE.search(key[1]):
            self._fail_pending(command)
        if key not in self._kinds or not self._has_room(key):  # without a group, it is a log of events
            return
        stream_id, fields = command.stream_entry
        element = "\0".join(fields)
        message = message_in_fields(fields)
        number = next(self._numbers)
        entry = _Entry(number, key, fingerprint(element), message, number, command.client, command.time)
        entry.stream_id = stream_id
        names = _names(key, element, message)
        self._register(entry, names, self._named(names))
        for group in self._groups.get(key, ()):
            self._waiting[group].append(entry)
        self._wake(command)

    def _fail_pending(self, command: Command) -> None:
        """Fail the client's current entry if this is its stream's dead letter, which may have any fields."""
        streams = [stream for stream in self._groups if command.key[1].startswith(stream[1])]
        groups = [group for stream in streams for group in self._groups[stream]]
        pending = [self._entries[mark.job] for group in groups for mark in self._marks.in_key(group)]
        held = [entry for entry in pending if entry.consumer == command.client and not entry.end]
        entry = max(held, key=lambda entry: entry.taken, default=None)  # the first of the latest read
        if entry and (fate := _failure_in(command.key, entry)):
            entry.end = fate, command.time, command.key[1]

    def _wake(self, command: Command) -> None:
        """Serve the clients that are blocked on the key of a push."""
        key = command.key
        for client, pop in list(self._blocked.items()):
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
        if number:
            self._register(entry, _names(key, element, message), earlier)

    def _register(self, entry: _Entry, names: Sequence[object], earlier: _Entry | None) -> None:
        if earlier and (fate := self._fate_by_successor(earlier, entry)):
            entry.origin = earlier.origin
            earlier.end = earlier.end or (fate, entry.enqueued, entry.queue[1])
        self._entries[entry.number] = entry
        self._marks.producers.add(entry.producer)
        self._by_name |= dict.fromkeys(names, entry)
        self._by_content[entry.member] = entry

    def _fate_by_successor(self, earlier: _Entry, later: _Entry) -> Fate | None:
        """Return the fate of a job that was enqueued again; None if `later` only shares its id or content."""
        if not earlier.taken:
            return None
        message = earlier.message
        if later.message.attempt > message.attempt or (earlier.end and message.has_own_id):
            return Fate.RETRIED
        # A library rewrites a message when it becomes due, or marks it as redelivered.
        is_same = earlier.member == later.member or message.is_delayed or message.may_ack_early
        if is_same and (earlier.end or self._ending(earlier)[0].is_failure):
            return Fate.RETRIED
        if not is_same or not self._is_from_worker(earlier, later):
            return None
        is_put_back = earlier.queue == later.queue or message.is_delayed
        return Fate.RETURNED if is_put_back and (message.ids or self._marks.claims(earlier.number)) else None

    def _is_from_worker(self, earlier: _Entry, later: _Entry) -> bool:
        """Whether a worker has enqueued a message again. Otherwise, a producer has sent an equal one."""
        client = later.producer
        is_first = earlier.origin == earlier.number
        is_on_worker_host = any(host_of(consumer) == host_of(client) for consumer in self.consumers)
        # A scheduler, or a worker that stops, may use a connection that has done nothing else.
        if earlier.message.has_own_id or self._was_postponed(earlier):
            return is_on_worker_host and (client != earlier.producer or self._is_worker(client) or not is_first)
        if client == earlier.producer and is_first:
            return False
        is_stranger = client not in self._marks.producers and host_of(client) != host_of(earlier.producer)
        return self._is_worker(client) or (is_on_worker_host and is_stranger)

    def _was_postponed(self, entry: _Entry) -> bool:
        kinds = [mark.kind for mark in self._marks.places(entry.number)]
        return any(map(self._is_temporary, kinds)) and not any(implies_success(kind, entry.queue[1]) for kind in kinds)

    def _is_worker(self, client: str) -> bool:
        return client in self.consumers or client in self._finishers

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
        is_served = False
        for key in keys:
            if command.popped_kind == STREAM or not is_served:  # one read takes entries from all its streams
                is_served |= self._serve(command, key, command.time)
        if command.block_seconds and not is_served:
            self._blocked[command.client] = command

    def _serve(self, pop: Command, key: Key, moment: float) -> bool:
        """Give a pop its elements, and return whether there were any."""
        if pop.popped_kind == STREAM:
            return self._serve_group(pop, key, moment)
        waiting = self._waiting.get(key, deque())
        count = int(min(pop.pop_count, len(waiting)))
        for _ in range(count):
            entry = waiting.pop() if pop.pops_last else waiting.popleft()
            entry.taken = moment
            entry.consumer = pop.client
            if entry.number and pop.name in MOVES:
                self._marks.place(entry.number, (key[0], pop.arguments[1]), entry.member, pop.client, is_move=True)
                entry.is_consumer_certain = not pop.block_seconds
        return count > 0

    def _serve_group(self, read: Command, stream: Key, moment: float) -> bool:
        group = _group_key(stream, read.arguments[1])
        self._groups.setdefault(stream, set()).add(group)
        waiting = self._waiting.setdefault(group, deque())
        count = int(min(read.pop_count, len(waiting))) if stream in read.group_reads else 0
        for _ in range(count):
            entry = self._deliver(waiting.popleft(), read.client, moment)
            if entry and not read.skips_acknowledgement:
                self._marks.place(entry.number, group, entry.member, read.client, is_move=True)
        return count > 0

    def _deliver(self, entry: _Entry, client: str, moment: float) -> _Entry | None:
        """Return a group's delivery of a stream's entry. For each further group, it is a further job."""
        if entry.taken:
            if not self._has_room(entry.queue):
                return None
            number = next(self._numbers)
            entry = dataclasses.replace(entry, number=number, origin=number, is_consumer_certain=False, end=None)
            self._entries[number] = entry
        entry.taken = moment
        entry.consumer = client
        return entry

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
        is_by_worker = self._has_job(entry, command.client, command.key, member)
        if is_by_worker:
            if entry.taken and self._kinds.get(entry.queue) == SCHEDULE and self._job(entry).fate is Fate.RETURNED:
                self._marks.forget(entry.number)
                entry.taken = 0.0
                entry.is_consumer_certain = False
            self._confirm(entry, command)
        if entry.taken and member != WHOLE_KEY and (fate := _failure_in(command.key, entry)):
            entry.end = entry.end or (fate, command.time, command.key[1])
            return
        mark = self._marks.place(entry.number, command.key, member, command.client)
        if is_by_worker and member != WHOLE_KEY and not _is_private(command.key):
            self._marks.note_place(mark, command.client, command.time)

    def _has_job(self, entry: _Entry, client: str, key: Key, member: str) -> bool:
        """Whether a client that marks a job is its worker. A producer may note the id too, over any connection."""
        if self._is_worker(client):
            return True
        # Behind Docker's balancer, a worker has the producer's host too, and shows only by what it does.
        is_other_host = host_of(client) != host_of(entry.producer)
        if self._kinds.get(entry.queue) == SCHEDULE:  # no pop shows its worker
            return is_other_host or self._marks.is_temporary(ID.sub("*", key[1]))
        return is_other_host and member != WHOLE_KEY

    def _confirm(self, entry: _Entry, command: Command) -> None:
        """Record that this client has the job. A job in a schedule stays there until it ends."""
        if not entry.taken and self._kinds.get(entry.queue) != SCHEDULE:
            self._leave_queue(entry)
        entry.taken = entry.taken or command.time
        if not entry.is_consumer_certain:
            entry.consumer = command.client
            entry.is_consumer_certain = True

    def _leave_queue(self, entry: _Entry) -> None:
        if entry in self._waiting.get(entry.queue, ()):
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
        entry = self._entries[mark.job]
        # A producer may withdraw its own note, or delete a result that it has read.
        if mark.is_move or (entry.taken and mark.member != WHOLE_KEY and command.client not in self._marks.producers):
            self._finishers.add(command.client)
        if self._has_job(entry, command.client, key, mark.member):
            self._confirm(entry, command)
        self._marks.remove(key, mark, command.client, command.time)

    def _acknowledge(self, command: Command, stream_id: str) -> None:
        """End a group's job. MONITOR hides the id that the server gives an entry, but that id is its time."""
        group = _group_key(command.key, command.arguments[1])
        added = number_in([stream_id], 0) / 1000

        def distance(entry: _Entry) -> float:
            return 0.0 if stream_id in (entry.stream_id, f"{entry.stream_id}-0") else abs(entry.enqueued - added)

        waiting = self._waiting.get(group, deque())
        pending = [self._entries[mark.job] for mark in self._marks.in_key(group)]
        entry = min((*pending, *waiting), key=distance, default=None)
        if entry is None or distance(entry) >= _STREAM_ID_SECONDS:
            return
        if entry not in pending:  # the model has missed its read
            waiting.remove(entry)
            entry = self._deliver(entry, command.client, command.time)
        if entry:
            mark = self._marks.place(entry.number, group, entry.member, command.client, is_move=True)
            self._unmark(group, mark, command)

    def _message_of(self, element: str) -> JobMessage:
        stored_id, stored = self._stored
        return stored._replace(ids=(*stored.ids, element)) if element == stored_id else message_in(element)

    def _find(self, key: Key, element: str) -> _Entry | None:
        """Return the latest delivery of the job that an element stands for."""
        return self._named(_names(key, element, self._message_of(element)))

    def _named(self, names: Sequence[object]) -> _Entry | None:
        return next((self._by_name[name] for name in reversed(names) if name in self._by_name), None)

    def _find_failed(self, key: Key, element: str) -> _Entry | None:
        """Return the job whose message is, or is inside, an element of a key for failures."""
        for part in (element, *wrapped_in(element)) if _FAILURE.search(key[1]) else ():
            entry = self._by_content.get(fingerprint(part))
            if entry and entry.taken and part.startswith("{") and _failure_in(key, entry):
                return entry
        return None

    def _job(self, entry: _Entry) -> Job:
        fate, ended, place = entry.end or self._state_of(entry)
        is_postponed = fate is Fate.UNKNOWN and self._is_temporary(place)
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
            is_delayed=entry.message.is_delayed or is_postponed,
        )

    def _state_of(self, entry: _Entry) -> tuple[Fate, float, str]:
        if not entry.taken:
            return Fate.WAITING, 0.0, ""
        claims = self._marks.claims(entry.number)
        if not claims:
            return Fate.UNKNOWN, 0.0, ""
        if kept := [mark.kind for mark in claims if not mark.removed]:
            return Fate.RUNNING, 0.0, min(kept, key=len)
        ended = max(mark.removed for mark in claims)
        if self._kinds.get(entry.queue) == SCHEDULE and entry in self._waiting[entry.queue]:
            return Fate.RETURNED, ended, ""
        if entry.message.may_ack_early:
            return Fate.UNKNOWN, ended, ""
        fate, place = self._ending(entry)
        return fate, ended, place

    def _ending(self, entry: _Entry) -> tuple[Fate, str]:
        """Return the fate and the place of a job that its worker has released. The ledger compares that place too."""
        places = self._marks.places(entry.number)
        if successes := [mark.kind for mark in places if implies_success(mark.kind, entry.queue[1])]:
            return Fate.FINISHED, min(successes, key=len)
        if failed := next((mark for mark in places if mark.has_error), None):
            return Fate.RETRIED if self._is_temporary(failed.kind) else Fate.FAILED, failed.kind
        kept = [mark.kind for mark in places if not mark.removed]
        for kind in kept:
            if self._is_temporary(kind) or len(_SHELF.findall(kind)) > len(_SHELF.findall(entry.queue[1])):
                return Fate.UNKNOWN, kind
        return Fate.FINISHED, kept[-1] if kept else ""

    def _is_temporary(self, place: str) -> bool:
        """Whether jobs are fetched from this place again."""
        return place in self._timers or self._marks.is_temporary(place)


def _group_key(stream: Key, group: str) -> Key:
    return stream[0], f"{stream[1]} (group {group})"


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
