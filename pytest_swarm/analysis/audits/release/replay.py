"""The routes that fail in a combination of the old and the new version. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Annotated

from msgspec import Meta, Struct

from pytest_swarm.analysis.audits.base import Audit
from pytest_swarm.analysis.audits.release.combinations import Combination as Combination
from pytest_swarm.analysis.audits.release.combinations import Outcome as Outcome
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.findings import Code, FindingKind, RunFinding, Severity
from pytest_swarm.runtime.messages import counted

MAX_ASSETS = 300
"""How many scripts and stylesheets a recording holds."""


class ReplayCode(FindingKind):
    NOTHING_REPEATS = Severity.UNPROVEN, "none of the recorded routes can be replayed successfully on the old version"
    ONLY_LOGIN = (
        Severity.UNPROVEN,
        "{refused} of {total} recorded routes only ask for a login: log in with {use.login}, or in your tests",
    )
    SESSION_EXPIRED = (
        Severity.UNPROVEN,
        "the recorded session has expired, so {count} {plural.count:route was|routes were} not replayed: do not log "
        "out, and let sessions last ten minutes",
    )
    MOSTLY_EXCLUDED = (
        Severity.UNPROVEN,
        "{count} of {total} recorded routes fail or do not repeat on the old version, such as {example}",
    )
    MOSTLY_SKIPPED = (
        Severity.UNPROVEN,
        "{count} of {total} routes were skipped in the combination {combination}: raise rate limits and quotas",
    )
    NOT_REPLAYED = Severity.UNPROVEN, "the recording was not replayed after the change"
    ASSETS_FAIL_ON_OLD = (
        Severity.CAVEAT,
        "{count} of {total} scripts and stylesheets fail on the old version, such as {example}: pages may not have "
        "worked during the recording",
    )
    NOT_SIDE_BY_SIDE = Severity.NOTE, "the versions were replayed one after the other, not side by side: {reason}"
    LOCAL_STATE = (
        Severity.NOTE,
        "routes that fail between two tasks of the old version too, as with sessions in memory, were not split "
        "between versions: {count}, such as {routes}",
    )
    NOT_ON_COPIES = (
        Severity.NOTE,
        "{count} {plural.count:route fails|routes fail} on a second task of the old version, so only the stack's own "
        "tasks got {plural.count:it|them}: {routes}",
    )
    RESTART_UNTESTED = Severity.NOTE, "no task of the old version was started after the migration: {reason}"
    NEW_TESTS_FAILED = (
        Severity.NOTE,
        "{count} of the new version's own tests failed on it, so its new features may not have written their data",
    )
    CHANGES_NOT_JUDGED = (
        Severity.CAVEAT,
        "{count} changed tests or their requests, such as {example}, do not repeat, so they were not judged on the "
        "other version",
    )
    WRITES_NOT_REPLAYED = (
        Severity.NOTE,
        "{count} recorded {plural.count:write was|writes were} not replayed: {use.allow_writes} allows that",
    )
    RECORDING_LIMITED = Severity.NOTE, "{limit}"


class _OfRoute(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    method: str
    route: Annotated[str, Meta(description="The path and the selectors in its query, with * in place of ids.")]


class RouteResult(_OfRoute, frozen=True, kw_only=True):
    """One row of the matrix."""

    cells: Annotated[dict[Combination, Outcome], Meta(description="The outcome in each combination that was run.")]
    change: Annotated[str, Meta(description="How a successful response differs from the control.")] = ""
    skipped: Annotated[str, Meta(description="Why a step was not judged, unless it depends on a failed one.")] = ""
    is_unproven: Annotated[bool, Meta(description="Whether a rejection may be due to expiry or a quota.")] = False
    is_query: Annotated[bool, Meta(description="Whether the route is a GraphQL query, which is no write.")] = False

    @property
    def has_failed(self) -> bool:
        return Outcome.FAILED in self.cells.values()


class RouteFailure(_OfRoute, frozen=True, kw_only=True):
    """The first failed request of a route in one combination."""

    combination: Combination
    version: Annotated[str, Meta(description="The version that received the request.")]
    status: Annotated[int, Meta(description="0 without a response.")]
    detail: str
    exception: Annotated[str, Meta(description="The relevant line of the log, or the message in the response.")] = ""
    after: Annotated[str, Meta(description="The preceding write, if it went to the other version.")] = ""

    def __str__(self) -> str:
        what = str(self.status) if self.status >= 400 else self.detail
        return ", ".join(filter(None, [f"{self.method} {self.route}", what, self.exception and f"`{self.exception}`"]))


class ExcludedRoute(_OfRoute, frozen=True, kw_only=True):
    """A recorded route that does not repeat on the old version alone."""

    reason: str


class MissingAsset(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A script or stylesheet that the old version's pages load, and the new version does not serve."""

    path: str
    status: Annotated[int, Meta(description="200 for another type of content; 0 without a response.")]

    def __str__(self) -> str:
        what = {0: "no response", 200: "200 with another type of content"}.get(self.status, self.status)
        return f"GET {self.path}, {what}"


class Notice(Struct, frozen=True, forbid_unknown_fields=True):
    """A finding of the replay, before it is rendered."""

    code: str
    params: dict[str, str | int]


def _cause_of(failing: set[Combination], ran: Sequence[Combination]) -> Cause:
    if Combination.OLD in failing:
        return Cause.BOTH_VERSIONS_BROKEN if Combination.NEW in failing else Cause.OLD_VERSION_MIGRATED
    if Combination.UPDATED in failing or (Combination.NEW in failing and Combination.UPDATED not in ran):
        return Cause.NEW_VERSION_BROKEN
    return Cause.NO_WAY_BACK if failing == {Combination.ROLLED_BACK} else Cause.VERSIONS_CLASH


class ReplayAudit(Audit, frozen=True, kw_only=True):
    """The routes of a recorded visit, in each combination of the old and the new version."""

    old: str
    new: str
    combinations: list[Combination]
    routes: list[RouteResult]
    failures: list[RouteFailure]
    excluded: list[ExcludedRoute]
    restart_failure: Annotated[str, Meta(description="Why the old version cannot start after the new one.")] = ""
    missing_assets: list[MissingAsset] = []  # noqa: RUF012 - msgspec copies the default
    is_logged_in: bool = False
    is_replayed: Annotated[bool, Meta(description="False if only the reruns of the tests requested the routes.")] = True
    notices: list[Notice] = []  # noqa: RUF012 - msgspec copies the default
    recording_seconds: float = 0.0
    seconds: Annotated[float, Meta(description="How long the control and all replays took.")] = 0.0

    def headline(self) -> str:
        """Return one line with what failed: routes, the old version's restart, or assets. Empty if nothing did.

        Examples:
            ```python
            import requests


            def test_old_requests_still_work(swarm, record):
                stack = swarm.deploy_stack("compose.yml")
                with record(stack.prepare_release("shop:3")) as recording:
                    requests.get(f"{recording.base_url}/", timeout=10)
                run = recording.replay(rollback=True)
                assert run.result.audits.replay.headline() == "", run.explain()
            ```
        """
        clauses = []
        if self.failures:
            first = self.failures[0]
            count = sum(failure.combination is first.combination for failure in self.failures)
            verb = "fails" if count == 1 else "fail"
            clauses.append(f"{count} of {len(self.routes)} routes {verb} {self.where(first)}: {first}")
        if self.restart_failure:
            clauses.append(f"{self.old} cannot start again after {self.new}: {self.restart_failure}")
        if self.missing_assets and not clauses:
            assets = counted(len(self.missing_assets), "asset")
            clauses.append(f"{self.new} lacks {assets} that pages of {self.old} load: {self.missing_assets[0]}")
        return "; ".join(clauses)

    def findings(self) -> Sequence[RunFinding]:
        found = [ReplayCode[notice.code](**notice.params) for notice in self.notices]
        # A failed route is evidence, however little else was covered.
        has_failed = self.failures or self.restart_failure
        return [finding for finding in found if not (has_failed and finding.severity is Severity.UNPROVEN)]

    def doubts(self) -> list[RunFinding]:
        """Return why a run that would pass is unproven."""
        return [
            Code.ROUTE_NOT_JUDGED(route=f"{route.method} {route.route}") for route in self.routes if route.is_unproven
        ]

    def causes(self) -> dict[tuple[str, str, int | None], Cause]:
        """Return the cause of the load's losses by method, route and status, which are too few to show it."""
        failing: dict[tuple[str, str, int | None], set[Combination]] = {}
        for failure in self.failures:
            failing.setdefault((failure.method, failure.route, failure.status), set()).add(failure.combination)
        return {key: _cause_of(combinations, self.combinations) for key, combinations in failing.items()}

    def by_severity(self) -> list[RouteResult]:
        """Return the routes, the failed and the changed ones first."""
        return sorted(self.routes, key=lambda route: (not route.has_failed, not route.change))

    def where(self, failure: RouteFailure) -> str:
        return failure.combination.describe(self.old, self.new)
