"""What the load generator reports about the users of a Locust file, apart from their requests. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping

USERS_FILE = "users.json"
TASK_ERRORS_FILE = "task-errors.jsonl"
READS_FILE = "reads.json"
"""Has credentials, so the plugin removes it from the results."""
SECRETS_FILE = "sent-secrets"
"""A JSON list of the secrets sent so far. It is no report: the plugin removes it as soon as it appears."""


@dataclasses.dataclass(frozen=True)
class UserCounts:
    """The current state of the users."""

    starting: int = 0
    """The users that are still in `on_start`, of their class or of their first task set."""
    running: int = 0
    is_spawning: bool = True
    has_shape: bool = False

    @property
    def have_started(self) -> bool:
        """A load shape may add users until its end, so its first ones are enough."""
        if self.has_shape:
            return self.running > 0
        return not self.is_spawning and not self.starting


@dataclasses.dataclass
class TaskError:
    """An exception that tasks raised `count` times within a moment. The other fields describe the first."""

    time: float
    location: str
    """FILE:LINE, the innermost in the user's files."""
    source: str
    kind: str
    message: str
    request_id: str
    """The user's previous request; empty if it had sent none."""
    follows_failure: bool
    """Whether that request was lost."""
    count: int = 1


@dataclasses.dataclass(frozen=True)
class Read:
    """The latest GET request of a route that succeeded, as it was sent."""

    name: str
    scheme: str
    port: int
    """The published port that received it."""
    path: str = dataclasses.field(repr=False)
    headers: Mapping[str, str] = dataclasses.field(repr=False)
    seconds: float
    """The lowest latency of the route."""
