"""Reads the schemas of a stack's databases before and after a change, and compares them."""

from __future__ import annotations

import dataclasses
import re
import threading
from collections.abc import Mapping

from pytest_swarm.audits.schema import SchemaAudit
from pytest_swarm.audits.schema_comparison import Snapshot, breaking_changes
from pytest_swarm.cluster.service_spec import image_of
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.host.engine_client import engine_errors
from pytest_swarm.load.launcher import has_local_network
from pytest_swarm.observers.database_logins import Login
from pytest_swarm.observers.databases import Unreadable, find_servers, read_schema, running_containers
from pytest_swarm.observers.stack_tasks import short_name, stack_services
from pytest_swarm.runtime.one_line import one_line

_READ_SECONDS = 30.0
_NOT_ENTERED = "no command is run in the containers of an existing swarm"
_DATABASE_IMAGE = re.compile(r"(?:.*/)?(?:postgres(?:ql)?|postgis|pgvector|timescaledb|mysql|mariadb)(?:[:@].*)?")


@dataclasses.dataclass
class _Reading:
    """The schemas at one time. Each dictionary is keyed by service; a problem lasts until its schema is read."""

    snapshots: dict[str, Snapshot] = dataclasses.field(default_factory=dict)
    logins: dict[str, Login] = dataclasses.field(default_factory=dict)
    problems: dict[str, str] = dataclasses.field(default_factory=dict)


class StackSchemas:
    """The schemas of a stack. Reading never raises: a database that cannot be read gets a note."""

    def __init__(self, swarm: Swarm, namespace: str) -> None:
        self._swarm = swarm
        self._namespace = namespace
        self._before = _Reading()

    def read_before(self) -> None:
        self._before = self._read(None)

    def compare(self) -> SchemaAudit | None:
        """Read the schemas again, and return what has changed since `read_before`; None without a database."""
        before = self._before
        if not before.snapshots and not before.problems:
            return None
        after = self._read(before.logins) if before.snapshots else _Reading()
        compared = sorted(before.snapshots.keys() & after.snapshots.keys())
        changes = [
            each for name in compared for each in breaking_changes(name, before.snapshots[name], after.snapshots[name])
        ]
        return SchemaAudit(
            compared=tuple(compared), changes=tuple(changes), not_compared=before.problems | after.problems
        )

    def _read(self, logins: Mapping[str, Login] | None) -> _Reading:
        """Read the servers that have `logins`, or all. A client that hangs is left behind with its thread."""
        reading = _Reading(problems=dict.fromkeys(logins or (), "its server is not running"))
        thread = threading.Thread(target=self._fill, args=(reading, logins), name="stack-schemas", daemon=True)
        thread.start()
        thread.join(_READ_SECONDS)
        snapshots = dict(reading.snapshots)
        problems = {name: why for name, why in dict(reading.problems).items() if name not in snapshots}
        return _Reading(snapshots, dict(reading.logins), problems)

    def _fill(self, reading: _Reading, logins: Mapping[str, Login] | None) -> None:
        swarm = self._swarm
        errors: tuple[type[Exception], ...] = (*engine_errors(), Unreadable, RuntimeError, KeyError, ValueError)
        try:
            services = stack_services(swarm, self._namespace)
            if logins is None:
                why = "no server is running in it" if has_local_network(swarm) else _NOT_ENTERED
                named = [each for each in services if _DATABASE_IMAGE.fullmatch(image_of(each["Spec"]))]
                reading.problems |= {short_name(each): why for each in named}
            if not has_local_network(swarm):
                return
            containers = running_containers(swarm, services)
            servers = {short_name(each.container.service): each for each in find_servers(containers)}
        except errors as error:
            reading.problems |= dict.fromkeys(reading.problems, one_line(error))
            return
        wanted = [name for name in servers if logins is None or name in logins]
        reading.problems |= dict.fromkeys(wanted, f"it was not read within {_READ_SECONDS:g} s")
        for name in wanted:
            try:
                found = read_schema(servers[name], containers, set(swarm.confidential), (logins or {}).get(name))
            except errors as error:
                reading.problems[name] = one_line(error)
            else:
                reading.logins[name], reading.snapshots[name] = found[1], found[0]
