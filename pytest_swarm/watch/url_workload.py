"""The workload of `watch`, from the options of the command or the keywords of the fixture. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping, Sequence
from typing import Any

from pytest_swarm.analysis.load_settings import workers
from pytest_swarm.analysis.load_settings.settings import BadLoad, LoadSettings, parse_settings
from pytest_swarm.analysis.load_settings.url import read_url
from pytest_swarm.runtime.messages import Message
from pytest_swarm.watch import rate_selection
from swarm_loadgen.config import SAFE_METHODS
from swarm_loadgen.record import ClientRecord

MIN_RATE = 1
MAX_RATE = 1000
"""For each worker."""
MIN_SECONDS = 0.5
"""The minimum of `after` and `timeout`. A shorter time would contain hardly any requests."""
_LATE_SECONDS = 10.0
"""A machine that builds an image during the deploy may send a request this late."""


@dataclasses.dataclass(frozen=True)
class WatchOptions:
    """The options that only a URL target has. Times are seconds. Raises BadLoad."""

    rate: float | None = None
    """Requests per second; by default, the URL's latency decides."""
    after: float = 5.0
    timeout: float = 10.0

    def __post_init__(self) -> None:
        if not (self.after >= MIN_SECONDS and self.timeout >= MIN_SECONDS):
            raise BadLoad(Message("{name.after} and {name.timeout} must be at least {low} s", low=MIN_SECONDS))


def url_workload(request: Mapping[str, Any], options: WatchOptions) -> LoadSettings:
    """Return a load that repeats this request until it is stopped. Raises BadLoad."""
    timeouts = dict.fromkeys(("connect_timeout", "read_timeout"), options.timeout)
    workload = parse_settings({"rate": rate_selection.FIRST_RATE, "late_after": _LATE_SECONDS, **timeouts, **request})
    highest = MAX_RATE * (workload.workers + workload.remote_workers)
    if options.rate is not None and not MIN_RATE <= options.rate <= highest:
        template = "{name.rate} is {rate:g}: expected {low} to {high} requests per second"
        if options.rate > highest:
            template += ", or more {name.workers}"
        raise BadLoad(Message(template, rate=options.rate, low=MIN_RATE, high=highest))
    assert workload.destination is not None
    try:
        workers.check_url_host(vars(workload), workload.destination.host)
    except ValueError as error:
        raise BadLoad(*error.args) from None
    return workload


def fixed_rate(workload: LoadSettings, options: WatchOptions) -> float | None:
    """Return the request rate, or None if the URL's latency decides."""
    if options.rate is not None:
        return options.rate
    if workload.until is not None or workload.body_seconds:
        return rate_selection.STREAM_RATE
    # Writes are sent no more often than necessary.
    methods = {route.method for route in workload.routes} or {workload.method}
    return None if methods <= set(SAFE_METHODS) and not workload.read_back else rate_selection.FIRST_RATE


def main_requests(records: Sequence[ClientRecord], workload: LoadSettings) -> list[ClientRecord]:
    """Return the requests for all routes, or for the URL itself without its assets."""
    path = workload.shown_path
    return [record for record in records if workload.routes or record.path == path]


def address_of(workload: LoadSettings) -> str:
    """Return the URL without its query, which may contain a secret."""
    url = read_url(workload.url)
    return f"{url.scheme}://{url.host_header}{url.path.partition('?')[0]}"
