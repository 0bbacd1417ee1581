"""The commands for haproxy, run against a fake. tests/cluster checks them against the real haproxy."""

import pytest

from orchestrator.model.http_ingress import HttpPort
from orchestrator.model.network import Endpoint, LoadBalancedService, NetworkConfiguration
from orchestrator.model.replacing import replace
from orchestrator.model.service import PortConfig
from orchestrator.network.http.config_rules import SERVER_OPTIONS, backends_for, render_config
from orchestrator.network.http.servers_rules import (
    Observed,
    chunks,
    commands,
    desired_state,
    parse,
)
from tests.unit.orchestrator.network.http.fake_haproxy import Haproxy

WEB = LoadBalancedService("s", "web", (PortConfig(80, 8080),), (), http_ports=(HttpPort(8080),))


def endpoint(number: int) -> Endpoint:
    return Endpoint(f"t{number}", f"web.{number}", "n1", f"10.0.0.{number}")


def test_a_task_that_becomes_ready_is_added_and_enabled_before_its_port() -> None:
    desired = desired_state(NetworkConfiguration(services=(replace(WEB, endpoints=(endpoint(1),)),)), Observed({}, {}))
    backend = desired.backends[8080]
    assert commands(desired, Observed({}, {})) == (
        f"add server {backend}/t1-80 10.0.0.1:80 {SERVER_OPTIONS}",
        f"enable server {backend}/t1-80",
        f"add map virt@ports 8080 {backend}",
    )


def test_withdrawn_task_is_busy_while_it_has_in_flight_requests() -> None:
    haproxy = Haproxy()
    haproxy.reconcile(replace(WEB, endpoints=(endpoint(1), endpoint(2))))
    haproxy.in_flight = {"t1-80"}
    update = replace(WEB, endpoints=(endpoint(2),), draining=(endpoint(1),))
    assert haproxy.reconcile(update) == {"t1"}
    assert haproxy.serving() == ["t2-80"]
    haproxy.in_flight.clear()
    assert haproxy.reconcile(update) == frozenset()
    assert haproxy.aborted == []


def test_a_service_without_a_task_keeps_its_backend_where_requests_wait() -> None:
    haproxy = Haproxy()
    haproxy.reconcile(replace(WEB, endpoints=(endpoint(1),)))
    before = dict(haproxy.backends)
    haproxy.reconcile(replace(WEB, terminating=(endpoint(1),)))
    assert (haproxy.backends, haproxy.servers) == (before, {})


def test_requests_to_an_exited_task_are_aborted() -> None:
    haproxy = Haproxy()
    haproxy.reconcile(replace(WEB, endpoints=(endpoint(1),)))
    haproxy.in_flight = {"t1-80"}
    assert haproxy.reconcile(WEB) == {"t1"}
    assert haproxy.aborted == []
    haproxy.disabled_for = 3
    assert haproxy.reconcile(WEB) == frozenset()
    assert haproxy.aborted == ["t1-80"]


def test_a_port_that_returns_to_the_mesh_still_serves_open_connections() -> None:
    haproxy = Haproxy()
    haproxy.reconcile(replace(WEB, endpoints=(endpoint(1),)))
    haproxy.reconcile(replace(WEB, endpoints=(endpoint(2),), http_ports=()))
    assert haproxy.serving() == ["t2-80"]
    haproxy.reconcile()
    assert (haproxy.backends, haproxy.servers) == ({}, {})


def test_changed_hold_time_moves_the_port_without_aborting_requests() -> None:
    haproxy = Haproxy()
    web = replace(WEB, endpoints=(endpoint(1),))
    haproxy.reconcile(web)
    haproxy.in_flight = {"t1-80"}
    haproxy.reconcile(replace(web, http_ports=(HttpPort(8080, 4.0),)))
    assert haproxy.backends[8080] in backends_for(4.0)
    assert haproxy.aborted == []


def test_safe_requests_are_retried_only_while_enabled() -> None:
    haproxy = Haproxy()
    haproxy.reconcile(replace(WEB, http_ports=(HttpPort(8080, retry_safe_methods=True),)))
    assert haproxy.retrying == {8080}
    haproxy.reconcile(WEB)
    assert haproxy.retrying == set()


def test_safe_requests_reuse_connections_only_while_enabled() -> None:
    haproxy = Haproxy()
    haproxy.reconcile(replace(WEB, http_ports=(HttpPort(8080, keep_alive_safe_methods=True),)))
    assert haproxy.reusing == {8080}
    haproxy.reconcile(WEB)
    assert haproxy.reusing == set()


def test_ports_beyond_the_last_backend_are_left_to_the_mesh() -> None:
    ports = [PortConfig(80, 8000 + number) for number in range(len(backends_for(30.0)) + 5)]
    web = replace(WEB, ports=tuple(ports), http_ports=tuple(HttpPort(port.published_port) for port in ports))
    haproxy = Haproxy()
    haproxy.reconcile(web)
    assert len(haproxy.backends) == len(set(haproxy.backends.values())) == len(backends_for(30.0))


def test_haproxy_state_is_parsed() -> None:
    response = (
        "0x55d0c8 8080 hold30-80\n\n0x55d0c8 8081 safe\n\n0x55d0c8 8080\n\n"
        "1\n# be_id be_name srv_id srv_name srv_addr srv_op_state srv_admin_state srv_time_since_last_change\n"
        "2 outer 1 first - 2 0 1\n3 hold30-80 1 hold 127.0.0.1 2 0 1\n"
        "3 hold30-80 2 t1-80 10.0.0.1 2 0 1\n3 hold30-80 3 t2-80 10.0.0.2 0 1 1\n\n"
    )
    servers = {("hold30-80", "t1-80"): None, ("hold30-80", "t2-80"): 1}
    assert parse(response) == Observed({8080: "hold30-80"}, servers, frozenset({8080}), frozenset({8081}))
    with pytest.raises(ValueError, match="Permission denied"):
        parse("Permission denied")


def test_queue_timeout_is_in_the_configuration() -> None:
    text = render_config("/run/x.sock", "key")
    assert "stats socket /run/x.sock " in text
    assert f"backend {backends_for(5.0)[0]} from common\n    balance leastconn\n    retries 5\n" in text


def test_commands_are_sent_in_lines_of_limited_length() -> None:
    assert list(chunks(["a", "b", "c"], 2)) == ["a; b", "c"]
