"""The symptoms of a run against a combination of versions, and the evidence for each. Pure."""

from __future__ import annotations

import dataclasses
import enum
from collections.abc import Container, Mapping
from typing import NamedTuple

from pytest_swarm.analysis.audits.release.combinations import Combination


class VersionAge(enum.StrEnum):
    OLD = "old"
    NEW = "new"

    @property
    def other(self) -> VersionAge:
        return VersionAge.NEW if self is VersionAge.OLD else VersionAge.OLD


class SymptomKind(enum.Enum):
    TEST = enum.auto()
    ROUTE = enum.auto()
    LOG = enum.auto()


class SkewSymptom(NamedTuple):
    """A failed test, a failed route or a logged error. Its name is the same in every run."""

    kind: SymptomKind
    name: str

    @classmethod
    def test(cls, name: str) -> SkewSymptom:
        return cls(SymptomKind.TEST, name)

    @classmethod
    def route(cls, name: str) -> SkewSymptom:
        return cls(SymptomKind.ROUTE, name)

    @property
    def is_logged(self) -> bool:
        return self.kind is SymptomKind.LOG


@dataclasses.dataclass(frozen=True)
class Occurrence:
    """One occurrence of a symptom. All texts are masked."""

    message: str = ""
    requests: tuple[str, ...] = ()
    """The last requests before the failure, each with its version."""
    age: VersionAge | None = None
    """The version that returned or logged the error, if that is known."""
    status: int | None = None
    exception: str = ""
    after: str = ""
    """The preceding write, if it went to the other version."""
    service: str = ""
    is_unknown_address: bool = False
    """Whether the version has never served the route that it rejected."""
    is_signed_out: bool = False
    is_login: bool = False
    is_of_old_data: bool = False
    """Whether the request has the ids and the session that it had before the release."""
    is_foreign: bool = False
    """Whether only the other version has accepted the request with these fields."""
    tests: frozenset[str] = frozenset()
    """The tests that were running, if that is known."""
    is_sql: bool = False
    may_be_handled: bool = False
    """Whether this is an error in the database's log from which the application may have recovered."""
    is_certain: bool = False
    """Whether chance cannot explain the symptom, so that it counts without recurring."""

    @property
    def is_rejection(self) -> bool:
        """Whether the failure is a response other than a server error."""
        return 0 < (self.status or 0) < 500

    @property
    def is_crash(self) -> bool:
        """Whether a request got a server error, or no response."""
        return self.status is not None and not self.is_rejection


Symptoms = Mapping[SkewSymptom, Occurrence]
Failures = Mapping[SkewSymptom, Mapping[Combination, Occurrence]]
"""The symptoms that count, with the combinations in which they occurred."""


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
