"""Compares a loss of rows with what a twin loses, in a release of the old version over itself or of the new one."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.audits.release.schema import VanishedRows
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.schema.lost_values import lost_values
from pytest_swarm.checks.schema.probes import read_values
from pytest_swarm.checks.schema.row_counts import Count, Counts
from pytest_swarm.checks.schema.row_history import FEW_ROWS, Reading, as_audit, vanished_rows
from pytest_swarm.stack.database.container_access import Container
from pytest_swarm.stack.database.schemas import Schemas

_Step = tuple[Mapping[str, Counts], Mapping[str, Counts]]


class Rerelease(NamedTuple):
    """The readings of a twin, each by service. One that could not be read is missing."""

    unstarted: Mapping[str, Counts]
    """When only its stores ran."""
    started: Mapping[str, Counts]
    aged: Mapping[str, Counts]
    """After the Locust tasks, and a wait."""
    migrated: Mapping[str, Counts]
    restarted: Mapping[str, Counts]

    @property
    def steps(self) -> list[_Step]:
        """The readings around its start, its migration and its restart."""
        return [(self.unstarted, self.started), (self.aged, self.migrated), (self.migrated, self.restarted)]


def counts_in(containers: Iterable[Container], confidential: Collection[str]) -> dict[str, Counts]:
    """Find the databases in these containers, and read their rows."""
    schemas = Schemas(lambda: containers, confidential)
    schemas.read_before()
    return read_values(schemas)[0]


def is_housekeeping(loss: VanishedRows, readings: Sequence[Reading], control: Rerelease) -> bool:
    """Whether the old version deletes from that table too, and the release has kept the rows that this one keeps."""
    restarted = control.restarted.get(loss.service, {})
    name = loss.database, loss.table
    if not (name in restarted and _recurs(loss, control.steps)):
        return False
    keys = _untouched(readings[0].counts.get(name), restarted[name])
    narrowed = [
        each._replace(counts={**each.counts, name: _only(each.counts[name], keys)}) if name in each.counts else each
        for each in readings
    ]
    return not any(is_like(each, loss) for each in vanished_rows(loss.service, narrowed))


def may_be_of_users(loss: VanishedRows, control: Rerelease) -> bool:
    """Whether the load's users may have deleted the rows. A steady time misses those that live only for a moment."""
    is_few = not loss.column and loss.rows < FEW_ROWS and loss.step is not State.ROLLBACK
    return is_few and not _recurs(loss, control.steps)


def is_kept(loss: VanishedRows, before: Mapping[str, Counts], after: Mapping[str, Counts]) -> bool:
    """Whether both readings have that table, and it has lost no row between them."""
    is_read = all((loss.database, loss.table) in reading.get(loss.service, {}) for reading in (before, after))
    return is_read and not _recurs(loss, [(before, after)])


def _recurs(loss: VanishedRows, steps: Iterable[_Step]) -> bool:
    pairs = [(before.get(loss.service, {}), after[loss.service]) for before, after in steps if after.get(loss.service)]
    return any(is_like(as_audit(loss.service, each, loss.step), loss) for pair in pairs for each in lost_values(*pair))


def is_like(one: VanishedRows, other: VanishedRows) -> bool:
    return (one.service, one.database, one.subject) == (other.service, other.database, other.subject)


def _untouched(original: Count | None, twin: Count) -> set[str]:
    """Return the keys of the rows that the stack had before the release, and that its twin still has."""
    rows = list((twin.sample or {}).items())
    # New rows push the last ones out of a sample.
    rows = rows if twin.is_whole else rows[: len(rows) // 2]
    return {key for key, row in rows if original and (original.sample or {}).get(key) == row}


def _only(table: Count, keys: Collection[str]) -> Count:
    rows = {key: row for key, row in (table.sample or {}).items() if key in keys}
    return table._replace(rows=len(rows), sample=rows, newest=rows, is_whole=True)
