"""Fabricated results of releases from shop:1 to shop:2."""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence
from typing import Any

from msgspec import structs

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.combinations import OF_A_RELEASE, Combination, Outcome
from pytest_swarm.analysis.audits.release.release import MigrationRun, ReleaseAudit, ReleasedService
from pytest_swarm.analysis.audits.release.replay import MissingAsset, ReplayAudit, RouteFailure, RouteResult
from pytest_swarm.analysis.audits.release.schema import SchemaAudit, SchemaChange
from pytest_swarm.analysis.audits.release.services import LoggedException, ServiceFailure, ServicesAudit
from pytest_swarm.analysis.audits.release.skew import LoggedError, Method, SkewAudit, SkewProblem
from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.loss_groups import group_losses
from pytest_swarm.analysis.phases import Operation, split_into_phases
from pytest_swarm.measure.result import ChangeOutcome, Result
from tests.unit.pytest_swarm import proofs
from tests.unit.pytest_swarm.books import record
from tests.unit.pytest_swarm.rollouts import STARTED, load_run, revised
from tests.unit.pytest_swarm.verdicts import counted

MISSING = "UndefinedColumn: column grants.legacy_code does not exist"
DROPPED = SchemaChange(kind="column-dropped", service="db", database="app", table="grants", column="legacy_code")
UNUSED = SchemaChange(kind="table-dropped", service="db", database="app", table="sessions")
MIGRATION, UPDATE, ROLLBACK = (
    Operation(name, STARTED + start, STARTED + start + 5)
    for name, start in (("migration", 5), ("update", 15), ("rollback", 25))
)
RELEASE = ReleaseAudit(
    services=(ReleasedService("web", "shop:1", "shop:2"), ReleasedService("worker", "shop:1", "shop:2")),
    migrations=(MigrationRun("migrate", "shop:2", False, 5.0),),
)
BROKEN = (Combination.OLD, Combination.OLD_WRITES, Combination.OLD_RESTARTED, Combination.ROLLED_BACK)


def release(
    audits: Audits = Audits(),  # noqa: B008 - frozen
    *losses: tuple[Cause, range],
    budget: str = "lost=0",
    operations: Sequence[Operation] = (MIGRATION, UPDATE, ROLLBACK),
    failure: str = "",
) -> Result:
    """Ten requests a second for 35 s. Each cause has the tenths of a second in which its requests were lost."""
    causes = {tenth: cause for cause, tenths in losses for tenth in tenths}
    records = [_request(tenth, causes.get(tenth)) for tenth in range(350)]
    ledger = balance(records, [], split_into_phases(STARTED, STARTED + 35, operations), len(records))
    by_id = {each.record.request_id: each for each in ledger.losses}
    findings = [
        proofs.found(cause, len(own), (), "Do this.", losses=[by_id[records[each].request_id] for each in own])
        for cause, own in losses
    ]
    audits = revised(Audits(release=RELEASE).merged(audits))
    return dataclasses.replace(
        load_run(ledger, operations, budget=budget),
        verdicts=tuple(Budget.parse(budget).judge(ledger, *counted(audits, budget))),
        inferred=tuple(findings),
        audits=audits,
        change=ChangeOutcome(failure),
    )


def of_one_service(run: Result) -> Result:
    """The same run, if its release had changed only the first service. No mix is then missing."""
    changed = structs.replace(run.audits.release, services=run.audits.release.services[:1])
    return dataclasses.replace(run, audits=structs.replace(run.audits, release=changed))


def _request(tenth: int, cause: Cause | None):
    fate = "answered" if cause is None else "reset" if callable(cause.advice) else "http-error"
    one = record(tenth + 1, fate, at=STARTED + tenth / 10, seconds=0.05)
    return dataclasses.replace(one, path="/grants", status={"answered": 200, "http-error": 500}.get(fate))


def logged(run: Result, line: str, version: str = "shop:1") -> Result:
    """Add the exception that a task logged for the largest group of losses."""
    group = group_losses(run.ledger.losses)[0]
    exception = LoggedException(requests=group.what, count=group.count, version=version, task="web.1", line=line)
    failures = run.audits.services.failures if run.audits.services else ()
    services = ServicesAudit(watched=("web",), failures=failures, exceptions=(exception,))
    return dataclasses.replace(run, audits=revised(run.audits.merged(Audits(services=services))))


def crash(service: str, version: str, when: str, line: str, **details: Any) -> ServicesAudit:
    failure = ServiceFailure(
        service=service, version=version, how="crashed", when=when, tasks=2, status="exit code 1", line=line, **details
    )
    return ServicesAudit(watched=("web", "worker"), failures=(failure,))


def checked(*problems: SkewProblem, routes: int = 3, assets: int = 0, restart_failure: str = "") -> dict[str, object]:
    """Return the audits of a replay in which the routes of these problems fail."""
    failures = [
        RouteFailure(
            method=name.split()[0],
            route=name.split()[1],
            combination=combination,
            version="shop:1" if problem.version == "old" else "shop:2",
            status=500,
            detail="returns 500 instead of 200",
            exception=problem.errors[0].line if problem.errors else "",
        )
        for problem in problems
        for name in problem.routes
        for combination in problem.combinations
    ]
    names = [(each.method, each.route) for each in failures] + [("GET", f"/pages/{n}/edit") for n in range(routes)]
    failed = {(each.method, each.route, each.combination) for each in failures}
    rows = [
        RouteResult(
            method=method,
            route=route,
            cells={
                each: Outcome.FAILED if (method, route, each) in failed else Outcome.PASSED for each in OF_A_RELEASE
            },
        )
        for method, route in list(dict.fromkeys(names))[:routes]
    ]
    versions = {"old": "shop:1", "new": "shop:2"}
    return {
        "skew": SkewAudit(**versions, methods=(Method.REPLAY,), combinations=OF_A_RELEASE, problems=problems),
        "replay": ReplayAudit(
            **versions,
            combinations=list(OF_A_RELEASE),
            routes=rows,
            failures=failures,
            excluded=[],
            restart_failure=restart_failure,
            missing_assets=[MissingAsset(path=f"/static/chunk-{n}.js", status=404) for n in range(assets)],
        ),
    }


def problem(cause: str, *routes: str, version: str = "old", line: str = "", combinations=BROKEN) -> SkewProblem:
    errors = [LoggedError(service="web", version=version, line=line, combinations=combinations)] if line else []
    return SkewProblem(
        cause=cause,
        message=f"the message of {cause}",
        fix=f"the fix of {cause}",
        combinations=combinations,
        version=version,
        routes=routes,
        errors=tuple(errors),
        outlasts_rollback=cause == "new-data",
    )


def dropped_column() -> Result:
    """One fault that the load, the replay, the logs, a worker and the schema all show."""
    audits = Audits(
        **checked(problem("migration", "GET /grants", "POST /grants", line=MISSING)),
        services=crash("worker", "shop:1", "after the migration", f"psycopg.errors.{MISSING}"),
        schema=SchemaAudit(compared=("db",), changes=(UNUSED, DROPPED)),
    )
    losses = (Cause.OLD_VERSION_MIGRATED, range(100, 170)), (Cause.NO_WAY_BACK, range(300, 350))
    return logged(release(audits, *losses), MISSING)


def three_problems() -> Result:
    """Fifty routes, and many missing assets."""
    admin = [f"GET /admin/grants/*/{name}" for name in ("edit", "history", "delete", "usage", "preview", "copy")]
    problems = (
        problem("migration", "GET /grants", *admin, line=MISSING),
        problem(
            "old-data", "GET /cart", version="new", line="KeyError: 'cents'", combinations=(Combination.OLD_WRITES,)
        ),
        problem("address", version="", combinations=(Combination.NEW,)),
    )
    audits = Audits(**checked(*problems, routes=50, assets=23), schema=SchemaAudit(changes=(DROPPED, UNUSED)))
    return release(audits, (Cause.OLD_VERSION_MIGRATED, range(100, 170)))
