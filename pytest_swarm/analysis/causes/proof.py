"""The observation or experiment that a cause rests on. A fix exists only as a part of one. Pure."""

from __future__ import annotations

import dataclasses
import enum
from collections.abc import Sequence

from pytest_swarm.analysis.causes.fixes import Fix
from pytest_swarm.runtime.messages import Message


class Source(enum.IntEnum):
    """The kinds of evidence. Where two explain one harm, the later one says more, and wins."""

    RESPONSES = enum.auto()
    """What the clients received, from which version, and since which step."""
    TASKS = enum.auto()
    """The orchestrator's record of starts and stops."""
    FAULTS = enum.auto()
    """The faults that the test has injected."""
    EXITS = enum.auto()
    """The tasks that crashed, and the steps that failed."""
    STOPS = enum.auto()
    """A stop that a check has made and watched."""
    STATES = enum.auto()
    """The same requests or tests in each state of a release."""
    EXPERIMENTS = enum.auto()
    """The same requests with fresh stores, volumes or tasks."""
    DATABASES = enum.auto()
    """Their schemas, rows and locks."""
    ERRORS = enum.auto()
    """An error that names its own cause."""
    VIOLATIONS = enum.auto()
    """What a broken update policy has left without a task."""
    OUTAGES = enum.auto()
    """What a fault has left without a task, and the check of the recovery."""

    def __call__(self, label: str, text: str) -> Proof:
        return Proof(self, label, text)


@dataclasses.dataclass(frozen=True)
class Proof:
    """A problem cites `text` under `label`."""

    source: Source
    label: str
    text: str
    fix: Message | str = ""
    settings: Sequence[Fix] = dataclasses.field(default=(), hash=False)

    def with_fix(self, fix: Message | str, settings: Sequence[Fix] = ()) -> Proof:
        return dataclasses.replace(self, fix=fix, settings=settings)
