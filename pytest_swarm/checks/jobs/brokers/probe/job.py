"""What a probe reports of a job, and how it recognises one in a message. Pure."""

from __future__ import annotations

import enum
import hashlib
import json
import re
from typing import NamedTuple

MAX_JOBS = 10_000
ID = re.compile(r"(?<![0-9a-zA-Z])(?:[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}|[0-9a-f]{20,64}|[0-9A-Z]{26})\b")
"""A UUID, a random hexadecimal number or a ULID."""
_ENVELOPES = ("headers", "properties", "options")
_ID_FIELDS = ("jid", "uuid", "job_id", "task_id", "message_id", "id", "delivery_tag")
_ATTEMPT_FIELDS = ("retries", "attempts", "attempt", "retry_count")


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
    """The key that holds the job now, with `*` for each id."""
    is_delayed: bool = False


class JobMessage(NamedTuple):
    """The bookkeeping in a message. The job's arguments are not read."""

    ids: tuple[str, ...] = ()
    attempt: int = 0
    is_delayed: bool = False
    may_ack_early: bool = False
    """Whether the message is from Celery's transport, which by default acknowledges a job before it runs."""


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
    ids = [str(fields[name]) for name in _ID_FIELDS if name in fields]
    attempts = [fields[name] for name in _ATTEMPT_FIELDS if isinstance(fields.get(name), int)]
    return JobMessage(
        ids=tuple(filter(ID.fullmatch, ids)),
        attempt=max(attempts, default=0),
        is_delayed=bool(fields.get("eta")),
        may_ack_early="delivery_tag" in fields,
    )
