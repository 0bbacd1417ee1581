"""Each rule has a scene that fires it, and a near miss for each of its conditions. A mutation run enforces that."""

from __future__ import annotations

import dataclasses
import math
from collections.abc import Sequence
from dataclasses import replace
from types import ModuleType

import pytest

from pytest_swarm.analysis.causes import cause_rules, circumstances
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.proxies import CADDY, NGINX, TRAEFIK
from pytest_swarm.analysis.causes.proxy_config import Routing
from pytest_swarm.analysis.causes.service_facts import StaleAddress, TaskFacts
from pytest_swarm.analysis.causes.upstream_errors import Failure, UpstreamError
from pytest_swarm.analysis.connection_tracking import TaskPlace
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.phases import Operation, Replacement, split_into_phases
from pytest_swarm.analysis.task_lifetimes import TaskLifetime
from swarm_loadgen.record import Shape
from tests.mutations import mutants
from tests.unit.pytest_swarm.analysis.losses import TWO, UPDATE
from tests.unit.pytest_swarm.books import received, record

OLD = TaskLifetime(1, 0.0, 25.0, task="old")
NEW = TaskLifetime(1, 26.0, math.inf, task="new")
OTHER = TaskLifetime(2, 0.0, math.inf, task="other")
CRASHED = replace(OLD, has_failed=True)
WITHDRAWN = replace(OLD, stop_requested=22.0, finished=35.0)
FAULT = Operation("n2 paused", 20.0, 40.0, is_fault=True)
MIGRATION = Operation("migration", 20.0, 40.0)
REFUSED = {"outcome": "refused", "stage": "connect"}


@dataclasses.dataclass(frozen=True)
class Scene:
    """One lost request. By default, an update from 20 s to 40 s replaces one of two tasks at 25 s."""

    at: float = 28.0
    seconds: float = 0.5
    outcome: str | int = "reset"
    """A request class, or a status."""
    stage: str = "head"
    status: int | None = None
    task: str = ""
    reused: bool = False
    local_port: int | None = None
    """If it is set, all requests use one connection."""
    log: Sequence[int] = ()
    """The requests in the service's log: 0 is the lost one."""
    others: Sequence[tuple[float, str, str | int]] = ((1.0, "", "answered"), (70.0, "", "answered"))
    """The time, the task and the outcome of each further request."""
    tasks: Sequence[TaskLifetime] = (OLD, NEW, OTHER)
    operations: Sequence[Operation] = (UPDATE,)
    skew: Cause | None = None
    users_started: float | None = None
    shape: Shape | None = None
    warmed_up: float = -math.inf


def loss_in(settings: dict, module: ModuleType = circumstances) -> circumstances.Loss:
    """The settings are fields of `Scene` and of `ServiceFacts`."""
    scene = Scene(**{name: value for name, value in settings.items() if name in Scene.__annotations__})
    facts = replace(TWO, **{name: value for name, value in settings.items() if name not in Scene.__annotations__})
    records = []
    led_to = {}
    for number, (at, task, outcome) in enumerate([(scene.at, scene.task, scene.outcome), *scene.others]):
        status = outcome if isinstance(outcome, int) else None
        request = record(number, "http-error" if status else outcome, at=at, seconds=0.1 if number else scene.seconds)
        records.append(replace(request, status=status, local_port=scene.local_port, connected=0.0))
        if task:
            led_to[request.request_id] = TaskPlace(f"web.1.{task}", "n1", "shop:1", frozenset(), 0.0)
    records[0] = replace(records[0], stage=scene.stage, reused=scene.reused, status=scene.status or records[0].status)
    records[0].shape = scene.shape
    events = [received(number, task=f"web.1.{scene.task if number == 0 else 'x'}") for number in scene.log]
    ledger = balance(records, events, split_into_phases(0.0, 99.0, scene.operations), len(records), led_to)
    ledger = replace(ledger, users_started=scene.users_started, untouched_until=scene.warmed_up)
    lost_id = records[0].request_id
    run = module.Circumstances(ledger, scene.tasks, facts, {lost_id: scene.skew})
    return module.Loss(next(entry for entry in ledger.entries if entry.record.request_id == lost_id), run)


CASES = {}


def rule(name: str, fires: dict, cause: Cause, **variants: dict) -> None:
    """Each variant changes the scene that `fires` the rule. It has no cause, unless it names one."""
    CASES[f"{name}-fires"] = (name, fires, cause)
    for variant, changes in variants.items():
        settings = fires | changes
        CASES[f"{name}-{variant}"] = (name, settings, settings.pop("cause", None))


NEW_SERVES = [(32.0, "new", "answered")]
BOTH_SERVE = [(1.0, "old", "answered"), *NEW_SERVES]
PROXIED = {"outcome": 502, "is_proxied": True}
BY_NAME = {"routing": Routing(finds_tasks=False)}
ADDRESSES = {name: TaskFacts(addresses=frozenset({name})) for name in ("old", "new", "other")}
NOT_RECONNECTED = {"stale_addresses": [], "is_lost_to_caller": True, "others": []}
WAITED = {"outcome": "timed-out", "at": 24.0, "seconds": 8.0, "task": "", "has_healthcheck": True}
IN_GAP = {"at": 25.2, "replicas": 1, "tasks": [OLD, NEW]}
NO_ROUTE = IN_GAP | {"outcome": 404, "proxy": TRAEFIK, "shape": Shape(first_words="404 page not found")}


def logged(failure: Failure, upstream: str = "", at: float = 28.0, seconds: float = 0.5) -> dict:
    """The proxy logs the loss. Each task's address is its name."""
    errors = [UpstreamError(at + seconds, failure, upstream)]
    return PROXIED | {"at": at, "seconds": seconds, "upstream_errors": errors, "stops": ADDRESSES}


rule("cause_of", REFUSED, Cause.NOT_LISTENING, no_rule={"at": 21.0, "cause": Cause.UNEXPLAINED})
rule(
    "rejected_by_application",
    {"outcome": 404, "users_started": 0.0},
    Cause.REJECTED,
    built_in_load={"users_started": None},
    server_error={"outcome": 500},
    truncated={"outcome": "truncated", "status": 404},
    only_new_version={"skew": Cause.NEW_VERSION_BROKEN, "cause": Cause.NEW_VERSION_BROKEN},
    of_traefik={"proxy": TRAEFIK, "shape": Shape(first_words="404 page not found")},
    behind_traefik={"proxy": TRAEFIK, "cause": Cause.REJECTED},
    of_go={"shape": Shape(first_words="404 page not found"), "cause": Cause.REJECTED},
)
rule(
    "route_hangs",
    {"outcome": "timed-out", "others": [(1.0, "", "answered")]},
    Cause.HANGS,
    reset={"outcome": "reset"},
    connecting={"stage": "connect"},
    proxied={"is_proxied": True, "cause": Cause.HANGS},
    timeout_of_proxy=logged(Failure.NO_RESPONSE) | {"cause": Cause.HANGS},
    after_the_update={"at": 50.0, "others": NEW_SERVES, "cause": Cause.HANGS},
    maybe_stale={"at": 50.0, "others": NEW_SERVES, "is_proxied": True},
    virtual_ip=BY_NAME | {"at": 50.0, "others": NEW_SERVES, "is_proxied": True, "cause": Cause.HANGS},
    at_its_stop={"at": 24.8, "task": "old"},
    at_a_running_task={"task": "new", "cause": Cause.HANGS},
    across_a_stop={"at": 24.0, "seconds": 30.0, "cause": Cause.HANGS},
    served_after_the_stop={"at": 24.0, "seconds": 30.0, "others": NEW_SERVES},
    recovers={"others": NEW_SERVES},
)
rule("node_died", {"operations": [replace(FAULT, killed=("n2",))]}, Cause.NODE_DIED, alive={"operations": [FAULT]})
rule(
    "stale_address",
    {"stale_addresses": [StaleAddress("web", "api", 24.0, 35.0)]},
    Cause.STALE_ADDRESS,
    fault={"operations": [FAULT]},
    refused=REFUSED,
    never_reconnects=NOT_RECONNECTED | {"cause": Cause.STALE_ADDRESS},
    reconnects=NOT_RECONNECTED | {"is_lost_to_caller": False},
    works_without_it=NOT_RECONNECTED | {"others": NEW_SERVES},
    before_the_exit=NOT_RECONNECTED | {"at": 21.0},
    known_proxy={"proxy": NGINX},
    unknown_proxy=PROXIED | {"cause": Cause.PROXY},
    behind_the_measured_service=PROXIED | {"is_measured": False, "cause": Cause.STALE_ADDRESS},
    no_other_task=IN_GAP,
    error_of_caller={"is_proxied": True, "outcome": 500, "cause": Cause.STALE_ADDRESS},
    earlier={"at": 22.0},
    after_a_success={"at": 71.0},
)
rule(
    "errors_until_first_success",
    {"outcome": 502, "task": "new", "skew": Cause.OWN_FAILURE, "others": NEW_SERVES},
    Cause.NOT_READY,
    no_pattern={"skew": Cause.UNEXPLAINED, "cause": Cause.NOT_READY},
    fault={"operations": [FAULT]},
    version_skew={"skew": Cause.NEW_VERSION_TOO_EARLY},
    outage={"others": [*BOTH_SERVE, (21.0, "old", 500)]},
    error_at_a_stop={"others": [*BOTH_SERVE, (24.8, "old", 500)], "cause": Cause.NOT_READY},
    unrelated_reset={"others": [*BOTH_SERVE, (21.0, "old", "reset")], "cause": Cause.NOT_READY},
    never_serves={"others": []},
    unknown_task={"task": ""},
)
rule(
    "version_skew",
    {"skew": Cause.UNEXPLAINED},
    Cause.UNEXPLAINED,
    no_pattern={"skew": None},
    no_route=NO_ROUTE,
    after_the_next_poll=NO_ROUTE | {"at": 28.0, "cause": Cause.UNEXPLAINED},
    dropped_route=NO_ROUTE | {"tasks": [OLD, NEW, OTHER], "cause": Cause.UNEXPLAINED},
    no_task=PROXIED | IN_GAP,
    with_a_task=PROXIED | {"cause": Cause.UNEXPLAINED},
    own_response=IN_GAP | {"outcome": 500, "cause": Cause.UNEXPLAINED},
    signed_out=PROXIED | IN_GAP | {"outcome": 401, "cause": Cause.UNEXPLAINED},
    fault={"operations": [FAULT]},
    migration={"operations": [MIGRATION], "cause": Cause.DURING_MIGRATION},
    known_in_migration={"operations": [MIGRATION], "skew": Cause.OWN_FAILURE, "cause": Cause.OWN_FAILURE},
)
rule(
    "idle_timeout",
    {"at": 60.0, "seconds": 0.03, "local_port": 50000, "others": [(56.0, "", "answered"), (57.9, "", "answered")]},
    Cause.IDLE_TIMEOUT,
    unknown_connection={"local_port": None},
    handler_ran={"seconds": 0.5},
    response={"outcome": 500},
    connection_of_proxy={"is_proxied": True},
    at_an_exit={"tasks": [replace(OLD, finished=60.0), OTHER]},
    busy_connection={"others": [(59.8, "", "answered")]},
    longer_pause_survived={"others": [(53.0, "", "answered"), (57.9, "", "answered")]},
)
rule(
    "task_crashed",
    {"at": 24.8, "tasks": [CRASHED, NEW, OTHER]},
    Cause.OWN_FAILURE,
    stopped={"tasks": [OLD, NEW, OTHER]},
    earlier={"at": 20.0},
    later={"at": 28.0},
    not_replaced_yet={"at": 28.0, "tasks": [CRASHED, replace(NEW, started=31.0)], "cause": Cause.OWN_FAILURE},
    killed={"operations": [replace(FAULT, replacements=(Replacement("", 24, 30),))], "cause": Cause.TASK_KILLED},
)
rule(
    "no_task_left",
    REFUSED | {"tasks": [OLD]},
    Cause.NO_TASK_LEFT,
    connected={"stage": "head", "outcome": "reset"},
    unknown_tasks={"tasks": []},
    one_left={"tasks": [OLD, OTHER]},
)
rule("injected_fault", {"operations": [FAULT]}, Cause.FAULT, update={"operations": [UPDATE]})
rule(
    "during_migration",
    {"operations": [MIGRATION]},
    Cause.DURING_MIGRATION,
    later={"at": 50.0},
    beside_an_update={"operations": [MIGRATION, UPDATE]},
)
rule(
    "backlog_full",
    {"outcome": "timed-out", "stage": "connect", "task": "other"},
    Cause.BACKLOG_FULL,
    proxied={"is_proxied": True},
    refused=REFUSED,
    connected={"stage": "head"},
    stopped_task={"task": "old"},
    maybe_stopped_task={"task": ""},
    long_after_the_stop={"task": "", "at": 60.0, "cause": Cause.BACKLOG_FULL},
    before_any_task={"task": "", "at": 21.0, "tasks": [NEW]},
)
rule(
    "proxy_refused",
    REFUSED | {"is_entrance": True, "is_measured": False, "tasks": [OLD, NEW]},
    Cause.PROXY_DOWN,
    measured={"is_measured": True},
    at_its_own_port={"is_entrance": False},
    starting={"tasks": [OLD, NEW, OTHER]},
    unchanged={"tasks": [OTHER], "cause": Cause.PROXY_DOWN},
    proxy_is_busy={"outcome": "timed-out"},
)
rule("behind_proxy", {"is_proxied": True, "has_stale_upstreams": True}, Cause.PROXY, direct={"is_proxied": False})
rule(
    "nothing_changed",
    {"operations": []},
    Cause.OWN_FAILURE,
    update={"operations": [UPDATE]},
    error_of_proxy=PROXIED,
    refused_by_new_task=REFUSED,
    refused_much_later=REFUSED | {"at": 60.0, "cause": Cause.OWN_FAILURE},
    at_an_exit={"at": 24.0},
)
rule(
    "no_replica_ready",
    REFUSED | {"replicas": 1, "tasks": [OLD, NEW]},
    Cause.ONE_REPLICA,
    all_at_once={"replicas": 2, "parallelism": 0, "cause": Cause.ALL_REPLICAS},
    not_started_yet={"tasks": [OLD, replace(NEW, started=35.0)], "cause": Cause.ONE_REPLICA},
    connected={"stage": "head", "outcome": "reset"},
    started_first={"tasks": [OLD, replace(NEW, started=24.0)]},
    in_one_poll={"tasks": [OLD, replace(NEW, started=25.0)], "cause": Cause.ONE_REPLICA},
    next_slot_in_one_poll={"tasks": [OLD, replace(NEW, slot=2, started=25.0)], "replicas": 2},
    start_first_in_one_poll={"tasks": [OLD, replace(NEW, started=25.0)], "order": "start-first"},
    before_the_stop={"at": 21.0},
    after_a_success={"at": 33.0, "others": BOTH_SERVE},
    before_the_load={"others": []},
    much_later={"at": 60.0},
    one_serves={"tasks": [OLD, NEW, OTHER]},
)
rule(
    "old_task_not_ready",
    REFUSED | {"task": "other", "others": [(1.0, "other", "refused"), *NEW_SERVES]},
    Cause.NOT_LISTENING,
    no_earlier_loss={"others": NEW_SERVES},
    has_served={"others": [(1.0, "other", "refused"), (2.0, "other", "answered"), *NEW_SERVES]},
    too_old={"at": 31.0},
    never_works={"others": [(1.0, "other", "refused")]},
)
rule(
    "task_stopped",
    {"at": 24.8},
    Cause.STOPPED_BUSY,
    not_connected={"stage": "connect"},
    refused_in_a_locustfile={"outcome": "refused"},
    earlier={"at": 21.0},
    later={"at": 28.0},
    other_task={"task": "other"},
    before_the_exit={"task": "old", "tasks": [WITHDRAWN], "cause": Cause.STOPPED_BUSY},
    error={"outcome": 503, "cause": Cause.ERRORS_WHILE_STOPPING},
    error_of_ingress={"outcome": 502, "cause": Cause.STOPPED_BUSY},
    error_of_proxy=PROXIED | BY_NAME | {"outcome": 503, "cause": Cause.STOPPED_BUSY},
    maybe_stale_proxy=PROXIED,
    never_connected=logged(Failure.NOT_CONNECTED, at=24.8) | BY_NAME,
    timeout={"outcome": "timed-out"},
    timeout_at_the_task={"outcome": "timed-out", "task": "old", "cause": Cause.STOPPED_BUSY},
    errors_go_on={"outcome": 503, "others": [(26.5, "", 503)]},
    cuts_go_on={"others": [(26.5, "", "reset")], "cause": Cause.STOPPED_BUSY},
    log_of_another_service={"reused": True, "log": [1], "is_measured": False, "cause": Cause.STOPPED_BUSY},
    error_without_status={"outcome": "http-error", "cause": Cause.STOPPED_BUSY},
    truncated={"outcome": "truncated", "status": 200, "cause": Cause.STOPPED_BUSY},
    idle={"reused": True, "log": [1], "cause": Cause.CLOSED_IDLE},
    new_connection={"log": [1], "cause": Cause.STOPPED_BUSY},
    no_log={"reused": True, "cause": Cause.STOPPED_BUSY},
    received={"reused": True, "log": [0], "cause": Cause.STOPPED_BUSY},
)
rule(
    "task_starting",
    {"task": "new"},
    Cause.NOT_LISTENING,
    old_task={"task": "other"},
    waited_across_an_exit=WAITED,
    waited_at_the_task=WAITED | {"task": "new", "cause": Cause.HEALTHY_TOO_EARLY},
    waited_later=WAITED | {"at": 28.0, "cause": Cause.HEALTHY_TOO_EARLY},
    slow_error=WAITED | {"outcome": 500, "cause": Cause.HEALTHY_TOO_EARLY},
    waited_without_healthcheck=WAITED | {"has_healthcheck": False, "cause": Cause.NOT_LISTENING},
    no_operation={"task": "other", "operations": [], "warmed_up": 20.0},
    has_served={"others": [(27.0, "new", "answered")]},
    has_served_alone={"others": [(27.0, "", "answered")], "tasks": [OLD, NEW]},
    another_may_have_served={"others": [(27.0, "", "answered")], "cause": Cause.NOT_LISTENING},
    older_outage={"task": "", "others": [(21.0, "", "reset")]},
    older_outage_at_the_task={"others": [(21.0, "", "reset")], "cause": Cause.NOT_LISTENING},
    outage_of_a_gap={"task": "", "tasks": [OLD, NEW], "others": [(24.0, "", "reset")], "cause": Cause.NOT_LISTENING},
    slow_for_the_proxy=logged(Failure.NO_RESPONSE) | {"cause": Cause.NOT_READY},
    before_the_change={"task": "other", "at": 5.0, "cause": Cause.NOT_LISTENING},
    earlier={"at": 21.0},
    error={"outcome": 503, "cause": Cause.NOT_READY},
    healthcheck={"has_healthcheck": True, "cause": Cause.HEALTHY_TOO_EARLY},
    only_old_healthcheck={"has_healthcheck": True, "stops": {"new": TaskFacts()}, "cause": Cause.NOT_LISTENING},
)
rule(
    "left_hanging",
    WAITED,
    Cause.STOPPED_BUSY,
    error={"outcome": 500},
    connecting={"stage": "connect"},
    at_another_task={"task": "other"},
    after_the_exit={"at": 26.0},
    timeouts_go_on={"others": [(30.0, "", "timed-out")]},
)
rule(
    "logged_request_cut",
    {"at": 24.5, "log": [0]},
    Cause.STOPPED_BUSY,
    not_received={"log": [1]},
    received_by_another_service={"is_measured": False},
    earlier={"at": 21.0},
    later={"at": 24.75},
    timeout_at_another_task={"seconds": 9.0, "task": "other"},
    timeout_at_the_task={"seconds": 9.0, "task": "old", "cause": Cause.STOPPED_BUSY},
)
rule(
    "service_removed",
    {"is_removed": True, "tasks": [OLD]},
    Cause.PROXY,
    exists={"is_removed": False},
    earlier={"at": 21.0},
)
rule(
    "caller_logged_cut",
    logged(Failure.CUT, at=24.5),
    Cause.STOPPED_BUSY,
    not_connected=logged(Failure.NOT_CONNECTED, at=24.5),
    another_task=logged(Failure.CUT, "other", at=24.5),
    after_the_exit=logged(Failure.CUT),
    line_of_another_request={"seconds": 2.0},
    sent_late={"tasks": [WITHDRAWN], "cause": Cause.PROXY},
    kept_connection=BY_NAME | {"tasks": [WITHDRAWN], "cause": Cause.STOPPED_BUSY},
    error_of_a_caller={"outcome": 500, "cause": Cause.STOPPED_BUSY},
    passed_on_by_a_proxy={"outcome": 500, "proxy": NGINX},
    no_response={"outcome": "reset"},
)
rule(
    "caller_logged_no_upstream",
    logged(Failure.NO_UPSTREAM) | BY_NAME,
    Cause.MARKED_DOWN,
    not_connected=logged(Failure.NOT_CONNECTED),
    only_old_tasks={"routing": Routing(finds_tasks=True), "cause": Cause.PROXY},
    none_stopped={"routing": Routing(finds_tasks=True), "tasks": [OTHER], "cause": Cause.MARKED_DOWN},
)
rule(
    "caller_logged_address",
    logged(Failure.UNSTATED, "old"),
    Cause.PROXY,
    no_line={"upstream_errors": [], "task": "old"},
    virtual_ip=logged(Failure.UNSTATED, "10.0.0.2"),
    new_task=logged(Failure.NOT_CONNECTED, "new") | {"cause": Cause.NOT_LISTENING},
    running_task=logged(Failure.NOT_CONNECTED, "other") | {"cause": Cause.UNEXPLAINED},
    hanging_task=logged(Failure.NO_RESPONSE, "other") | {"others": [], "cause": Cause.HANGS},
    in_flight=logged(Failure.UNSTATED, "old", at=24.5) | {"cause": Cause.STOPPED_BUSY},
    connecting_at_the_exit=logged(Failure.NOT_CONNECTED, "old", at=24.5) | {"cause": Cause.PROXY},
    address_reused_later={
        "stops": dict.fromkeys(("old", "new"), ADDRESSES["old"]),
        "tasks": [OLD, replace(NEW, started=35.0)],
        "cause": Cause.PROXY,
    },
)
rule(
    "proxy_kept_connecting",
    PROXIED | {"stale_addresses": [StaleAddress("edge", "web", 24.0, 35.0)]},
    Cause.PROXY,
    error_of_task={"outcome": 500},
    earlier={"at": 22.0},
    later={"at": 40.0},
)
rule(
    "replacement_not_serving",
    PROXIED | IN_GAP | {"at": 28.0},
    Cause.ONE_REPLICA,
    no_gap={"tasks": [OLD, NEW, OTHER]},
    never_recovers={"others": [(1.0, "", "answered")]},
    slow={"seconds": 2.0},
    error_of_task={"outcome": 500},
    same_outage={"outcome": 500, "others": [(25.5, "", 500), *NEW_SERVES], "cause": Cause.ONE_REPLICA},
)
rule(
    "between_tasks",
    PROXIED | IN_GAP,
    Cause.ONE_REPLICA,
    one_serves={"tasks": [OLD, NEW, OTHER]},
    replaced={"at": 28.0},
    in_flight={"at": 24.5, "cause": Cause.STOPPED_BUSY},
    refused_at_the_exit={"at": 24.6, "seconds": 0.2, "cause": Cause.ONE_REPLICA},
)
rule(
    "new_tasks_never_reached",
    {"others": []},
    Cause.PROXY,
    before_the_exit={"at": 21.0},
    reached={"others": NEW_SERVES},
    not_listening={"listens": False},
    error_of_task={"outcome": 500},
    virtual_ip=BY_NAME,
    connected={"is_reached_by_caller": True},
)
rule(
    "unlogged_request_cut",
    {"at": 24.5, "outcome": 502},
    Cause.STOPPED_BUSY,
    error_of_task={"outcome": 500},
    later={"at": 28.0},
    logged={"log": [1]},
    never_connected=logged(Failure.NOT_CONNECTED, at=24.5),
    tcp_proxy={"outcome": "reset", "cause": Cause.STOPPED_BUSY},
)
rule(
    "new_task_refused_proxy",
    {"outcome": 502, "is_proxied": True},
    Cause.NOT_LISTENING,
    error_of_task={"outcome": 500},
    slow={"seconds": 2.0},
    much_later={"at": 60.0},
    healthcheck={"has_healthcheck": True},
    virtual_ip=BY_NAME | {"has_healthcheck": True},
    logged=logged(Failure.NOT_CONNECTED) | BY_NAME | {"has_healthcheck": True, "cause": Cause.HEALTHY_TOO_EARLY},
    maybe_stale=logged(Failure.NOT_CONNECTED) | {"has_healthcheck": True},
    logged_by_a_caller=logged(Failure.NOT_CONNECTED) | {"outcome": 500, "cause": Cause.NOT_LISTENING},
    at_a_stop=BY_NAME | {"at": 24.8},
)
rule(
    "stale_upstream",
    PROXIED | {"proxy": TRAEFIK},
    Cause.PROXY,
    timeout={"outcome": "timed-out", "cause": Cause.PROXY},
    before_the_exit={"tasks": [WITHDRAWN], "cause": Cause.PROXY},
    error_of_task={"outcome": 500},
    earlier={"at": 21.0},
    virtual_ip={"proxy": NGINX},
    dns_round_robin={"proxy": NGINX, "is_dnsrr": True, "cause": Cause.PROXY},
    resolves_tasks={"proxy": NGINX, "routing": Routing(finds_tasks=True), "cause": Cause.PROXY},
    much_later={"at": 60.0},
    no_route=NO_ROUTE | {"cause": Cause.PROXY},
    logged=logged(Failure.NOT_CONNECTED) | {"cause": Cause.PROXY},
    not_in_its_log=logged(Failure.NOT_CONNECTED) | {"at": 35.0},
    client_left_first=logged(Failure.NOT_CONNECTED) | {"outcome": "timed-out", "cause": Cause.PROXY},
    by_name=BY_NAME | {"proxy": NGINX},
    seen_at_stale_addresses=BY_NAME | {"has_stale_upstreams": True, "cause": Cause.PROXY},
    resolves_once=BY_NAME | {"proxy": NGINX, "is_dnsrr": True, "cause": Cause.PROXY},
    resolves_each_connection=BY_NAME | {"proxy": CADDY, "is_dnsrr": True},
    application=BY_NAME | {"proxy": None, "is_dnsrr": True},
    own_503={"outcome": 503, "shape": Shape("text/plain", first_words="no available server"), "cause": Cause.PROXY},
    passed_on_503={"outcome": 503, "shape": Shape("text/plain", first_words="warming up")},
    never_recovers={"proxy": NGINX, "others": [], "cause": Cause.PROXY},
)


@pytest.mark.parametrize(("name", "settings", "cause"), CASES.values(), ids=CASES)
def test_a_rule_applies_only_if_all_of_its_conditions_hold(name: str, settings: dict, cause: Cause | None) -> None:
    assert getattr(cause_rules, name)(loss_in(settings)) is cause


def test_each_rule_has_cases_and_a_place_in_the_order() -> None:
    ordered = {rule.__name__ for rule in (*cause_rules.RULES, *cause_rules.PROXY_RULES)}

    assert {name for name, _, _ in CASES.values()} == {*ordered, "cause_of"}


def passes(rules: ModuleType, losses: object) -> bool:
    try:
        return all(
            getattr(rules, name)(loss) is cause for (name, _, cause), loss in zip(CASES.values(), losses, strict=True)
        )
    except (AttributeError, ValueError, LookupError, TypeError):
        return False


def test_no_condition_of_a_rule_can_be_removed() -> None:
    losses = [loss_in(settings) for _, settings, _ in CASES.values()]
    assert passes(cause_rules, losses)

    assert [description for description, mutant in mutants(cause_rules) if passes(mutant, losses)] == []


def has_right_history(module: ModuleType) -> bool:
    """Check what only the choice among services reads."""
    tasks = [OLD, replace(NEW, started=35.0)]
    runs = [loss_in({"tasks": tasks, "others": [(at, "", "answered")]}, module).run for at in (1.0, 30.0, 40.0)]
    return set(runs[0].changes) == {25.0, 35.0} and [len(run.independent_routes) for run in runs] == [0, 1, 0]


def test_no_condition_of_the_circumstances_can_be_removed() -> None:
    def survives(module: ModuleType) -> bool:
        losses = (loss_in(settings, module) for _, settings, _ in CASES.values())
        return passes(cause_rules, losses) and has_right_history(module)

    assert survives(circumstances)
    assert [description for description, mutant in mutants(circumstances) if survives(mutant)] == []
