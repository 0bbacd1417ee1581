"""How a release was checked for version skew, the results of the team's tests, and the causes of failures. Pure."""

from __future__ import annotations

import enum
from collections.abc import Collection, Mapping
from typing import Annotated, Literal

from msgspec import UNSET, Meta, Struct, UnsetType

from pytest_swarm.analysis.audits.base import Audit
from pytest_swarm.analysis.audits.release.combinations import Combination, Outcome
from pytest_swarm.analysis.audits.release.proof import Exercised
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.analysis.findings import FindingKind, RunFinding, Severity

WHOLE_COMMAND = "the test command"
"""The test that stands for the command's exit status. It is the only test of a runner without JUnit XML."""
_ERRORS_SHOWN = 3
_NEW_TO_OLD = {Combination.NEW_WRITES, Combination.ALTERNATING_OLD, Combination.ALTERNATING_NEW}

CauseCode = Literal[
    "second-task",
    "migration",
    "restart",
    "new-data",
    "old-data",
    "services",
    "address",
    "new-version",
    "data-lost",
    "workers",
    "new-requests",
]
CAUSES_BY_CODE: Mapping[CauseCode, Collection[SkewCause]] = {
    "second-task": {SkewCause.SECOND_TASK},
    "migration": {
        *(SkewCause.MIGRATION, SkewCause.MIGRATION_OF_BOTH, SkewCause.STARTUP),
        *(SkewCause.CACHED_SCHEMA, SkewCause.SCHEMA_REFUSED),
    },
    "data-lost": {
        *(SkewCause.DATA_LOST, SkewCause.ROWS_LOST, SkewCause.FILES_LOST),
        *(SkewCause.UNSHARED_FILES, SkewCause.STORE_EMPTIED),
    },
    "workers": {SkewCause.WORKERS},
    "restart": {SkewCause.RESTART},
    "new-data": {SkewCause.NEW_DATA, SkewCause.NEW_SESSIONS},
    "old-data": {
        *(SkewCause.OLD_DATA, SkewCause.OLD_SESSIONS, SkewCause.OLD_PASSWORDS, SkewCause.NULL_IN_ROWS),
        *(SkewCause.OLD_USERS, SkewCause.OLD_RECORDS, SkewCause.OLD_VOLUME),
    },
    "services": {SkewCause.SERVICES},
    "address": {SkewCause.ADDRESS, SkewCause.ASSETS},
    "new-requests": {SkewCause.NEW_REQUEST},
    "new-version": {
        SkewCause.NEW_VERSION,
        SkewCause.NEW_JOBS,
        SkewCause.NEW_ERRORS,
        SkewCause.SCHEMA_MISSING,
        SkewCause.UNKNOWN,
        *(SkewCause.OWN_FAULT, SkewCause.OLD_PAGE, SkewCause.UNSHARED_STATE, SkewCause.RUNNING_TASKS),
        SkewCause.CHANGED_REQUEST,
        SkewCause.CRASHING_REQUEST,
        SkewCause.CHANGED_RESPONSE,
    },
}
CODES = {cause: code for code, causes in CAUSES_BY_CODE.items() for cause in causes}


class Method(enum.StrEnum):
    RERUN = "rerun"
    REPLAY = "replay"


class SkewCode(FindingKind):
    TEST_STOPPED_PASSING = (
        Severity.UNPROVEN,
        "{test} has stopped passing on both versions, because of the release or of its own earlier runs: let it pass "
        "ten times in a row on one database, or pass --skew-method replay",
    )
    REJECTED_BY_OLD = (
        Severity.CAVEAT,
        "new clients must wait for the end of the rollout: for the new tests, {request} on the old version",
    )
    ERROR_RECOVERED = Severity.CAVEAT, "no request, test or job failed, but {error}"
    NOT_CONFIRMED = Severity.CAVEAT, "failures were not compared with a fresh old version: {reason}"


class _SkewPart(Struct, frozen=True, kw_only=True, omit_defaults=True, forbid_unknown_fields=True):
    pass


class TestResult(_SkewPart, frozen=True, kw_only=True):
    """One test of the team's suite. Without JUnit XML, the whole command is one test."""

    __test__ = False
    name: str
    cells: Annotated[dict[Combination, Outcome], Meta(description="The outcome in each combination that was run.")]
    not_judged: Annotated[str, Meta(description="Why it does not count, in some or all combinations.")] = ""
    is_flaky: Annotated[bool, Meta(description="Whether a failure of it did not recur.")] = False
    is_unproven: Annotated[bool, Meta(description="Whether the release may be why it stopped passing.")] = False
    is_outdated: Annotated[
        bool, Meta(description="Whether it fails on the new version, whose own tests change or remove it.")
    ] = False

    @property
    def has_failed(self) -> bool:
        return Outcome.FAILED in self.cells.values()


class TestFailure(_SkewPart, frozen=True, kw_only=True):
    """A failure of a test in one combination."""

    __test__ = False
    name: str
    combination: Combination
    message: str
    requests: Annotated[tuple[str, ...], Meta(description="The last ones before it, each with its version.")] = ()
    route: Annotated[str, Meta(description="That of the last request, if it has failed.")] = ""
    status: Annotated[int, Meta(description="That request's status; 0 without a response.")] = 0


class LoggedError(_SkewPart, frozen=True, kw_only=True):
    """An exception or SQL error that the control did not have."""

    service: str
    version: Annotated[str, Meta(description="`old` or `new`; empty for a service that the release keeps.")]
    line: Annotated[str, Meta(description="With secrets masked.")]
    combinations: tuple[Combination, ...]

    def __str__(self) -> str:
        return f"{' '.join(filter(None, [self.version, self.service]))} logged: {self.line}"


class SkewProblem(_SkewPart, frozen=True, kw_only=True):
    """The failed tests, failed routes and logged errors that have one cause."""

    cause: CauseCode
    message: str
    fix: str
    combinations: tuple[Combination, ...]
    version: Annotated[Literal["old", "new", ""], Meta(description="The version that fails, if it is only one.")] = ""
    tests: Annotated[tuple[TestFailure, ...], Meta(description="The first failure of each.")] = ()
    routes: tuple[str, ...] = ()
    errors: tuple[LoggedError, ...] = ()
    services: Annotated[tuple[str, ...], Meta(description="The workers that ran in both versions at once.")] = ()
    is_of_old_data: Annotated[bool, Meta(description="Whether only data from before the release fails.")] = False
    outlasts_rollback: Annotated[
        bool, Meta(description="Whether an old service fails on what the new version wrote, queued or issued.")
    ] = False


class OldReads(_SkewPart, frozen=True, kw_only=True):
    """The reads that were stable just before the migration, and were repeated with the same sessions."""

    count: int
    expired: Annotated[tuple[str, ...], Meta(description="Routes with a rejection that time may explain.")] = ()
    local: Annotated[tuple[str, ...], Meta(description="Routes that were repeated only on the first task.")] = ()


class SkewAudit(Audit, frozen=True, kw_only=True):
    """How a release was checked for version skew, the results of the team's tests, and the causes of failures."""

    old: str
    new: str
    methods: tuple[Method, ...]
    replay_reason: Annotated[str, Meta(description="Why the tests' requests were replayed.")] = ""
    combinations: tuple[Combination, ...] = ()
    untested: Annotated[dict[Combination, str], Meta(description="Why a combination was not run.")] = {}  # noqa: RUF012
    inapplicable: (
        Annotated[
            tuple[Combination, ...], Meta(description="The untested ones that the release does not pass through.")
        ]
        | UnsetType
    ) = UNSET
    problems: tuple[SkewProblem, ...] = ()
    tests: tuple[TestResult, ...] = ()
    test_failures: tuple[TestFailure, ...] = ()
    other_errors: Annotated[tuple[LoggedError, ...], Meta(description="Those that did not recur.")] = ()
    exercised: Exercised = Exercised()
    old_reads: OldReads | None = None
    recovered_errors: Annotated[
        tuple[LoggedError, ...], Meta(description="Those in a database's log with which nothing failed.")
    ] = ()
    rejected_by_old: Annotated[
        tuple[str, ...], Meta(description="The requests of new and changed tests that an old route rejects.")
    ] = ()
    unconfirmed: Annotated[str, Meta(description="Why no fresh old version could confirm the failures.")] = ""
    is_subset: Annotated[bool, Meta(description="Whether `tests` are only those that cover a slow suite's routes.")] = (
        False
    )
    test_runs: int = 0
    tests_executed: Annotated[int, Meta(description="The sum over all runs, some of which select tests.")] = 0
    test_seconds: Annotated[float, Meta(description="How long all runs of the test command took.")] = 0.0
    seconds: Annotated[float, Meta(description="How long the check took, without the steps of the release.")] = 0.0

    def findings(self) -> list[RunFinding]:
        return [
            *(SkewCode.REJECTED_BY_OLD(request=request) for request in self.rejected_by_old),
            *(SkewCode.ERROR_RECOVERED(error=str(error)) for error in self.recovered_errors[:_ERRORS_SHOWN]),
            *(SkewCode.NOT_CONFIRMED(reason=reason) for reason in [self.unconfirmed] if reason),
        ]

    def doubts(self) -> list[RunFinding]:
        """Return why a run that would pass is unproven."""
        return [SkewCode.TEST_STOPPED_PASSING(test=test.name) for test in self.tests if test.is_unproven]

    def skipped(self) -> set[Combination]:
        """Return the combinations that the release passes through, and that were not run."""
        return set(self.untested).difference(self.inapplicable or ())

    def has_old_accepted_new(self) -> bool:
        """Whether the old version got all that the new one issued. A session ends at its first failure."""
        failing = {combination for problem in self.problems for combination in problem.combinations}
        return _NEW_TO_OLD.isdisjoint(failing | self.skipped())

    def where(self, combination: Combination) -> str:
        return combination.describe(self.old, self.new)
