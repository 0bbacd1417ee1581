"""Recognises the migrations that a Compose file does not declare as one-shot services. Pure.

A *dormant* service is one that `docker compose up` does not start: its profile is inactive, or it has 0 replicas.
"""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Collection, Mapping, Sequence

from pytest_swarm.analysis.audits.release.release import SkippedMigration
from pytest_swarm.cluster.compose.selection import LEFT_OUT, NOT_CHOSEN
from pytest_swarm.cluster.compose.translation import Body, note
from pytest_swarm.runtime.nested import lookup
from pytest_swarm.stack.release_plan import ReleaseRequest, repository_of

_NAME = re.compile(r"(?:.*[-_.]|db)?migrat(?:e|ions?|or)(?:[-_.](?:db|database|job|schema|up))?")
_COMMAND = re.compile(
    r"\bmigrat(?:e|ions?)\b(?!/)|\b(?:alembic|db)\b.* upgrade\b|\bdb[: ](?:prepare|push)\b"
    r"|\b(?:dbmate|goose|liquibase)\b.* up(?:date)?\b"
)
_OTHER_PURPOSE = re.compile(
    r"(?:^|[-_: ])(?:check|create|down|downgrade|fresh|generate|lint|make|new|reset|revert|rollback|status|undo"
    r"|(?:py)?tests?)(?:$|[-_: ])"
)
_SCHEMA_CHANGE = re.compile(
    r"\b(?:alter|create|drop|rename)\s+(?:unique\s+)?(?:table|index|view|type)\b", re.IGNORECASE
)
_IDLE = re.compile(r"\s*(?:exec )?(?:sleep|tail)\b")
_SETUP_NAME = re.compile(r"(?:.*[-_.])?(?:init|initdb|seed|seeder|setup|prestart|bootstrap)(?:[-_.].*)?")
_NOT_THE_APPLICATION = re.compile(
    r"(?:tiger|topology|cron|_timescaledb\w*)\..*|(?:.*\.)?(?:spatial_ref_sys|schema_migrations|ar_internal_metadata"
    r"|django_migrations|alembic_version)"
)
"""The tables of extensions, and those that a framework creates when it looks for pending migrations."""
_JOB = "is a job that no service awaits"
_BY_OPTION = {NOT_CHOSEN: "is not among --services", LEFT_OUT: "is excluded"}
_NEVER_RUN = (_JOB, _BY_OPTION[LEFT_OUT])


@dataclasses.dataclass(frozen=True)
class DormantPlan:
    """What becomes of the dormant services."""

    run: str = ""
    """The service to run as a one-shot service, if any."""
    skipped: tuple[SkippedMigration, ...] = ()
    """Empty if another migration runs."""
    notes: tuple[str, ...] = ()
    runner: str = ""
    """The service of --run-in, if it only runs tests, and no migration."""


def appears_to_migrate(name: str, body: Body) -> bool:
    """Whether its name or its last command says so. In `migrate && serve`, the service is a server."""
    last = _commands(body)[-1]
    if body.get("ports") or _IDLE.match(last) or _OTHER_PURPOSE.search(f"{name} {last}"):
        return False
    return bool(_NAME.fullmatch(name.lower()) or _COMMAND.search(re.sub(r" -\S+", "", last)))


def is_setup(name: str, body: Body) -> bool:
    """Whether the service appears to migrate or fill a database, and nothing says that it should keep running."""
    is_lasting = body.get("restart") in ("always", "unless-stopped") or any(map(body.get, ("ports", "deploy")))
    return not is_lasting and bool(_SETUP_NAME.fullmatch(name.lower()) or appears_to_migrate(name, body))


def has_application_tables(tables: Mapping[str, Sequence[str]], preferred: Collection[str]) -> bool:
    """The `preferred` services decide if any has a database: an identity provider has its own."""
    own = tables.keys() & set(preferred) or tables.keys()
    return any(not _NOT_THE_APPLICATION.fullmatch(table) for name in own for table in tables[name])


def may_migrate(name: str, body: Body) -> bool:
    """Whether its name or any of its commands says so, whatever else it does."""
    commands = (re.sub(r" -\S+", "", command) for command in _commands(body) if "test" not in command)
    has_command = any(map(_COMMAND.search, commands))
    return bool(_NAME.fullmatch(name.lower()) or has_command) and not _OTHER_PURPOSE.search(name)


def is_schema_change(command: Sequence[str]) -> bool:
    """Whether the command contains the change itself, and so does the same in either version."""
    return bool(_SCHEMA_CHANGE.search(" ".join(command)))


def _commands(body: Body) -> list[str]:
    parts = (body.get(key) or () for key in ("entrypoint", "command"))
    script = " ".join(part if isinstance(part, str) else " ".join(part) for part in parts)
    return re.split(r"&&|[;\n]", script.strip("; \n").lower())


def is_migration(name: str, body: Body) -> bool:
    """Whether it is safe to run as one. A command alone may be meant for another database."""
    is_lasting = body.get("restart") in ("always", "unless-stopped")
    return bool(_NAME.fullmatch(name.lower())) and appears_to_migrate(name, body) and not is_lasting


def why_dormant(name: str, body: Body, active: Collection[str]) -> str:
    """Complete "the service X ...", or return "" for a service that starts."""
    if name not in active:
        if reason := _BY_OPTION.get("".join(body.get("profiles") or ())):
            return reason
        return f"has the inactive profile {body['profiles'][0]}" if body.get("profiles") else _JOB
    return "has 0 replicas" if 0 in (lookup(body, "deploy.replicas"), body.get("scale")) else ""


def plan_dormant(
    old: Mapping[str, Body],
    new: Mapping[str, Body],
    active: Collection[str],
    request: ReleaseRequest,
    *,
    can_run: bool = True,
) -> DormantPlan:
    """`old` and `new` have the services of all profiles, and `active` names the new ones of the active profiles.

    Only a service with the application's image can hold the release's migration.
    """
    reasons = {name: why for name, body in new.items() if (why := why_dormant(name, body, active))}
    replaced = [
        body.get("image")
        for name, body in new.items()
        if name in request.updates
        or (request.to and body.get("build"))
        or body.get("image") != old.get(name, body).get("image")
    ]
    repositories = {repository_of(image) for image in (*request.images, *replaced) if image}

    def is_updated(body: Body) -> bool:
        return repository_of(body.get("image") or "") in repositories or bool(request.to and body.get("build"))

    found = [name for name, body in new.items() if may_migrate(name, body) and (is_updated(body) or body.get("build"))]
    is_needed = not request.migrate and all(name in reasons for name in found)
    certain = [name for name in found if is_migration(name, new[name]) and is_updated(new[name])]
    run = certain[0] if can_run and is_needed and len(certain) == 1 and reasons[certain[0]] not in _NEVER_RUN else ""
    notes = [f"{run} {reasons.pop(run)}, but runs as the migration: a migration command replaces it"] if run else []
    notes += note("these services do not run: {}", [f"{name} {why}" for name, why in reasons.items()])
    skipped = tuple(SkippedMigration(name, reasons[name]) for name in found if is_needed and not run)
    return DormantPlan(run, skipped, tuple(notes))
