"""What has failed in one run of the team's tests or of a replay, before it becomes rows. Pure."""

from __future__ import annotations

import enum
from collections.abc import Container, Mapping
from typing import Literal, NamedTuple

from pytest_swarm.analysis.audits.release.observations import Aspect, Example


class VersionAge(enum.StrEnum):
    OLD = "old"
    NEW = "new"

    @property
    def other(self) -> VersionAge:
        return VersionAge.NEW if self is VersionAge.OLD else VersionAge.OLD

    @property
    def version(self) -> Literal["old", "new"]:
        return "new" if self is VersionAge.NEW else "old"


class SkewSymptom(NamedTuple):
    """A failed test, a failed route or a logged error. It is the same in every run, and may hold secrets."""

    aspect: Aspect
    name: str
    """The test, the route or the service."""
    words: tuple[str, ...] = ()
    """The constant words of a logged error."""

    @classmethod
    def test(cls, name: str) -> SkewSymptom:
        return cls(Aspect.TEST, name)

    @classmethod
    def route(cls, name: str) -> SkewSymptom:
        return cls(Aspect.STATUS, name)

    @property
    def is_logged(self) -> bool:
        return self.aspect is Aspect.LOG


class Occurrence(Example, frozen=True):
    """The example of a symptom, with what it takes to repeat it."""

    tests: frozenset[str] = frozenset()
    """The tests that were running, if that is known. Their names are not masked."""
    is_of_old_data: bool = False
    """Whether the request has the ids and the session that it had before the release."""
    is_certain: bool = False
    """Whether chance cannot explain the symptom, so that it counts without recurring."""


Symptoms = Mapping[SkewSymptom, Occurrence]


def among(found: Symptoms, symptoms: Container[SkewSymptom]) -> dict[SkewSymptom, Occurrence]:
    return {symptom: found[symptom] for symptom in found if symptom in symptoms}


def without(found: Symptoms, symptoms: Container[SkewSymptom]) -> dict[SkewSymptom, Occurrence]:
    return {symptom: found[symptom] for symptom in found if symptom not in symptoms}


def tests_of(symptoms: Symptoms) -> set[str] | None:
    """Return the tests that reproduce the symptoms, or None if unknown. Other kinds override logged errors."""
    own = [symptoms[symptom] for symptom in symptoms if not symptom.is_logged] or [*symptoms.values()]
    if not all(occurrence.tests for occurrence in own):
        return None
    return {name for occurrence in own for name in occurrence.tests}
