"""The facts behind the advice are read from the service's specification, its image and its running containers."""

from __future__ import annotations

import dataclasses
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_swarm.analysis.causes.fixes import Form
from pytest_swarm.analysis.causes.service_facts import ServiceFacts, server_named
from pytest_swarm.cluster.engines import engine_named
from pytest_swarm.cluster.services.listening_ports import listening_ports
from pytest_swarm.measure.observers.fix_trials import with_trials
from pytest_swarm.measure.observers.service_inspection import (
    add_container_facts,
    declared_stop,
    facts_from_spec,
    form_of,
    inspected_stop,
    process_of,
    signal_name,
)
from pytest_swarm.measure.observers.unobserved import Unobserved

FACTS = ServiceFacts(replicas=2, order="stop-first", has_healthcheck=False, target_port=80, name="api")
SOCKETS = """  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 00000000:1F90 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 1 1 0 100 0 0 10 0
   1: 0B00007F:A1B2 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 1 1 0 100 0 0 10 0
   2: 0300000A:0050 0100000A:C350 01 00000000:00000000 00:00000000 00000000     0        0 1 1 0 100 0 0 10 0
  sl  local_address                         remote_address                        st tx_queue rx_queue
   0: 00000000000000000000000000000000:2328 00000000000000000000000000000000:0000 0A 00000000:00000000
"""
TRACK = "tcp 6 99 TIME_WAIT src=10.0.0.2 dst=10.0.0.9 sport=4 dport=80 src=10.0.0.9 dst=10.0.0.2 sport=80 dport=4"
TASK = {
    "DesiredState": "running",
    "Spec": {"ContainerSpec": {"Image": "shop:1"}},
    "Status": {"State": "running", "ContainerStatus": {"PID": 7, "ContainerID": "c"}},
}
NGINX = "Name:\tnginx\nSigCgt:\t0000000018016a07\nnginx: master process nginx -g daemon off;"
"""The signals that the process catches, including SIGQUIT."""
SCRIPT = "Name:\tstart\nSigCgt:\t0000000000010002\n/bin/bash\0/start\0"


class Container:
    """An engine with one container, in which only some programs are there, and only some commands succeed."""

    def __init__(self, programs: tuple[str, ...], passing: str, config: dict[str, Any]) -> None:
        self.programs, self.passing, self.config = programs, passing, config

    def inspect_container(self, _: str) -> dict[str, Any]:
        return {"Config": self.config}

    def exec_create(self, _: str, command: list[str]) -> dict[str, str]:
        return {"Id": " ".join(command)}

    def exec_start(self, run: str, *, detach: bool) -> None:
        assert detach, "a check that hangs would hold up the report"

    def exec_inspect(self, run: str) -> dict[str, int]:
        if run.split()[0] not in self.programs:
            return {"ExitCode": 127}
        return {"ExitCode": 0 if self.passing in run else 1}


def swarm_of(
    container: Container, processes: dict[int, str], sockets: str = SOCKETS, published: tuple[int, ...] = ()
) -> tuple[Any, Any]:
    """A cluster and its service, whose task has these processes."""

    def read(command: list[str]) -> str:
        if "conntrack" in command:
            return TRACK
        if "python3" in command:
            return '[["/private", 302, 0, 0.01], ["/export", 200, 900000, 0.1], ["/report", 200, 10, 1.5]]'
        if command[-1].endswith("children"):
            return "8 "
        return sockets if "net/tcp" in " ".join(command) else processes[int(command[-1].split("/")[2])]

    node = SimpleNamespace(client=SimpleNamespace(api=container), run_command=read, is_down=False)
    spec = {"Spec": {"TaskTemplate": {"ContainerSpec": {"Image": "shop:1"}}}}
    service = SimpleNamespace(tasks=lambda: [TASK], published_ports=published, inspect=lambda: spec)
    return SimpleNamespace(network="net", nodes=(), node_of=lambda task: node), service


def test_a_port_counts_only_if_it_is_reachable_from_outside() -> None:
    """Docker's own resolver listens on a loopback address in each container."""
    assert listening_ports(SOCKETS) == {8080, 9000}


@pytest.mark.parametrize(
    ("programs", "passing", "check"),
    [
        (("wget", "node"), "http://127.0.0.1:8080/orders", "wget"),
        (("wget", "node"), "http://127.0.0.1:8080/", "wget"),
        (("curl", "php"), "fsockopen", "php"),
        (("curl",), "Host: shop.test", "curl"),
        (("python3",), "GET /orders", "python3"),
        (("curl",), "nothing", None),
        ((), "", None),
    ],
)
def test_a_healthcheck_is_tried_before_it_is_advised(
    programs: tuple[str, ...], passing: str, check: str | None
) -> None:
    cluster, service = swarm_of(Container(programs, passing, {}), {7: NGINX})

    facts = with_trials(
        add_container_facts(FACTS, cluster, service, Unobserved()), cluster, [TASK], ["/orders"], ["shop.test"]
    )

    assert facts.target_port == 8080
    assert facts.check is not None
    assert (facts.check[0], passing in " ".join(facts.check)) == (check, True) if check else not facts.check


def test_a_healthcheck_is_cheap_and_needs_no_login() -> None:
    cluster, _ = swarm_of(Container(("curl",), "", {}), {})

    facts = with_trials(FACTS, cluster, [TASK], ["/private", "/export", "/report", "/login"], ["localhost"])

    assert facts.check == ("curl", "-f", "http://127.0.0.1:80/login")


def test_no_healthcheck_is_tried_without_a_listening_port() -> None:
    container = Container(("curl",), "", {})

    facts = add_container_facts(FACTS, *swarm_of(container, {7: NGINX}, sockets="none"), Unobserved())
    published = add_container_facts(
        FACTS, *swarm_of(container, {7: NGINX}, sockets="none", published=(443,)), Unobserved()
    )

    facts = with_trials(facts, swarm_of(container, {})[0], [TASK], ["/"], [])

    assert (facts.listens, facts.check) == (False, None)
    assert (published.listens, published.target_port) == (True, 80)


def test_the_healthcheck_and_the_stop_signal_may_be_those_of_the_image() -> None:
    """The engine writes them into the container."""
    config = {"Healthcheck": {"Test": ["CMD", "true"]}, "StopSignal": "SIGQUIT"}

    cluster, service = swarm_of(Container((), "", config), {7: NGINX})

    stop = inspected_stop(cluster, TASK)

    assert add_container_facts(FACTS, cluster, service, Unobserved()).has_healthcheck
    assert (stop.signal, stop.server, stop.is_behind_shell) == ("SIGQUIT", server_named("nginx"), False)


@pytest.mark.parametrize(
    ("processes", "is_behind_shell"),
    [
        ({7: SCRIPT}, True),
        ({7: SCRIPT.replace("10002", "14002")}, False),
        ({7: SCRIPT.replace("/bin/bash", "/usr/bin/tini"), 8: SCRIPT}, True),
        ({7: NGINX}, False),
    ],
    ids=["a script", "a script that catches SIGTERM", "a script below tini", "nginx"],
)
def test_a_shell_that_forwards_no_signal_is_detected(processes: dict[int, str], is_behind_shell: bool) -> None:
    cluster, _ = swarm_of(Container((), "", {}), processes)

    assert inspected_stop(cluster, TASK).is_behind_shell is is_behind_shell


def test_a_server_that_does_not_catch_its_stop_signal_is_another_program() -> None:
    """BusyBox's `httpd` has Apache's name."""
    busybox = {7: "SigCgt:\t0000000000000000\nhttpd\0-f\0"}
    cluster, _ = swarm_of(Container((), "", {}), busybox)

    assert inspected_stop(cluster, TASK).server is None


def test_a_process_is_read_from_the_kernels_files() -> None:
    program, caught = process_of(NGINX)

    assert program == "nginx"
    assert {"SIGHUP", "SIGQUIT", "SIGTERM", "SIGWINCH"} <= caught
    assert "SIGUSR2" in caught
    assert "SIGKILL" not in caught
    assert process_of("SigCgt:\t0\nphp-fpm: master process (/usr/local/etc/php-fpm.conf)") == ("php-fpm", set())


def test_nothing_is_run_in_the_containers_of_others() -> None:
    """Their image gives the same facts, if the manager has it."""
    image = {"Entrypoint": ["docker-php-entrypoint"], "Cmd": ["php-fpm"], "StopSignal": "SIGQUIT"}
    api = SimpleNamespace(inspect_image=lambda name: {"Config": image})
    _, service = swarm_of(Container((), "", {}), {})

    facts = add_container_facts(FACTS, SimpleNamespace(network=None, api=api), service, Unobserved())

    assert facts == dataclasses.replace(FACTS, speaks_http=False)


@pytest.mark.parametrize(
    ("command", "server"),
    [
        (["/usr/sbin/nginx", "-g", "daemon off;"], "nginx"),
        (["tini", "-g", "--", "/entrypoint.sh", "nginx"], "nginx"),
        (["/bin/sh", "-ec", "exec /usr/sbin/haproxy -f /etc/haproxy.cfg"], "haproxy"),
        (["gunicorn", "nginx_admin.wsgi"], None),
        (["exporter", "--logs", "/var/log/nginx"], None),
        ([""], None),
    ],
)
def test_a_server_is_known_by_the_command_that_starts_it(command: list[str], server: str | None) -> None:
    facts = declared_stop(TASK, {"Entrypoint": command})

    assert facts.server is (server_named(server) if server else None)


@pytest.mark.parametrize("given", ["SIGQUIT", "quit", "3"])
def test_a_signal_has_many_names(given: str) -> None:
    assert signal_name(given) == "SIGQUIT"


def test_the_specification_shows_what_start_first_needs() -> None:
    spec: dict[str, Any] = {
        "Name": "shop_db",
        "Labels": {"com.docker.stack.namespace": "shop", "traefik.docker.network": "edge"},
        "TaskTemplate": {"ContainerSpec": {"Mounts": [{"Type": "volume", "Target": "/data"}]}},
        "EndpointSpec": {"Mode": "dnsrr", "Ports": [{"TargetPort": 5000, "PublishMode": "host"}]},
        "Mode": {"Replicated": {"Replicas": 1}},
    }

    facts = facts_from_spec(spec, engine_named("orchestrator"), is_proxied=False)

    assert (facts.name, facts.target_port) == ("db", 5000)
    assert facts.shares_data
    assert facts.has_host_ports
    assert facts.is_dnsrr
    assert facts.awaits_listening
    assert "traefik.docker.network" in facts.labels
    spec["Labels"]["swarm.readiness"] = "off"
    assert not facts_from_spec(spec, engine_named("orchestrator"), is_proxied=False).awaits_listening
    assert not facts_from_spec(spec, engine_named("docker"), is_proxied=False).awaits_listening


@pytest.mark.parametrize(
    ("network", "labels", "form"),
    [("net", {}, Form.DEPLOY), ("net", {"com.docker.stack.namespace": "shop"}, Form.COMPOSE), (None, {}, Form.COMPOSE)],
    ids=["deploy", "a stack", "an existing swarm"],
)
def test_the_form_of_a_fix_follows_the_origin_of_the_service(
    network: str | None, labels: dict[str, str], form: Form
) -> None:
    cluster: Any = SimpleNamespace(network=network)

    assert form_of(cluster, {"Labels": labels}) is form
