"""The faults of a service behind a proxy, each with its near misses."""

from __future__ import annotations

from dataclasses import replace

from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.proxies import CADDY, HAPROXY, NGINX, TRAEFIK
from pytest_swarm.analysis.causes.proxy_config import Routing
from pytest_swarm.analysis.causes.service_facts import StaleAddress
from pytest_swarm.analysis.causes.upstream_errors import Failure
from swarm_loadgen.record import Shape
from tests.unit.pytest_swarm.analysis.causes.scenes import (
    ADDRESSES,
    BY_NAME,
    IN_GAP,
    NEW,
    NEW_SERVES,
    NO_ROUTE,
    OLD,
    OTHER,
    PROXIED,
    WITHDRAWN,
    Cases,
    logged,
)

LOOKED_UP = logged(Failure.NO_UPSTREAM, at=33.0) | {"routing": Routing(finds_tasks=True, refresh_seconds=1)}
CASES = Cases(is_proxied=True)
fault = CASES.add

fault(
    "logged_request_cut",
    {"at": 24.5, "log": [0]},
    Cause.STOPPED_BUSY,
    earlier={"at": 21.0},
    timeout_at_another_task={"seconds": 9.0, "task": "other"},
    timeout_at_the_task={"seconds": 9.0, "task": "old", "cause": Cause.STOPPED_BUSY},
)
fault(
    "service_removed",
    {"is_removed": True, "tasks": [OLD]},
    Cause.PROXY,
    exists={"is_removed": False},
    earlier={"at": 21.0},
)
fault(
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
)
fault(
    "haproxy_passed_on_a_close",
    BY_NAME | {"proxy": HAPROXY, "tasks": [WITHDRAWN, OTHER], "reused": True, "seconds": 0.01},
    Cause.CLOSED_IDLE,
    new_connection={"reused": False},
    another_proxy={"proxy": NGINX},
    before_the_signal={"at": 22.5},
    slow={"seconds": 3.0},
    at_the_exit={"at": 34.9, "cause": Cause.STOPPED_BUSY},
    received={"log": [0]},
    finds_tasks={"routing": Routing(finds_tasks=True)},
)
fault(
    "proxy_logged_a_close",
    logged(Failure.CUT, seconds=0.01) | BY_NAME | {"proxy": NGINX, "tasks": [WITHDRAWN, OTHER]},
    Cause.CLOSED_IDLE,
    no_proxy={"proxy": None},
    at_the_exit=logged(Failure.CUT, at=34.9, seconds=0.01) | {"cause": Cause.STOPPED_BUSY},
    never_received=logged(Failure.CUT, at=34.9, seconds=0.01) | {"log": [1], "cause": Cause.CLOSED_IDLE},
    in_flight=logged(Failure.CUT, at=22.5, seconds=0.9) | {"cause": Cause.STOPPED_BUSY},
)
fault(
    "caller_logged_no_upstream",
    logged(Failure.NO_UPSTREAM) | BY_NAME,
    Cause.MARKED_DOWN,
    not_connected=logged(Failure.NOT_CONNECTED),
    new_task_down=LOOKED_UP | {"cause": Cause.NOT_LISTENING},
    healthy_task_down=LOOKED_UP | {"has_healthcheck": True, "cause": Cause.MARKED_DOWN},
    before_the_lookup=LOOKED_UP | {"routing": Routing(finds_tasks=True, refresh_seconds=15), "cause": Cause.PROXY},
    unknown_interval=LOOKED_UP | {"routing": Routing(finds_tasks=True), "cause": Cause.PROXY},
    never_found=LOOKED_UP | {"others": [], "cause": Cause.PROXY},
    after_a_gap=LOOKED_UP | {"tasks": [OLD, NEW], "cause": Cause.ALL_REPLICAS},
    only_old_tasks={"routing": Routing(finds_tasks=True), "cause": Cause.PROXY},
    none_stopped={"routing": Routing(finds_tasks=True), "tasks": [OTHER], "cause": Cause.MARKED_DOWN},
)
fault(
    "caller_logged_address",
    logged(Failure.UNSTATED, "old"),
    Cause.PROXY,
    new_task=logged(Failure.NOT_CONNECTED, "new") | {"cause": Cause.NOT_LISTENING},
    running_task=logged(Failure.NOT_CONNECTED, "other") | {"cause": Cause.UNEXPLAINED},
    hanging_task=logged(Failure.NO_RESPONSE, "other") | {"others": [], "cause": Cause.HANGS},
    in_flight=logged(Failure.UNSTATED, "old", at=24.5) | {"cause": Cause.STOPPED_BUSY},
    connecting_at_the_exit=logged(Failure.NOT_CONNECTED, "old", at=24.5) | {"cause": Cause.PROXY},
    address_reused_later={
        "stops": dict.fromkeys(("old", "new"), ADDRESSES["old"]),
        "tasks": [OLD, replace(NEW, started=35.0), OTHER],
        "cause": Cause.PROXY,
    },
)
fault(
    "proxy_kept_connecting",
    PROXIED | {"stale_addresses": [StaleAddress("edge", "web", 24.0, 35.0)]},
    Cause.PROXY,
    error_of_task={"outcome": 500},
    earlier={"at": 22.0},
)
fault(
    "replacement_not_serving",
    PROXIED | IN_GAP | {"at": 28.0},
    Cause.ONE_REPLICA,
    no_gap={"tasks": [OLD, NEW, OTHER]},
    never_recovers={"at": 30.0, "others": [(1.0, "", "answered")]},
    slow={"cause": Cause.ONE_REPLICA, "seconds": 2.0},
    error_of_task={"outcome": 500},
    same_outage={"outcome": 500, "others": [(25.5, "", 500), *NEW_SERVES], "cause": Cause.ONE_REPLICA},
)
fault(
    "no_successor",
    PROXIED | {"tasks": [OLD]},
    Cause.NO_TASK_LEFT,
    replaced={"tasks": [OLD, NEW]},
    in_flight={"at": 24.5},
)
fault(
    "between_tasks",
    PROXIED | IN_GAP,
    Cause.ONE_REPLICA,
    one_serves={"tasks": [OLD, NEW, OTHER]},
    replaced={"cause": Cause.ONE_REPLICA, "at": 28.0},
    in_flight={"at": 24.5, "cause": Cause.STOPPED_BUSY},
    refused_at_the_exit={"at": 24.6, "seconds": 0.2, "cause": Cause.ONE_REPLICA},
)
fault(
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
fault(
    "unlogged_request_cut",
    {"at": 24.5, "outcome": 502},
    Cause.STOPPED_BUSY,
    error_of_task={"outcome": 500},
    later={"at": 28.0},
    logged={"log": [1]},
    never_connected=logged(Failure.NOT_CONNECTED, at=24.5),
    tcp_proxy={"outcome": "reset", "cause": Cause.STOPPED_BUSY},
)
fault(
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
fault(
    "stale_upstream",
    PROXIED | {"proxy": TRAEFIK},
    Cause.PROXY,
    timeout={"outcome": "timed-out", "cause": Cause.PROXY},
    before_the_exit={"tasks": [WITHDRAWN, OTHER], "cause": Cause.PROXY},
    nothing_listens={"listens": False},
    error_of_task={"outcome": 500},
    earlier={"at": 21.0},
    virtual_ip={"proxy": NGINX},
    dns_round_robin={"proxy": NGINX, "is_dnsrr": True, "cause": Cause.PROXY},
    resolves_tasks={"proxy": NGINX, "routing": Routing(finds_tasks=True), "cause": Cause.PROXY},
    much_later={"at": 60.0},
    no_route=NO_ROUTE | {"cause": Cause.ONE_REPLICA},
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
