"""The faults of a service and its tasks, each with its near misses."""

from __future__ import annotations

from dataclasses import replace

from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.proxies import NGINX, TRAEFIK
from pytest_swarm.analysis.causes.service_facts import StaleAddress, TaskFacts
from pytest_swarm.analysis.causes.upstream_errors import Failure
from pytest_swarm.analysis.phases import Replacement
from pytest_swarm.analysis.task_lifetimes import Drain
from swarm_loadgen.record import Shape
from tests.unit.pytest_swarm.analysis.causes.scenes import (
    BOTH_SERVE,
    BY_NAME,
    CRASHED,
    FAULT,
    IN_GAP,
    MIGRATION,
    NEW,
    NEW_SERVES,
    NO_ROUTE,
    NOT_RECONNECTED,
    OLD,
    OTHER,
    PROXIED,
    REFUSED,
    WAITED,
    WITHDRAWN,
    Cases,
    logged,
)
from tests.unit.pytest_swarm.analysis.losses import UPDATE

DRAINING = REFUSED | {"task": "", "tasks": [WITHDRAWN, NEW], "has_healthcheck": True}
STARTS_FIRST = [replace(OLD, stop_requested=28.0, finished=35.0), replace(NEW, begun=22.0, started=28.0)]
CASES = Cases()
fault = CASES.add

fault("refusal", REFUSED, Cause.NOT_LISTENING, no_fault={"at": 21.0, "cause": Cause.UNEXPLAINED})
fault(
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
fault(
    "route_hangs",
    {"outcome": "timed-out", "others": [(1.0, "", "answered")]},
    Cause.HANGS,
    reset={"outcome": "reset"},
    connecting={"stage": "connect"},
    proxied={"is_reached_by_caller": True, "is_proxied": True, "cause": Cause.HANGS},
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
fault("node_died", {"operations": [replace(FAULT, killed=("n2",))]}, Cause.NODE_DIED, alive={"operations": [FAULT]})
fault(
    "stale_address",
    {"is_proxied": True, "stale_addresses": [StaleAddress("web", "api", 24.0, 35.0)]},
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
fault(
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
fault(
    "errors_since_takeover",
    {"outcome": 500, "skew": Cause.OWN_FAILURE, "tasks": [WITHDRAWN, NEW]},
    Cause.NOT_READY,
    fault={"operations": [FAULT]},
    known_task={"task": "new"},
    version_skew={"skew": Cause.VERSIONS_CLASH},
    old_task_in_service={"tasks": [WITHDRAWN, NEW, OTHER]},
    later={"at": 32.0},
    before_the_start={"others": [(23.0, "", 500), (70.0, "", "answered")]},
    served_earlier={"others": [(26.5, "new", "answered"), (70.0, "", "answered")]},
    never_recovers={"others": []},
)
fault(
    "version_skew",
    {"skew": Cause.UNEXPLAINED},
    Cause.UNEXPLAINED,
    no_pattern={"skew": None},
    no_route=NO_ROUTE,
    after_the_next_poll=NO_ROUTE | {"at": 28.0, "cause": Cause.UNEXPLAINED},
    dropped_route=NO_ROUTE | {"tasks": [OLD, NEW, OTHER], "cause": Cause.UNEXPLAINED},
    no_task=PROXIED | IN_GAP,
    own_response=IN_GAP | {"outcome": 500, "cause": Cause.UNEXPLAINED},
    fault={"operations": [FAULT]},
    migration={"operations": [MIGRATION], "cause": Cause.DURING_MIGRATION},
    known_in_migration={"operations": [MIGRATION], "skew": Cause.OWN_FAILURE, "cause": Cause.OWN_FAILURE},
)
fault(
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
fault(
    "task_crashed",
    {"at": 24.8, "tasks": [CRASHED, NEW, OTHER]},
    Cause.OWN_FAILURE,
    stopped={"tasks": [OLD, NEW, OTHER]},
    earlier={"at": 20.0},
    later={"at": 28.0},
    old_task_exits_later={"at": 36.0, "tasks": [WITHDRAWN, CRASHED], "cause": Cause.OWN_FAILURE},
    restarting={"at": 36.0, "tasks": [WITHDRAWN, CRASHED, replace(NEW, started=38.0)], "cause": Cause.OWN_FAILURE},
    not_replaced_yet={"at": 28.0, "tasks": [CRASHED, replace(NEW, started=31.0)], "cause": Cause.OWN_FAILURE},
    killed={"operations": [replace(FAULT, replacements=(Replacement("", 24, 30),))], "cause": Cause.TASK_KILLED},
)
fault(
    "no_task_left",
    REFUSED | {"tasks": [OLD]},
    Cause.NO_TASK_LEFT,
    connected={"reused": True, "stage": "head", "outcome": "reset"},
    unknown_tasks={"tasks": []},
    one_left={"tasks": [OLD, OTHER]},
)
fault("injected_fault", {"operations": [FAULT]}, Cause.FAULT, update={"operations": [UPDATE]})
fault(
    "during_migration",
    {"operations": [MIGRATION]},
    Cause.DURING_MIGRATION,
    later={"at": 50.0},
    beside_an_update={"operations": [MIGRATION, UPDATE]},
)
fault(
    "migration_at_start",
    {"outcome": 500, "at": 23.0, "has_new_schema": True, "has_healthcheck": True, "tasks": STARTS_FIRST},
    Cause.DURING_MIGRATION,
    same_schema={"has_new_schema": False},
    own_step={"operations": [replace(MIGRATION, started=10.0, finished=15.0), UPDATE]},
    before_the_start={"at": 20.0},
    after_the_start={"at": 32.0},
    at_the_new_task={"task": "new"},
    old_task_stopping={"tasks": [WITHDRAWN, STARTS_FIRST[1]]},
    cut={"outcome": "reset"},
    burst={"skew": Cause.OWN_FAILURE, "others": [(24.0, "", 500), *NEW_SERVES], "cause": Cause.DURING_MIGRATION},
    errors_go_on={"skew": Cause.OWN_FAILURE, "others": [(50.0, "", 500), *NEW_SERVES]},
    old_version_stays_broken={"skew": Cause.OLD_VERSION_BROKEN},
)
fault(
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
fault(
    "proxy_refused",
    REFUSED | {"is_entrance": True, "is_measured": False, "tasks": [OLD, NEW]},
    Cause.PROXY_DOWN,
    measured={"is_measured": True},
    at_its_own_port={"is_entrance": False},
    starting={"tasks": [OLD, NEW, OTHER]},
    unchanged={"tasks": [OTHER], "cause": Cause.PROXY_DOWN},
)
fault("behind_proxy", {"is_proxied": True, "has_stale_upstreams": True}, Cause.PROXY, direct={"is_proxied": False})
fault(
    "nothing_changed",
    {"operations": [], "reused": True},
    Cause.OWN_FAILURE,
    update={"operations": [UPDATE]},
    error_of_proxy=PROXIED,
    refused_by_new_task=REFUSED,
    refused_much_later=REFUSED | {"at": 60.0, "cause": Cause.OWN_FAILURE},
    at_an_exit={"at": 24.0},
)
fault(
    "no_replica_ready",
    REFUSED | {"replicas": 1, "tasks": [OLD, NEW]},
    Cause.ONE_REPLICA,
    all_at_once={"replicas": 2, "parallelism": 0, "cause": Cause.ALL_REPLICAS},
    not_started_yet={"tasks": [OLD, replace(NEW, started=35.0)], "cause": Cause.ONE_REPLICA},
    connected={"reused": True, "stage": "head", "outcome": "reset"},
    started_first={"tasks": [OLD, replace(NEW, started=24.0)]},
    in_one_poll={"tasks": [OLD, replace(NEW, started=25.0)], "cause": Cause.ONE_REPLICA},
    next_slot_in_one_poll={"tasks": [OLD, replace(NEW, slot=2, started=25.0)], "replicas": 2},
    start_first_in_one_poll={"tasks": [OLD, replace(NEW, started=25.0)], "order": "start-first"},
    before_the_stop={"at": 21.0},
    after_a_success={"at": 33.0, "others": BOTH_SERVE},
    before_the_load={"others": []},
    much_later={"at": 60.0},
    slow_start={"at": 60.0, "others": [(25.5, "", "refused"), (70.0, "", "answered")], "cause": Cause.ONE_REPLICA},
    one_serves={"tasks": [OLD, NEW, OTHER]},
)
fault(
    "old_task_not_ready",
    REFUSED | {"task": "other", "others": [(1.0, "other", "refused"), *NEW_SERVES]},
    Cause.NOT_LISTENING,
    no_earlier_loss={"others": NEW_SERVES},
    has_served={"others": [(1.0, "other", "refused"), (2.0, "other", "answered"), *NEW_SERVES]},
)
fault(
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
    served_again={
        "outcome": 500,
        "task": "old",
        "tasks": [WITHDRAWN, OTHER],
        "others": [(30.0, "old", "answered")],
        "cause": Cause.UNEXPLAINED,
    },
    error_of_ingress={"outcome": 502, "cause": Cause.STOPPED_BUSY},
    error_of_proxy=PROXIED | BY_NAME | {"outcome": 503, "cause": Cause.STOPPED_BUSY},
    maybe_stale_proxy=PROXIED | {"cause": Cause.PROXY},
    never_connected=logged(Failure.NOT_CONNECTED, at=24.8) | BY_NAME,
    timeout={"outcome": "timed-out"},
    timeout_at_the_task={"outcome": "timed-out", "task": "old", "cause": Cause.STOPPED_BUSY},
    series_of_bad_gateways={"outcome": 502, "others": [(21.0, "", 502)]},
    series_of_errors={"outcome": 503, "others": [(21.0, "", 503)], "cause": Cause.ERRORS_WHILE_STOPPING},
    errors_go_on={"outcome": 503, "others": [(26.5, "", 503)]},
    cuts_go_on={"reused": True, "others": [(26.5, "", "reset")], "cause": Cause.STOPPED_BUSY},
    log_of_another_service={"reused": True, "log": [1], "is_measured": False, "cause": Cause.STOPPED_BUSY},
    error_without_status={"outcome": "http-error", "cause": Cause.STOPPED_BUSY},
    truncated={"outcome": "truncated", "status": 200, "cause": Cause.STOPPED_BUSY},
    idle={"reused": True, "log": [1], "cause": Cause.CLOSED_IDLE},
    drain_timeout={"tasks": [replace(OLD, drain_timed_out=True), NEW, OTHER], "cause": Cause.DRAIN_TIMEOUT},
    idle_at_the_drain_timeout={
        "reused": True,
        "log": [1],
        "tasks": [replace(OLD, drain_timed_out=True), NEW, OTHER],
        "cause": Cause.DRAIN_TIMEOUT,
    },
    drain_timeout_of_another={"tasks": [OLD, NEW, replace(OTHER, drain_timed_out=True)], "cause": Cause.STOPPED_BUSY},
    new_connection={"log": [1], "cause": Cause.STOPPED_BUSY},
    no_log={"reused": True, "cause": Cause.STOPPED_BUSY},
    received={"reused": True, "log": [0], "cause": Cause.STOPPED_BUSY},
)
LEFT_OPEN = replace(OLD, stop_requested=22.0, drain=Drain(announced=3, busy=2))
BACK_END = {"outcome": 500, "is_proxied": True, "reused": False} | BY_NAME
fault(
    "drain_incomplete",
    {"at": 24.8, "reused": True, "tasks": [LEFT_OPEN, NEW, OTHER]},
    Cause.DRAIN_INCOMPLETE,
    never_read={"log": [1], "cause": Cause.DRAIN_INCOMPLETE},
    locust_file={"reused": None, "cause": Cause.DRAIN_INCOMPLETE},
    silent_stream={"reused": False, "at": 15.0, "seconds": 10.0, "cause": Cause.DRAIN_INCOMPLETE},
    idle={"tasks": [replace(LEFT_OPEN, drain=Drain(idle=1)), NEW, OTHER], "cause": Cause.DRAIN_INCOMPLETE},
    back_end=BACK_END | {"cause": Cause.DRAIN_INCOMPLETE},
    back_end_logged=logged(Failure.CUT, at=24.8) | BACK_END | {"cause": Cause.DRAIN_INCOMPLETE},
    back_end_refused=logged(Failure.NOT_CONNECTED, at=24.8) | BACK_END,
    back_end_goes_on_failing=BACK_END | {"others": [(26.5, "", 500)]},
    error_behind_a_proxy=BACK_END | {"proxy": NGINX, "cause": Cause.ERRORS_WHILE_STOPPING},
    own_error={"outcome": 500, "cause": Cause.ERRORS_WHILE_STOPPING},
    new_connection={"reused": False, "cause": Cause.STOPPED_BUSY},
    all_announced={"tasks": [replace(LEFT_OPEN, drain=Drain(announced=3)), NEW, OTHER], "cause": Cause.STOPPED_BUSY},
    other_task={"task": "other"},
    timed_out={"tasks": [replace(LEFT_OPEN, drain_timed_out=True), NEW, OTHER], "cause": Cause.DRAIN_TIMEOUT},
)
fault(
    "task_starting",
    {"task": "new"},
    Cause.NOT_LISTENING,
    old_task={"task": "other"},
    during_a_drain=DRAINING,
    drain_logged_by_the_proxy=DRAINING | logged(Failure.NOT_CONNECTED) | {"stage": "head"},
    drain_without_healthcheck=DRAINING | {"has_healthcheck": False, "cause": Cause.ALL_REPLICAS},
    error_during_a_drain=DRAINING | {"outcome": 500, "stage": "head", "cause": Cause.HEALTHY_TOO_EARLY},
    after_the_drain=DRAINING | {"at": 36.0, "cause": Cause.HEALTHY_TOO_EARLY},
    never_reachable=DRAINING | {"task": "new", "others": []},
    waited_across_an_exit=WAITED,
    waited_at_the_task=WAITED | {"task": "new", "cause": Cause.HEALTHY_TOO_EARLY},
    waited_later=WAITED | {"at": 28.0, "cause": Cause.HEALTHY_TOO_EARLY},
    slow_error=WAITED | {"outcome": 500, "cause": Cause.HEALTHY_TOO_EARLY},
    waited_without_healthcheck=WAITED | {"has_healthcheck": False, "cause": Cause.STOPPED_BUSY},
    no_operation={"task": "other", "operations": [], "warmed_up": 20.0},
    has_served={"others": [(27.0, "new", "answered")]},
    has_served_alone={"others": [(27.0, "", "answered")], "tasks": [OLD, NEW]},
    another_may_have_served={"others": [(27.0, "", "answered")], "cause": Cause.NOT_LISTENING},
    older_outage={"task": "", "others": [(21.0, "", "reset")]},
    older_outage_at_the_task={"others": [(21.0, "", "reset")], "cause": Cause.NOT_LISTENING},
    outage_of_a_gap={"task": "", "tasks": [OLD, NEW], "others": [(24.0, "", "reset")], "cause": Cause.ALL_REPLICAS},
    slow_for_the_proxy=logged(Failure.NO_RESPONSE) | {"cause": Cause.NOT_READY},
    earlier={"at": 21.0},
    error={"outcome": 503, "cause": Cause.NOT_READY},
    never_serves_the_route={"outcome": 500, "others": [(1.0, "old", "answered")], "cause": Cause.UNEXPLAINED},
    healthcheck={"has_healthcheck": True, "cause": Cause.HEALTHY_TOO_EARLY},
    only_old_healthcheck={"has_healthcheck": True, "stops": {"new": TaskFacts()}, "cause": Cause.NOT_LISTENING},
)
fault(
    "left_hanging",
    WAITED,
    Cause.STOPPED_BUSY,
    error={"outcome": 500},
    connecting={"stage": "connect"},
    at_another_task={"task": "other"},
    after_the_exit={"at": 26.0},
    timeouts_go_on={"others": [(30.0, "", "timed-out")]},
)
