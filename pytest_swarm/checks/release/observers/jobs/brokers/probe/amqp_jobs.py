"""Follows each job through RabbitMQ's deliveries and the workers' acknowledgements. Pure."""

from __future__ import annotations

import re

from pytest_swarm.checks.release.observers.jobs.brokers.probe.amqp_frames import HEADER, METHOD, Fields, Frame
from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import ID, MAX_JOBS, Fate, Job, fingerprint

_CHANNEL_CLOSE = (20, 40)
_CONSUME = (60, 20)
_CONSUME_OK = (60, 21)
_DELIVER = (60, 60)
_GET = (60, 70)
_GET_OK = (60, 71)
_ACK = (60, 80)
_REJECT = (60, 90)
_NACK = (60, 120)
_PRIVATE_QUEUE = re.compile(rf"^amq\.|^$|@|{ID.pattern}")
"""Matches the queues that carry the replies or the events for one client."""
# Entries of a message's header table, as Celery writes them.
_CELERY_ID = re.compile(rb"\x02idS\x00\x00\x00\x24(.{36})")
_RETRIED = re.compile(rb"\x07retriesI(?!\x00{4})")
_DELAYED = b"\x03etaS"

_Channel = tuple[str, int]
_Consumer = tuple[_Channel, str | None]
"""A channel with a consumer's tag, or with None for `basic.get`."""


class AmqpJobs:
    """Derives each job's fate from AMQP frames. A delivery names no queue, so its routing key is used instead."""

    def __init__(self) -> None:
        self._jobs: dict[int, Job] = {}
        self._unacknowledged: dict[_Channel, dict[int, int]] = {}
        self._announced: dict[_Channel, tuple[int, bool]] = {}
        """The job whose header comes next, and whether it is redelivered."""
        self._by_fingerprint: dict[str, int] = {}
        self._consumer_of: dict[int, _Consumer] = {}
        self._acknowledges: dict[_Consumer, bool] = {}
        """Whether the broker waits for a consumer's acknowledgements. It may have subscribed before the watch."""
        self._acknowledged_keys: set[str] = set()
        self._of_celery: set[int] = set()
        self.queues: set[str] = set()
        """The names of the queues that several clients may share."""
        self.consumers: dict[str, float] = {}
        self.is_full = False

    def add(self, client: str, frame: Frame, moment: float, *, is_from_client: bool) -> None:
        channel = client, frame.channel
        if frame.kind == HEADER and not is_from_client and channel in self._announced:
            self._describe(*self._announced.pop(channel), frame.payload)
        if frame.kind != METHOD:
            return
        fields = Fields(frame.payload)
        method = fields.number(2), fields.number(2)
        if method in (_DELIVER, _GET_OK):
            self._deliver((channel, fields.text() if method == _DELIVER else None), fields, moment)
        elif method in (_ACK, _REJECT, _NACK) and is_from_client:
            self._settle(channel, method, fields, moment)
        elif method == _CHANNEL_CLOSE:
            self._close(channel, moment)
        elif method in (_CONSUME, _GET):
            self._subscribe(channel, method, fields, moment)
        elif method == _CONSUME_OK and (channel, "") in self._acknowledges:  # the broker has chosen the tag
            self._acknowledges[channel, fields.text()] = self._acknowledges.pop((channel, ""))

    def disconnect(self, client: str, moment: float) -> None:
        for channel in [channel for channel in self._unacknowledged if channel[0] == client]:
            self._close(channel, moment)

    def jobs(self) -> list[Job]:
        """Return the jobs, omitting events: unacknowledged deliveries whose routing key is not a queue's name."""
        jobs = []
        for job in self._jobs.values():
            is_of_celery = job.number in self._of_celery
            if not (is_of_celery or job.queue in self._acknowledged_keys or job.queue in self.queues):
                continue
            # With automatic acknowledgement, the broker forgets a job as it delivers it, and never requeues it.
            is_followed = self._acknowledges.get(self._consumer_of[job.number], is_of_celery)
            jobs.append(job if is_followed or job.fate is Fate.RETRIED else job._replace(fate=Fate.UNKNOWN, ended=0.0))
        return jobs

    def _subscribe(self, channel: _Channel, method: tuple[int, int], fields: Fields, moment: float) -> None:
        fields.take(2)  # reserved
        queue = fields.text()
        tag = fields.text() if method == _CONSUME else None
        is_automatic = fields.number(1) & (2 if method == _CONSUME else 1)  # the bit `no-ack`
        if len(self._acknowledges) < MAX_JOBS:
            self._acknowledges[channel, tag] = not is_automatic
        if method == _CONSUME and not _PRIVATE_QUEUE.search(queue):
            self.queues.add(queue)
            self.consumers.setdefault(channel[0], moment)

    def _deliver(self, consumer: _Consumer, fields: Fields, moment: float) -> None:
        channel, _ = consumer
        tag = fields.number(8)
        is_redelivered = bool(fields.number(1))
        exchange = fields.text()
        key = fields.text() or exchange
        self.is_full |= len(self._jobs) >= MAX_JOBS
        if self.is_full or _PRIVATE_QUEUE.search(key):
            return
        number = len(self._jobs) + 1
        self._jobs[number] = Job(number, number, key, Fate.RUNNING, moment, moment, consumer=channel[0])
        self._consumer_of[number] = consumer
        if self._acknowledges.get(consumer, True):
            self._unacknowledged.setdefault(channel, {})[tag] = number
        self._announced[channel] = number, is_redelivered

    def _describe(self, number: int, is_redelivered: bool, header: bytes) -> None:
        if not (found := _CELERY_ID.search(header)):
            return
        job = self._jobs[number]
        job = job._replace(fingerprint=fingerprint(found[1].decode("latin-1")), is_delayed=_DELAYED in header)
        if earlier := self._jobs.get(self._by_fingerprint.get(job.fingerprint, 0)):
            job = job._replace(origin=earlier.origin)
            if _RETRIED.search(header) and not is_redelivered:
                self._jobs[earlier.number] = earlier._replace(fate=Fate.RETRIED, ended=job.taken)
        self._jobs[number] = job
        self._by_fingerprint[job.fingerprint] = number
        self._of_celery.add(number)

    def _settle(self, channel: _Channel, method: tuple[int, int], fields: Fields, moment: float) -> None:
        last = fields.number(8)
        bits = fields.number(1)
        is_multiple = method != _REJECT and bits & 1
        is_requeued = bits & (1 if method == _REJECT else 2)
        open_tags = self._unacknowledged.get(channel, {})
        for tag in [tag for tag in open_tags if tag == last or (is_multiple and (tag < last or not last))]:
            number = open_tags.pop(tag)
            self._acknowledged_keys.add(self._jobs[number].queue)
            self._acknowledges[self._consumer_of[number]] = True
            if method != _ACK:
                self._end(number, Fate.RETURNED if is_requeued else Fate.FAILED, moment)
            else:  # Celery may acknowledge a job before it runs
                self._end(number, Fate.UNKNOWN if number in self._of_celery else Fate.FINISHED, moment)

    def _close(self, channel: _Channel, moment: float) -> None:
        """Mark a closed channel's unacknowledged jobs as returned: the broker requeues them."""
        for number in self._unacknowledged.pop(channel, {}).values():
            self._end(number, Fate.RETURNED, moment)

    def _end(self, number: int, fate: Fate, moment: float) -> None:
        if self._jobs[number].fate is Fate.RUNNING:
            self._jobs[number] = self._jobs[number]._replace(fate=fate, ended=moment)
