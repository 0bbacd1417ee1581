"""The known problems that a team accepts in its settings, and what they covered in a run. Pure."""

from __future__ import annotations

import enum
import json
import re
from typing import Annotated

from msgspec import Meta, Struct

from pytest_swarm.analysis.audits.base import Audit
from pytest_swarm.analysis.audits.release.combinations import Combination
from pytest_swarm.analysis.audits.release.replay import RouteFailure
from pytest_swarm.analysis.findings import FindingKind, RunFinding, Severity


class AcceptanceCode(FindingKind):
    TESTS_CUT_SHORT = (
        Severity.UNPROVEN,
        "{test} did not run after an accepted failure: let the test command continue after a failure",
    )


class AcceptedSubject(enum.StrEnum):
    """What an accepted problem names."""

    ROUTE = "route"
    TEST = "test"
    ERROR = "error"
    ASSETS = "assets"
    SQL = "sql"
    VERSION = "version"


class KnownProblem(Struct, frozen=True, forbid_unknown_fields=True):
    """One entry of `accept` in the settings."""

    code: str
    subject: AcceptedSubject
    name: Annotated[str, Meta(description="A route with its status, a test, a logged error or a pattern of assets.")]
    reason: str = ""

    @property
    def key(self) -> str:
        """A dotted key lets any number of entries be appended to either settings file, one line each."""
        # A JSON string is a TOML string, except for DEL.
        name = json.dumps(self.name, ensure_ascii=False).replace("\x7f", r"\u007f")
        return f"accept.{self.code}.{self.subject}.{name}"

    def names(self, code: str, subject: AcceptedSubject, name: str) -> bool:
        """Only assets have patterns: the `*` of `/notes/*` must not accept `/notes/new`."""
        if (code, subject) != (self.code, self.subject):
            return False
        return fits(self.name, name) if subject is AcceptedSubject.ASSETS else self.name == name

    def __str__(self) -> str:
        return f"{self.subject} {self.name} ({self.code})"


FAILED_RESTART = KnownProblem("restart", AcceptedSubject.VERSION, "old")
"""It names no error, because that of a migration tool differs with every release."""


class Accepted(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The failures that one entry has covered. The other audits omit them."""

    entry: KnownProblem
    covers: Annotated[tuple[str, ...], Meta(description="The routes, tests, logged errors and assets.")]
    combinations: tuple[Combination, ...]
    outlasts_rollback: bool = False
    requests: tuple[RouteFailure, ...] = ()


class AcceptanceAudit(Audit, frozen=True, kw_only=True):
    """The known problems that the settings accept."""

    accepted: tuple[Accepted, ...] = ()
    unused: Annotated[tuple[KnownProblem, ...], Meta(description="The entries that matched nothing.")] = ()
    tests_not_run: Annotated[tuple[str, ...], Meta(description="Those that an accepted failure cut off.")] = ()

    def doubts(self) -> list[RunFinding]:
        """Return why a run that would pass is unproven."""
        return [AcceptanceCode.TESTS_CUT_SHORT(test=test) for test in self.tests_not_run]

    @property
    def covers_restart(self) -> bool:
        return any(accepted.entry.key == FAILED_RESTART.key for accepted in self.accepted)

    def after_migration(self) -> set[tuple[str, str, int]]:
        """Return the method, route and status of the old version's accepted failures on the new schema."""
        failures = (request for accepted in self.accepted for request in accepted.requests)
        return {
            (failure.method, failure.route, failure.status)
            for failure in failures
            if failure.combination is Combination.OLD
        }


def fits(pattern: str, path: str) -> bool:
    """`*` matches within a segment of the path, and `**` across segments."""
    expression = "".join(_as_expression(part) for part in re.split(r"(\*+)", pattern))
    return re.fullmatch(expression, path) is not None


def _as_expression(part: str) -> str:
    if part == "*":
        return "[^/]*"
    return ".*" if "*" in part else re.escape(part)
