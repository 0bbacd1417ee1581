"""Gives the old version its schema and its data, in a swarm and on a plain engine.

The release's migration command may be the schema change itself, or unknown to the old version. So the old version
runs it only if it has no tables.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Sequence
from typing import Protocol

from pytest_swarm.cluster.services.conditions import OperationFailed
from pytest_swarm.cluster.services.one_shot import TaskExit
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.host.engine_client import engine_errors
from pytest_swarm.runtime.messages import Detail
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from pytest_swarm.stack.database.container_access import Container
from pytest_swarm.stack.migrations import is_schema_change
from pytest_swarm.stack.release import MIGRATION_SECONDS

__tracebackhide__ = is_expected
_REMEDY = "if only the new version has its script, guard that, as in sh -c '[ ! -e SCRIPT ] || SCRIPT'"


@dataclasses.dataclass(frozen=True)
class InitialCommands:
    """What gives the old version its schema and its data. The commands run in `service`."""

    service: str = ""
    migrate: tuple[str, ...] = dataclasses.field(default=(), repr=False)
    seeds: Sequence[Sequence[str]] = dataclasses.field(default=(), repr=False)


class OldVersion(Protocol):
    """A stack that is starting. Each back end knows which services must run for a command."""

    def start_for_migration(self) -> None: ...

    def start_for_seeds(self) -> None: ...

    def has_tables(self) -> bool: ...

    def migrate(self, command: Sequence[str]) -> TaskExit: ...

    def seed(self, command: Sequence[str]) -> TaskExit:
        """Run the command in a copy of its service."""

    def server(self) -> Container | None:
        """Return the running container of the commands' service."""


def create_initial_data(
    old: OldVersion, commands: InitialCommands, progress: Callable[[str], None], note: Callable[[str], None]
) -> None:
    """Raises OperationFailed, and whatever `old` raises."""
    name = commands.service
    if commands.migrate and not is_schema_change(commands.migrate):
        old.start_for_migration()
        if old.has_tables():
            note("the old version has tables, so only the new one runs the migration command")
        else:
            progress(Detail("migrating the old version"))
            _migrate(old, commands)
    if commands.seeds:
        old.start_for_seeds()
    for number, command in enumerate(commands.seeds, 1):
        progress(Detail("seeding the old version"))
        ended = old.seed(command)
        if not ended.failure:
            continue
        server = old.server()
        if server is None or not _succeeds_in(server, command):
            raise OperationFailed(ended.explain(f"seed command {number} failed in the old version of {name}"))
        note(f"seed command {number} failed in a copy of {name}, and succeeded in its task")


def _migrate(old: OldVersion, commands: InitialCommands) -> None:
    ended = old.migrate(commands.migrate)
    if not ended.failure:
        return
    message = ended.explain(f"the migration command failed in the old version of {commands.service}")
    first, newline, log = message.partition("\n")
    raise OperationFailed(f"{first}; {_REMEDY}{newline}{log}")


def _succeeds_in(server: Container, command: Sequence[str]) -> bool:
    """Run a command as `docker compose exec` does, because it may call the application at localhost."""

    def has_exited() -> Done[bool] | NotYet:
        code = server.api.exec_inspect(process)["ExitCode"]
        return NotYet("it runs") if code is None else Done(code == 0)

    try:
        process = server.api.exec_create(server.id, list(command), stdout=False, stderr=False)["Id"]
        server.api.exec_start(process, detach=True)
        return wait_until(has_exited, what="the seed command to exit", timeout=MIGRATION_SECONDS, interval=0.3)
    except engine_errors():  # the caller reports the first failure
        return False
