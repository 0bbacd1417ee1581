"""The metrics that a budget can limit: their keys, units and defaults. Pure."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Literal

from swarm_loadgen.record import LOST_CLASSES, ClientRecord
from swarm_loadgen.user_file.accepted import route_of

if TYPE_CHECKING:
    from pytest_swarm.analysis.held_connections import WebSockets
    from pytest_swarm.analysis.ledger import Ledger

Unit = Literal["count", "ratio", "seconds"]

COMMON_PERCENTILES = ("p50", "p90", "p95", "p99")
PERCENTILE = re.compile(r"p([1-9][0-9]?)")
DOWNTIME = "downtime"
_SERVICE_NAME = re.compile(r"\w[\w.-]*", re.ASCII)
UNEXPECTED_KEY = "unexpected_losses"
"""The lost requests that no fault or crash explains."""
CLASS_KEYS = tuple(name.replace("-", "_") for name in LOST_CLASSES)
OF_LOSSES = frozenset({"ratio", "seconds_with_loss", UNEXPECTED_KEY, *CLASS_KEYS})
"""The keys that count lost requests in another way than `lost`."""
OF_ALL_LOSSES = frozenset({"lost", "longest_gap", *OF_LOSSES}).difference(CLASS_KEYS)


@dataclasses.dataclass(frozen=True)
class Metric:
    """A metric that a budget can limit. `read` returns None if the run did not measure it; `missing` explains why."""

    unit: Unit
    read: Callable[[Ledger], float | None]
    missing: str = ""
    default: float | None = None


def _audited(missing: str, default: float | None = None, unit: Unit = "count") -> Metric:
    return Metric(unit, lambda _: None, missing, default)


def _class_count(name: str) -> Metric:
    return Metric("count", lambda ledger: ledger.counts[name])


def _percentile(percent: int) -> Metric:
    return Metric("seconds", lambda ledger: ledger.percentile(percent), "no request succeeded")


def _of_websockets(unit: Unit, read: Callable[[WebSockets], float]) -> Metric:
    return Metric(unit, lambda run: read(run.websockets) if run.websockets else None, _NO_WEBSOCKETS)


def _of_streams(unit: Unit, read: Callable[[WebSockets], float]) -> Metric:
    return Metric(unit, lambda run: read(run.streams) if run.streams else None, "no response was an event stream")


LOCK_KEY = "migration_lock"
"""The longest wait of a request for a migration's lock."""
LOCK_SECONDS = 10.0
ABANDONED_KEY = "abandoned"
ROUTES_KEY = "routes_failed"
ASSETS_KEY = "assets_missing"
ERRORS_KEY = "errors_logged"
TESTS_KEY = "tests_failed"
SERVICES_KEY = "services_failed"
QUEUES_KEY = "queues_stalled"
JOBS_FAILED_KEY = "jobs_failed"
JOBS_LOST_KEY = "jobs_lost"
EFFECTS_KEY = "effects_changed"
VIOLATIONS_KEY = "policy_violations"
MIN_REPLICAS_KEY = "min_replicas"
"""The fewest tasks of the measured service that must serve. It is the only lower limit."""
UNRECOVERED_KEY = "unrecovered"
"""What is still wrong on the nodes after the faults of a test."""
ROWS_KEY = "rows_lost"
ROLLBACK_KEY = "rollback_unsafe"
REFUSED_KEY = "deploy_refused"
HIDDEN_KEY = "hidden_losses"
"""The services at which Docker's swarm mode would have lost requests that `swarmd` has kept."""
RESPONSES_KEY = "responses_changed"
NOT_RUN_KEY = "code_not_run"
"""The share of a release's changed functions that did not run."""
FAILOVER_KEY = "failover"
STALE_KEY = "dns_stale"
DNS_KEYS = ("dns_wrong", STALE_KEY, "dns_incomplete", "dns_gaps")
ORCHESTRATION_KEYS = {
    **dict.fromkeys(DNS_KEYS, "no DNS watch saw a change: watch tasks.SERVICE while its tasks change"),
    FAILOVER_KEY: "no fault led to a new leader: kill or isolate the leader",
}
"""The keys that need no load."""
_NO_REPLAY = "no visit was replayed, and no Locust file swept"
_NO_SWEEP = "no Locust file was swept"
_NO_JOB = "no swept Locust file caused a job in a broker or a table"
_NO_LOCUSTFILE = "the load ran no Locust file"
_NO_DNS_CHANGE = f"during the load, {ORCHESTRATION_KEYS[STALE_KEY]}"
AUDIT_KEYS: Mapping[str, Metric] = {
    REFUSED_KEY: _audited("no stack was released", default=0),
    "statements_failed": _audited("no SQL of the tests was replayed", default=0),
    SERVICES_KEY: _audited("the services of a stack were not watched", default=0),
    **{f"writes_{fate}": _audited("no write was read back", default=0) for fate in ("lost", "late", "duplicated")},
    "schema_changes": _audited("no database schema was compared"),
    ROWS_KEY: _audited("no database was compared", default=0),
    LOCK_KEY: _audited("no database was watched during a migration", default=LOCK_SECONDS, unit="seconds"),
    **dict.fromkeys(("dns_wrong", STALE_KEY), _audited(_NO_DNS_CHANGE, default=0)),
    **dict.fromkeys(("dns_incomplete", "dns_gaps"), _audited(_NO_DNS_CHANGE)),
    FAILOVER_KEY: _audited(f"during the load, {ORCHESTRATION_KEYS[FAILOVER_KEY]}", unit="seconds"),
    **dict.fromkeys(("task_errors", "routes_rejected"), _audited(_NO_LOCUSTFILE, default=0)),
    ROUTES_KEY: _audited(_NO_REPLAY, default=0),
    ERRORS_KEY: _audited("no version combination was tested", default=0),
    TESTS_KEY: _audited("no tests were rerun", default=0),
    ASSETS_KEY: _audited(_NO_REPLAY, default=0),
    **dict.fromkeys((QUEUES_KEY, ROLLBACK_KEY), _audited(_NO_SWEEP, default=0)),
    **dict.fromkeys(("routes_changed", "routes_slower"), _audited(_NO_SWEEP)),
    **dict.fromkeys((JOBS_FAILED_KEY, JOBS_LOST_KEY, EFFECTS_KEY), _audited(_NO_JOB, default=0)),
    RESPONSES_KEY: _audited("no twins of the old and the new version were compared"),
    MIN_REPLICAS_KEY: _audited("only a load on a service in a swarm counts its replicas"),
    VIOLATIONS_KEY: _audited("no update replaced a task during the load, or not every step of it was observed"),
    UNEXPECTED_KEY: _audited("only a load on a service in a swarm knows its faults"),
    UNRECOVERED_KEY: _audited("only a test on a local cluster checks the recovery", default=0),
    ABANDONED_KEY: _audited("only the fixture `load` and `check` test the shutdown", default=0),
    NOT_RUN_KEY: _audited("it is not known which of the changed code ran", unit="ratio"),
    HIDDEN_KEY: _audited("only a load on a service in a swarm knows its orchestrator", default=0),
}
"""The keys that the checks measure, each with the reason why a run may lack it. One line here declares a key."""
_NO_LOG = "the service does not log its requests"
_NO_WEBSOCKETS = "no WebSocket was opened: add websocket= or --websocket"
METRICS: Mapping[str, Metric] = {
    "lost": Metric("count", lambda ledger: ledger.lost, default=0),
    "duplicates": Metric("count", lambda ledger: ledger.duplicates if ledger.is_logged else None, _NO_LOG, default=0),
    "ratio": Metric("ratio", lambda ledger: ledger.lost / ledger.sent if ledger.sent else None, "nothing was sent"),
    "seconds_with_loss": Metric("count", lambda ledger: ledger.seconds_with_loss),
    "longest_gap": Metric("seconds", lambda ledger: ledger.longest_gap),
    "slowest": _percentile(100),
    "update": Metric("seconds", lambda ledger: ledger.operations_seconds),
    **{name.replace("-", "_"): _class_count(name) for name in LOST_CLASSES},
    "changed": Metric("count", lambda ledger: ledger.changed),
    "websockets_cut": _of_websockets("count", lambda websockets: len(websockets.cuts)),
    "websockets_dropped": _of_websockets("count", lambda websockets: websockets.dropped),
    "websocket_gap": _of_websockets("seconds", lambda websockets: websockets.longest_gap),
    "streams_cut": _of_streams("count", lambda streams: len(streams.cuts)),
    "streams_dropped": _of_streams("count", lambda streams: streams.dropped),
    "stream_gap": _of_streams("seconds", lambda streams: streams.longest_gap),
    **AUDIT_KEYS,
}
_OF_A_RESTART = Metric("seconds", lambda _: None, "only the fixture `load` and `check` observe restarts")
BY_SUBJECT = (ROWS_KEY, QUEUES_KEY, EFFECTS_KEY)
"""The default of these keys judges each subject by itself. That of the others judges their total."""
WITH_SUBJECTS = (
    DOWNTIME,
    "lost",
    "writes_lost",
    ROUTES_KEY,
    "routes_rejected",
    ERRORS_KEY,
    JOBS_FAILED_KEY,
    *BY_SUBJECT,
)
"""Each of these can name a subject, as in `rows_lost.orders`. A harm names its own in `Harm.count`."""
DEFAULTS: Mapping[str, float] = {key: each.default for key, each in METRICS.items() if each.default is not None}
"""Confirmed harm fails a run, unless its budget names the key."""


def subject_key(key: str, subject: str) -> str:
    """Return the key of one subject. It has no comma, which separates the limits of an option."""
    return f"{key}.{' '.join(subject.replace(',', ' ').split())}" if subject else key


def loss_key(record: ClientRecord) -> str:
    return subject_key("lost", route_of(record))


def downtime_key(service: str) -> str:
    return f"{DOWNTIME}.{service}"


def is_downtime_key(key: str) -> bool:
    name, _, service = key.partition(".")
    return name == DOWNTIME and _SERVICE_NAME.fullmatch(service) is not None


def is_broken_by_downtime(key: str) -> bool:
    """Whether a restart can exceed this key's limit without losing a request."""
    return key == "longest_gap" or is_latency_key(key) or is_downtime_key(key)


def has_subject(key: str) -> bool:
    name, _, subject = key.partition(".")
    return is_downtime_key(key) if name == DOWNTIME else name in WITH_SUBJECTS and bool(subject)


def is_latency_key(key: str) -> bool:
    return key == "slowest" or PERCENTILE.fullmatch(key) is not None


def is_figure(name: str) -> bool:
    return name in METRICS or is_downtime_key(name) or PERCENTILE.fullmatch(name) is not None


def figures_of(ledger: Ledger) -> dict[str, float | None]:
    """Return the metrics of a run by budget key, with only the common percentiles."""
    keys = [key for key in (*METRICS, *COMMON_PERCENTILES) if key not in AUDIT_KEYS]
    return {key: metric_of(key).read(ledger) for key in keys}


def metric_of(key: str) -> Metric:
    if is_downtime_key(key):
        return _OF_A_RESTART
    match = PERCENTILE.fullmatch(key)
    return _percentile(int(match[1])) if match else METRICS[key.partition(".")[0]]
