"""Follows the entries of Redis streams through their consumer groups. Pure."""

from __future__ import annotations

import dataclasses
from collections import deque

from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import Fate, fingerprint, message_in_fields
from pytest_swarm.checks.release.observers.jobs.brokers.probe.redis_commands import Command, Key, number_in
from pytest_swarm.checks.release.observers.jobs.brokers.probe.redis_fates import link_to_earlier
from pytest_swarm.checks.release.observers.jobs.brokers.probe.redis_model import (
    FAILURE,
    QueueEntry,
    QueueModel,
    failure_in,
    names_of,
)

_STREAM_ID_SECONDS = 0.05


class Streams:
    def __init__(self, model: QueueModel) -> None:
        self._model = model
        self._groups: dict[Key, set[Key]] = {}
        """The consumer groups of each stream. Each waits for all entries, under a key of its own."""

    def group_keys(self) -> set[Key]:
        """Return the keys of the groups, which exist only in the model."""
        return set[Key]().union(*self._groups.values())

    def append(self, command: Command) -> bool:
        """Add an entry, and return whether it is a job. All its fields identify it, because any one may repeat."""
        key = command.key
        if FAILURE.search(key[1]):
            self._fail_pending(command)
        if key not in self._model.kinds or not self._model.has_room(key):  # without a group, it is a log of events
            return False
        stream_id, fields = command.stream_entry
        element = "\0".join(fields)
        message = message_in_fields(fields)
        number = next(self._model.numbers)
        entry = QueueEntry(number, key, fingerprint(element), message, number, command.client, command.time)
        entry.stream_id = stream_id
        names = names_of(key, element, message)
        link_to_earlier(self._model, entry, self._model.named(names))
        self._model.add(entry, names)
        for group in self._groups.get(key, ()):
            self._model.waiting[group].append(entry)
        return True

    def serve(self, read: Command, stream: Key, moment: float) -> bool:
        """Give a group's read its entries, and return whether there were any."""
        group = _group_key(stream, read.arguments[1])
        self._groups.setdefault(stream, set()).add(group)
        waiting = self._model.waiting.setdefault(group, deque())
        count = int(min(read.pop_count, len(waiting))) if stream in read.group_reads else 0
        for _ in range(count):
            entry = self._deliver(waiting.popleft(), read.client, moment)
            if entry and not read.skips_acknowledgement:
                self._model.marks.place(entry.number, group, entry.member, read.client, is_move=True)
        return count > 0

    def release(self, command: Command, stream_id: str) -> None:
        """End a group's job, or put it back. MONITOR hides the id that the server gives an entry: that is its time."""
        group = _group_key(command.key, command.arguments[1])
        added = number_in([stream_id], 0) / 1000

        def distance(entry: QueueEntry) -> float:
            return 0.0 if stream_id in (entry.stream_id, f"{entry.stream_id}-0") else abs(entry.enqueued - added)

        waiting = self._model.waiting.get(group, deque())
        pending = [self._model.entries[mark.job] for mark in self._model.marks.in_key(group)]
        entry = min((*pending, *waiting), key=distance, default=None)
        if entry is None or distance(entry) >= _STREAM_ID_SECONDS:
            return
        if entry not in pending:  # the model has missed its read
            waiting.remove(entry)
            entry = self._deliver(entry, command.client, command.time)
        if entry:
            mark = self._model.marks.place(entry.number, group, entry.member, command.client, is_move=True)
            self._model.unmark(group, mark, command)
            if command.name == "xnack":
                entry.end = entry.end or (Fate.RETURNED, command.time, command.key[1])

    def _fail_pending(self, command: Command) -> None:
        """Fail the client's current entry if this is its stream's dead letter, which may have any fields."""
        streams = [stream for stream in self._groups if command.key[1].startswith(stream[1])]
        groups = [group for stream in streams for group in self._groups[stream]]
        pending = [self._model.entries[mark.job] for group in groups for mark in self._model.marks.in_key(group)]
        held = [entry for entry in pending if entry.consumer == command.client and not entry.end]
        entry = max(held, key=lambda entry: entry.taken, default=None)  # the first of the latest read
        if entry and (fate := failure_in(command.key, entry)):
            entry.end = fate, command.time, command.key[1]

    def _deliver(self, entry: QueueEntry, client: str, moment: float) -> QueueEntry | None:
        """Return a group's delivery of a stream's entry. For each further group, it is a further job."""
        if entry.taken:
            if not self._model.has_room(entry.queue):
                return None
            number = next(self._model.numbers)
            entry = dataclasses.replace(entry, number=number, origin=number, is_consumer_certain=False, end=None)
            self._model.entries[number] = entry
        entry.taken = moment
        entry.consumer = client
        return entry


def _group_key(stream: Key, group: str) -> Key:
    return stream[0], f"{stream[1]} (group {group})"
