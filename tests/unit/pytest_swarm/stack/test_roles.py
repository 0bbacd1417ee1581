"""Where the commands and the requests of a team's stack go."""

import pytest

from pytest_swarm import BadStack
from pytest_swarm.stack.entrance_choice import NoEntrance, choose_entrance, published_ports
from pytest_swarm.stack.members import member_of
from pytest_swarm.stack.release_plan import ReleaseRequest
from pytest_swarm.stack.roles import roles_of

# name: image, published ports, dependencies, command
SERVICES = {
    "worker": ("app:1", {}, ["db"], ["celery", "worker"]),
    "monitor": ("app:1", {5555: 5555}, ["db"], ["celery", "flower"]),
    "web": ("app:1", {}, ["db"], []),
    "api": ("api:1", {8001: 8000}, ["db"], []),
    "pages": ("pages:1", {3000: 3000}, ["api"], []),
    "edge": ("edge:1", {80: 80}, ["web"], []),
    "balancer": ("nginx:1", {81: 80}, ["pages"], []),
    "db": ("own-db:1", {}, [], []),
    "backup": ("redis:7", {}, ["cache"], ["sh", "backup.sh"]),
    "cache": ("redis:7", {6379: 6379}, [], []),
    "charts": ("grafana/grafana:11", {3001: 3000}, [], []),
}
IMAGES = {"edge": {"Cmd": ["/usr/sbin/nginx", "-g", "daemon off;"]}, "db": {"ExposedPorts": {"5432/tcp": {}}}}
PROXIED = "worker monitor web edge db cache charts"


def roles(names):
    bodies, members = {}, {}
    for name in names.split():
        image, ports, needs, command = SERVICES[name]
        bodies[name] = {"image": image, "ports": [{"target": port} for port in ports.values()], "command": command}
        members[name] = member_of(bodies[name], False, needs)
    return roles_of(members, bodies, IMAGES, bodies.keys() - {"cache", "charts"})


def entrance(names, *addresses, preferred="", through=""):
    ports = {name: SERVICES[name][1] for name in names.split()}
    return choose_entrance(roles(names), ports, addresses, preferred, through)


def test_a_restart_includes_workers_and_proxies_but_no_database_that_the_project_builds():
    assert roles(PROXIED).own == {"worker", "monitor", "web", "edge"}


@pytest.mark.parametrize(("names", "service"), [(PROXIED, "web"), ("pages api db", "api"), ("worker db", "worker")])
def test_commands_run_in_the_server_that_has_the_database(names, service):
    assert roles(names).command_service() == service


def test_two_applications_with_a_database_are_ambiguous():
    with pytest.raises(BadStack, match="could run in web or api: choose one with service='api'"):
        roles("web edge api db").command_service()


def test_requests_go_through_the_proxy_and_not_to_a_tool():
    assert entrance(PROXIED) == ("edge", None)
    assert roles(PROXIED).behind("edge") == "web"


@pytest.mark.parametrize("address", [("localhost", 8001), ("api", 8000)])
def test_the_host_of_the_load_chooses_among_several(address):
    assert entrance("pages api db", address) == ("api", 8001)


def test_a_host_that_names_an_unpublished_service_leads_to_its_proxy():
    assert entrance("web edge pages api db", ("web", 3000)) == ("edge", None)


def test_a_proxy_in_front_of_all_applications_is_not_ambiguous():
    assert entrance("balancer pages api db") == ("balancer", None)


def test_a_worker_that_runs_the_commands_is_not_measured():
    assert roles(PROXIED).server_for("worker") == "web"


def test_a_client_with_the_image_of_a_store_is_no_store():
    assert roles("backup cache db").stores == {"cache", "db"}


def test_an_ambiguous_entrance_lists_the_choices_unless_a_service_is_named():
    with pytest.raises(NoEntrance, match=r"one of port=3000 \(pages\), port=8001 \(api\)$"):
        entrance("pages api db cache", ("localhost", 443))
    assert entrance("pages api db", preferred="api") == ("api", None)


def test_a_stack_without_a_web_port_says_what_to_add():
    with pytest.raises(NoEntrance, match="give web or its proxy `ports:`"):
        entrance("web db cache")


@pytest.mark.parametrize(
    ("through", "expected"), [("monitor", ("monitor", None)), ("edge:80", ("edge", 80)), (":3001", ("charts", 3001))]
)
def test_any_service_can_be_named(through, expected):
    assert entrance(PROXIED, ("", 80), through=through) == expected


@pytest.mark.parametrize(
    ("through", "option"), [("edge:81", "--through is edge:81"), ("web", "--through is web"), (":53", "--port is 53")]
)
def test_a_named_port_must_be_published(through, option):
    with pytest.raises(BadStack, match=f"^{option}, but the published TCP ports are: edge:80, api:8001$"):
        entrance("web edge api", through=through)


def test_only_tcp_ports_receive_requests():
    ports = [{"published": "443", "target": 8443}, {"published": 53, "target": 53, "protocol": "udp"}, {"target": 80}]

    assert published_ports({"ports": ports}) == {443: 8443}


@pytest.mark.parametrize(
    ("changed", "through", "main"),
    [("monitor worker web cache", "", "web"), ("monitor web", "monitor", "monitor"), ("cache", "", "cache")],
)
def test_a_command_measures_a_tool_or_a_store_only_if_it_must(changed, through, main):
    assert roles(PROXIED).main(ReleaseRequest(), changed.split(), through) == main
