"""The table of what was observed in each state of a release. Observers append rows, and nothing removes one. Pure."""

from __future__ import annotations

import enum
from collections.abc import Sequence
from typing import Annotated, Literal

from msgspec import Meta, Struct

from pytest_swarm.analysis.audits.release.states import State

UNSERVED = "unserved"
"""The symptom of a request that the application did not respond to. A start, a stop or a stale route causes it too."""
LOST = "lost"
"""The symptom of a table that has lost rows, of a URL whose file has gone with its container, and of a cut job."""
EMPTIED = "emptied"
"""The symptom of a table that has lost most of its rows, or has others in their place, and of a flushed store."""
UNSHARED = "unshared"
"""The symptom of a folder outside any volume, in which only the new version writes files."""
NOT_UPDATED = "the update did not complete"
"""The symptom of a state that the release never reached. Like the others, it is an identifier in recordings."""
NO_MIGRATION = "the release has no migration"
FAILS = "fails"
"""The one symptom of a team's test, and of a route that it or a replay requests."""
CRASHED = "crashed"
CANNOT_START = "cannot-start"
_Count = Annotated[int, Meta(ge=0, le=10**9)]


class Visitor(enum.StrEnum):
    """Who sends a request."""

    NEW = "new users"
    FROM_OLD = "users who started on the old version"
    FROM_NEW = "users who started on the new version"
    EARLIER_URL = "URLs from before the release"
    GENERATED = "generated requests"
    SUITE = "the old version's tests"
    NEW_SUITE = "the new version's tests"


class Aspect(enum.StrEnum):
    """What an observer looks at."""

    STATUS = "status"
    TASK = "task"
    TEST = "test"
    URL = "url"
    SHAPE = "shape"
    LATENCY = "latency"
    LOG = "log"
    EXIT = "exit"
    TABLE = "table"
    STORE = "store"
    FILE = "file"
    ASSET = "asset"
    QUEUE = "queue"
    JOB = "job"
    EFFECT = "effect"
    STOP = "stop"
    MIX = "mix"
    STATE = "state"
    SET_UP = "set-up"


class Weight(enum.StrEnum):
    """What a row can show."""

    SAMPLE = "sample"
    """An attempt that can be repeated, so its rate decides."""
    PROOF = "proof"
    """A failure that never happens by chance, such as a crash."""
    HINT = "hint"
    """A change that may be intended, or that cannot be repeated."""
    GAP = "gap"
    """A planned observation that was not made. The example says why."""
    EXCUSE = "excuse"
    """The result of a control: the release has not caused this symptom. The example says how that is known."""
    WITHDRAWAL = "withdrawal"
    """The statement that some rows just before this one do not count. `attempts` is their number."""


class Subject(Struct, frozen=True, omit_defaults=True):
    """What was observed, and by which user."""

    aspect: Aspect
    name: Annotated[str, Meta(description="A route, task, test, service, table, asset or queue.")] = ""
    task: str = ""
    visitor: Annotated[Visitor | None, Meta(description="Absent for the load's users.")] = None
    url: Annotated[int | None, Meta(description="The number of a URL from before the release.")] = None
    is_of_old_file: bool = False
    is_worker: bool = False
    lacks_overlap: Annotated[bool, Meta(description="Whether only a rollback would bring about its state.")] = False


class Example(Struct, frozen=True, omit_defaults=True):
    """One failure, with secrets masked."""

    text: str = ""
    route: str = ""
    status: int = 0
    location: Annotated[str, Meta(description="The file and the line of a task's exception.")] = ""
    is_denied: bool = False
    version: Literal["old", "new", ""] = ""
    seconds: Annotated[float, Meta(description="The longest wait.")] = 0.0
    worker: Annotated[str, Meta(description="The service that ran a job.")] = ""
    follows: Annotated[str, Meta(description="The route that had failed earlier in the same run of the task.")] = ""
    requests: Annotated[tuple[str, ...], Meta(description="The last ones before it, each with its version.")] = ()
    exception: Annotated[str, Meta(description="The line of the log that belongs to a failed request.")] = ""
    after: Annotated[str, Meta(description="The preceding write, if it went to the other version.")] = ""
    is_login: bool = False
    is_unknown_address: Annotated[bool, Meta(description="Whether the version has never served the route.")] = False
    is_foreign: Annotated[bool, Meta(description="Whether only the other version accepts these fields.")] = False
    is_sql: Annotated[bool, Meta(description="Whether a database has logged it.")] = False
    may_be_handled: Annotated[bool, Meta(description="Whether the application may have recovered from it.")] = False
    period: Annotated[tuple[float, float] | None, Meta(description="When a failed request began and ended.")] = None
    during: Annotated[str, Meta(description="The route whose failed request has logged this error.")] = ""
    details: Annotated[str, Meta(description="The further lines of a logged error's message.")] = ""
    frames: Annotated[
        tuple[tuple[str, int], ...], Meta(description="Its files and lines in the project, inside out.")
    ] = ()

    @property
    def is_rejection(self) -> bool:
        """Whether the failure is a response other than a server error."""
        return 0 < self.status < 500

    @property
    def is_crash(self) -> bool:
        """Whether a request got a server error, or no response."""
        return bool(self.route) and not self.is_rejection


class Row(Struct, frozen=True, omit_defaults=True):
    """Some attempts on a subject, or failures among its earlier attempts. An attempt may fail in several ways."""

    state: State
    subject: Subject
    attempts: _Count = 0
    failures: _Count = 0
    symptom: str = ""
    """Equal for failures of one kind, such as "500"."""
    example: Example = Example()
    weight: Weight = Weight.SAMPLE


def failure(state: State, subject: Subject, symptom: str, example: Example, weight: Weight = Weight.SAMPLE) -> Row:
    """Return the row for one failure."""
    return Row(state, subject, failures=1, symptom=symptom, example=example, weight=weight)


def gap(state: State, subject: Subject, reason: str) -> Row:
    """Return the row for a planned observation that is missing."""
    return Row(state, subject, symptom=reason, example=Example(reason), weight=Weight.GAP)


def standing(rows: Sequence[Row]) -> list[Row]:
    """Return the rows that have not been withdrawn. Those of a step, or from before the release, stand."""
    withdrawn: set[int] = set()
    for index, row in enumerate(rows):
        if row.weight is Weight.WITHDRAWAL:
            earlier = range(max(0, index - row.attempts), index)
            later = (each for each in earlier if rows[each].state is row.state or rows[each].state.is_of_release)
            withdrawn.update([index], (each for each in later if not rows[each].state.is_step))
    return [row for index, row in enumerate(rows) if index not in withdrawn]


class Judgment(enum.StrEnum):
    FAILED = "failed"
    SUSPECT = "suspect"
    PASSED = "passed"
    UNTESTED = "untested"


class Cell(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The judgment on one symptom of a subject in one state. Without a symptom, it stands for the successes."""

    state: State
    subject: Subject
    judgment: Judgment
    attempts: int = 0
    failures: int = 0
    symptom: str = ""
    example: Example = Example()
    control_attempts: int = 0
    control_failures: int = 0
    is_open: Annotated[bool, Meta(description="Whether more attempts could change the judgment.")] = False
    doubt: Annotated[str, Meta(description="What the control of its set-up showed, unless that passed.")] = ""

    @property
    def key(self) -> tuple[Aspect, str, str]:
        """What the cells of one failure share, in all states and for all users."""
        return self.subject.aspect, self.subject.name, self.symptom

    @property
    def is_frequent(self) -> bool:
        """Whether a new failure has occurred in most attempts, so that few more will decide it."""
        return 2 * self.failures > self.attempts and not self.control_failures

    @property
    def what(self) -> str:
        """The example with its subject, such as "GET /orders returns 500"."""
        name = self.example.route or self.example.worker or self.subject.name
        verb = "logged:" if self.subject.aspect is Aspect.LOG else ""
        return " ".join(filter(None, [self.example.version, name, verb, self.example.text]))

    @property
    def rates(self) -> str:
        before = f"{self.control_failures} of {self.control_attempts} before the release"
        return f"{self.failures} of {self.attempts} times, and {before}"

    def __str__(self) -> str:
        if not self.failures:
            return f"{self.state.description}, {self.example.text}"
        has_rates = self.attempts and (self.control_failures or self.subject.aspect not in (Aspect.LOG, Aspect.JOB))
        has_rates = has_rates and self.subject.aspect is not Aspect.EFFECT  # its text has them
        return f"{self.state.description}, {self.what}" + (f" ({self.rates})" if has_rates else "")
