"""States what a run has tested, so that a zero on one page is not read as a safe release. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable

from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.load.settings import LoadSettings
from swarm_loadgen.ids import path_without_ids
from swarm_loadgen.masking import is_secret_name
from swarm_loadgen.record import UNSENT, ClientRecord

_WRITE_METHODS = ("POST", "PUT", "PATCH", "DELETE")
_MORE = (
    "--explore --login tests the other pages as a user, --run tests what your own tests request, and --read-back "
    "tests that writes are kept"
)


@dataclasses.dataclass(frozen=True)
class Scope:
    """What the requests of a load covered."""

    routes: int
    """Distinct methods and paths, without ids and queries. The assets of a page do not count."""
    is_logged_in: bool | None
    """None if unknown: the records do not show the credentials of a Locust file."""
    writes: int
    """The requests whose method may change data."""

    @property
    def is_minimal(self) -> bool:
        """Whether the load only read one page anonymously."""
        return self.routes <= 1 and not self.is_logged_in and not self.writes

    def __str__(self) -> str:
        login = {True: "logged in", False: "not logged in", None: "login unknown"}[self.is_logged_in]
        return f"{_counted(self.routes, 'route')}, {login}, {_counted(self.writes, 'write')}"


def scope_of(ledger: Ledger, settings: LoadSettings) -> Scope:
    records = [entry.record for entry in ledger.entries if entry.request_class != UNSENT]
    writes = sum(record.method.upper() in _WRITE_METHODS for record in records)
    has_credentials = any(map(is_secret_name, settings.headers))
    is_logged_in = has_credentials or any(record.shape and record.shape.signed_in for record in records)
    if settings.locustfile is None:
        # The built-in load has one route: its other requests load that page's assets, or read a write back.
        return Scope(min(len(records), 1), is_logged_in, writes)
    return Scope(len(_routes(records)), is_logged_in or None, writes)


def scope_line(ledger: Ledger, settings: LoadSettings) -> str:
    """Return the scope for the verdict of `check`."""
    scope = scope_of(ledger, settings)
    return f"scope: {scope}" + (f"; {_MORE}" if scope.is_minimal and not ledger.lost else "")


def _routes(records: Iterable[ClientRecord]) -> set[tuple[str, str]]:
    return {(record.method, path_without_ids(record.path.partition("?")[0])) for record in records}


def _counted(count: int, noun: str) -> str:
    return f"{count or 'no'} {noun}{'' if count == 1 else 's'}"
