"""States what a load has tested, so that a zero on one page is not read as a safe release. Pure."""

from __future__ import annotations

from pytest_swarm.runtime.messages import counted
from pytest_swarm.verdict.outcome import Measured
from pytest_swarm.verdict.wording import listed
from swarm_loadgen.config import SAFE_METHODS
from swarm_loadgen.ids import path_without_ids
from swarm_loadgen.masking import is_secret_name
from swarm_loadgen.record import ACCEPTED, ANONYMOUS, UNSENT, WITH_COOKIES, WITH_TOKEN

ROUTES_LISTED = 50
"""How many of the tested routes a report names."""


def tested_by_load(run: Measured) -> str:
    """Return nothing for a load on one page of a service that was not released: its test has asked for just that."""
    if run.service is not None and run.audits.release is None and reads_one_page(run):
        return ""
    routes, writes, is_logged_in = _of_load(run)
    if is_logged_in is None and WITH_COOKIES in _credentials(run):
        # A cookie may hold a login, or only a cart.
        return f"Tested {counted(routes, 'route')}, {counted(writes, 'write')}, with cookies."
    return f"Tested {format_coverage(routes, writes, is_logged_in)}."


def injected_faults(run: Measured) -> str:
    faults = [operation.name for operation in run.operations if operation.is_fault]
    return f"{'Fault' if len(faults) == 1 else 'Faults'}: {listed(faults)}." if faults else ""


def reads_one_page(run: Measured) -> bool:
    """Whether the load only read one page anonymously."""
    routes, writes, is_logged_in = _of_load(run)
    return routes <= 1 and not (writes or is_logged_in)


def has_untested_assets(run: Measured) -> bool:
    """Whether the built-in load got an HTML page. A Locust file and recorded routes decide on their own requests."""
    if run.settings.assets or run.settings.locustfile or run.settings.routes:
        return False
    return any(entry.record.shape and "html" in entry.record.shape.media_type for entry in run.ledger.entries)


def format_coverage(routes: int, writes: int, is_logged_in: bool | None) -> str:
    return f"{counted(routes, 'route')}, {counted(writes, 'write')}, {_login(is_logged_in)}"


def _login(is_logged_in: bool | None) -> str:
    if is_logged_in is None:
        return "login unknown"
    return "logged in" if is_logged_in else "not logged in"


def tested_routes(run: Measured) -> list[str]:
    """Return the method and the path of each route that the verdict counts as tested."""
    if run.audits.replay and run.audits.replay.combinations:
        return [f"{route.method} {route.route}" for route in run.audits.replay.routes]
    return _routes_of_load(run)


def _routes_of_load(run: Measured) -> list[str]:
    if run.settings.routes:
        return sorted({f"{route.method} {route.name}" for route in run.settings.routes})
    records = [entry.record for entry in run.ledger.entries if entry.request_class != UNSENT]
    if run.settings.locustfile is None:
        # The built-in load has one route: its other requests load that page's assets, or read a write back.
        records = records[:1]
    return sorted({f"{record.method} {path_without_ids(record.path.partition('?')[0])}" for record in records})


def _of_load(run: Measured) -> tuple[int, int, bool | None]:
    """Return the routes, the writes, and whether it was logged in, if that is known."""
    records = [entry.record for entry in run.ledger.entries if entry.request_class != UNSENT]
    writes = sum(record.method.upper() not in SAFE_METHODS for record in records)
    has_credentials = any(map(is_secret_name, run.settings.headers))
    is_logged_in = has_credentials or any(record.shape and record.shape.signed_in for record in records)
    routes = _routes_of_load(run)
    if run.settings.routes or run.settings.locustfile is None:
        return len(routes), writes, is_logged_in
    credentials = _credentials(run)
    if is_logged_in or WITH_TOKEN in credentials:
        return len(routes), writes, True
    return len(routes), writes, False if credentials == {ANONYMOUS} else None


def _credentials(run: Measured) -> set[str | None]:
    """Return what the successful requests of a Locust file carried."""
    records = (entry.record for entry in run.ledger.entries if not entry.is_lost)
    return {record.credentials for record in records if record.error != ACCEPTED}
