"""The experiments that find out what a failure depends on: what was changed, what ran, and the result. Pure."""

from __future__ import annotations

import enum
from typing import Annotated

from msgspec import Meta, Struct

from pytest_swarm.analysis.audits.release.observations import Aspect, Visitor

FailureKey = tuple[Aspect, str, str]
"""A route or a task, with its symptom."""
_Count = Annotated[int, Meta(ge=0, le=10**6)]


class PartKind(enum.StrEnum):
    TASKS = "tasks"
    STORE = "store"
    VOLUME = "volume"


class Part(Struct, frozen=True, omit_defaults=True):
    """A part of a stack that keeps state, and that an experiment can replace with a fresh one."""

    kind: PartKind
    name: str = ""
    needs_setup: Annotated[bool, Meta(description="Whether migrations, seeds or one-shot services fill it.")] = False

    def __str__(self) -> str:
        return {PartKind.TASKS: "tasks", PartKind.STORE: self.name, PartKind.VOLUME: f"volume {self.name}"}[self.kind]


class Recurrence(Struct, frozen=True, omit_defaults=True):
    """How often one failure recurred. The remaining attempts failed in another way."""

    key: Annotated[FailureKey, Meta(description="The aspect, the route or task, and the symptom.")]
    attempts: _Count = 0
    failures: _Count = 0
    successes: _Count = 0
    usual: Annotated[float, Meta(ge=0, le=1, description="Its rate before the release.")] = 0.0
    errors: Annotated[tuple[str, ...], Meta(description="The exceptions that were logged for one recurrence.")] = ()
    earlier_successes: Annotated[_Count, Meta(description="In the runs that filled the stores.")] = 0


class Experiment(Struct, frozen=True, omit_defaults=True):
    """Some runs of the failing Locust tasks on one version, or one start and one crawl of a twin."""

    fresh: Annotated[tuple[Part, ...], Meta(description="What was replaced; nothing for the stack itself.")] = ()
    users: Annotated[Visitor, Meta(description="All but new users have started on the stack's own tasks.")] = (
        Visitor.NEW
    )
    tallies: tuple[Recurrence, ...] = ()
    side_effects: Annotated[tuple[str, ...], Meta(description="What failed only here.")] = ()
    obstacle: Annotated[str, Meta(description="Why it has no result.")] = ""
    seconds: float = 0.0
    is_old: Annotated[bool, Meta(description="Whether the old version ran, as a control.")] = False
    filling_runs: Annotated[_Count, Meta(description="How often all tasks were to run first, as on the stack.")] = 0
    is_twin: Annotated[bool, Meta(description="Whether the parts that are not fresh were copied.")] = False

    def recurrence_of(self, key: FailureKey) -> Recurrence:
        return next((each for each in self.tallies if each.key == key), Recurrence(key))

    def __str__(self) -> str:
        where = f"with fresh {', '.join(map(str, self.fresh))}" if self.fresh else "on the stack"
        results = [f"{each.key[1]} failed {each.failures} of {each.attempts} times" for each in self.tallies]
        results += [f"{name} failed only here" for name in self.side_effects]
        where += " of the old version" * self.is_old + ", filled first" * bool(self.filling_runs)
        return (
            f"{'a twin' if self.is_twin else self.users}, {where}: {self.obstacle or '; '.join(results) or 'started'}"
        )


class OldRecords(Struct, frozen=True):
    """The new version fails on each record that the old one has created through a route, and serves all of its own."""

    route: str
    status: Annotated[int, Meta(description="Of the reads that fail.")]
    old: _Count
    new: _Count

    def has_route(self, other: str) -> bool:
        """Whether a route reads or changes these records, as `GET /notes/*` does those of `POST /notes`."""
        collection = self.route.partition(" ")[2].rstrip("/")
        return f"{other.partition(' ')[2]}/".startswith(f"{collection}/")


class Investigation(Struct, frozen=True, omit_defaults=True):
    """The experiments of one release, in their order."""

    parts: Annotated[tuple[Part, ...], Meta(description="An experiment replaces the first few of these.")] = ()
    experiments: tuple[Experiment, ...] = ()
    interruption: Annotated[str, Meta(description="Why further experiments did not run.")] = ""
    old_records: tuple[OldRecords, ...] = ()


NO_INVESTIGATION = Investigation()
