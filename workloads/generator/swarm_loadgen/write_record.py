"""What the load generator reports about reading writes back. Pure."""

from __future__ import annotations

import dataclasses

TRIAL_FILE = "read-back.json"
WRITES_FILE = "writes.jsonl"

# Values of `Trial.problem`.
NO_ADDRESS = "no-address"  # the response to a write lacks the Location header or the JSON field
READ_FAILS = "read-fails"
CONTROL_FAILS = "control-fails"  # the read for a write that was never made is an error
ALWAYS_STORED = "always-stored"  # that read looks like the read for a stored write
NEVER_STORED = "never-stored"


@dataclasses.dataclass(frozen=True)
class Trial:
    """Whether reading back works, before the change."""

    problem: str = ""
    detail: str = ""
    """The last response, such as `status 404`."""


@dataclasses.dataclass
class WriteRecord:
    """One write, and what its reads showed: one line of `writes.jsonl`."""

    request_id: str
    marker: str
    sent: float
    """Seconds since the epoch."""
    is_acknowledged: bool
    is_in_doubt: bool = False
    """Whether the request was sent, and no complete response arrived."""
    was_seen: bool = False
    """Whether any read found it."""
    missing_for: float | None = None
    """How long after the acknowledgement a read last missed it, before any found it; None if none did."""
    copies: int | None = None
    """How often it was stored at the end; None if that is unknown."""
    failure: str = ""
    """Why `copies` is unknown."""


def final_read_seconds(timeout: float, writes: int) -> float:
    """Return the time limit of the reads at the end. It allows for a backlog of jobs, and for 20 reads a second."""
    return 4 * timeout + writes / 20
