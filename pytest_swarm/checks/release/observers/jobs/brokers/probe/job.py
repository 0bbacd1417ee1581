"""What a probe reports of a job, and how it recognises one in a message. Pure."""

from __future__ import annotations

import enum
import hashlib
import json
import re
from collections.abc import Sequence
from typing import NamedTuple

MAX_JOBS = 200_000
"""Over 100 a second for as long as the sweeps may take."""
UNIDENTIFIED = "?"
"""The consumer of a job in a table, which does not show its clients."""
ID = re.compile(r"(?<![0-9a-zA-Z])(?:[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}|[0-9a-f]{20,64}|[0-9A-Z]{26})\b")
"""A UUID, a random hexadecimal number or a ULID."""
_ENVELOPES = ("headers", "properties", "options")
_ID_FIELDS = ("jid", "uuid", "job_id", "task_id", "message_id", "id", "delivery_tag")
_ATTEMPT_FIELDS = ("retries", "attempts", "attempt", "retry_count", "tries")
_STYLES = ((",", ":"), (", ", ": "))
_SUCCESS = re.compile(r"(?<![a-z])(?:complete|finish|done|succe|processed|result)", re.IGNORECASE)


class Fate(enum.StrEnum):
    """What has become of one delivery of a job."""

    WAITING = "waiting"
    RUNNING = "running"
    FINISHED = "finished"
    RETURNED = "returned"
    RETRIED = "retried"
    FAILED = "failed"
    LOST = "lost"
    UNKNOWN = "unknown"

    @property
    def is_failure(self) -> bool:
        return self in (Fate.RETRIED, Fate.FAILED)


class Job(NamedTuple):
    """One delivery of a job. Clients are `HOST:PORT`, and a time is 0 if it is not known."""

    number: int
    origin: int
    """The number of the job's first delivery."""
    queue: str
    fate: Fate
    enqueued: float
    taken: float = 0.0
    ended: float = 0.0
    producer: str = ""
    consumer: str = ""
    fingerprint: str = ""
    """The hash of the job's id, for finding the job in a log."""
    place: str = ""
    """The key that holds the job now, with `*` for each id. With an unknown fate, its worker has left it there."""
    is_delayed: bool = False
    """Whether the job is meant to run later, or its worker has postponed it."""


class JobMessage(NamedTuple):
    """The bookkeeping in a message. The job's arguments are not read."""

    ids: tuple[str, ...] = ()
    attempt: int = 0
    is_delayed: bool = False
    may_ack_early: bool = False
    """Whether the message is from Celery's transport, which by default acknowledges a job before it runs."""
    has_own_id: bool = False
    """Whether an id is certainly the job's. A bare one, or a plain `id`, may be that of an order."""


def implies_success(place: str, queue: str) -> bool:
    """Whether a place's name says that its jobs have succeeded, apart from the words in their queue's name."""
    return len(_SUCCESS.findall(place)) > len(_SUCCESS.findall(queue))


def fingerprint(text: str) -> str:
    return hashlib.blake2s(text.encode(errors="replace"), digest_size=8).hexdigest()


def message_in(element: str) -> JobMessage:
    """Read a queue's element, which is a JSON object, an id, or opaque."""
    if not element.startswith("{"):
        found = ID.match(element)
        return JobMessage((found[0],) if found else ())
    try:
        fields = json.loads(element)
    except (ValueError, RecursionError):
        return JobMessage()
    for name in _ENVELOPES:
        if isinstance(fields.get(name), dict):
            fields = fields[name] | fields
    ids = {name: str(fields[name]) for name in _ID_FIELDS if ID.fullmatch(str(fields.get(name)))}
    attempts = [fields[name] for name in _ATTEMPT_FIELDS if isinstance(fields.get(name), int)]
    return JobMessage(
        ids=tuple(ids.values()),
        attempt=max(attempts, default=0),
        is_delayed=bool(fields.get("eta")),
        may_ack_early="delivery_tag" in fields,
        has_own_id=bool(ids.keys() - {"id"}),
    )


def message_in_fields(fields: Sequence[str]) -> JobMessage:
    """Read a stream's entry, which has its bookkeeping in its fields, or in one JSON value."""
    values = dict(zip(fields[::2], fields[1::2], strict=False))
    nested = (message_in(value) for value in values.values() if value.startswith("{"))
    if message := next((message for message in nested if message.ids), None):
        return message
    attempts = {name: int(values[name]) for name in _ATTEMPT_FIELDS if re.fullmatch("[0-9]{1,9}", values.get(name, ""))}
    return message_in(json.dumps(values | attempts))


def wrapped_in(element: str) -> list[str]:
    """Return the messages that a JSON object may wrap, as the record of a failure does."""
    try:
        values = json.loads(element).values()
    except (ValueError, RecursionError, AttributeError):
        return []
    objects = [value for value in values if isinstance(value, dict)]
    texts = [value for value in values if isinstance(value, str)]
    return texts + [json.dumps(each, separators=style, ensure_ascii=False) for each in objects for style in _STYLES]
