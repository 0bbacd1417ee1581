"""Load balancer and DNS configuration while nodes are considered dead."""

from orchestrator.model.dns_records import DnsZone, ServiceRecords, TaskRecords
from orchestrator.model.network import AttachedNetwork, Endpoint, LoadBalancedService, NetworkConfiguration
from orchestrator.model.replacing import replace
from orchestrator.model.service import PortConfig
from orchestrator.network.balancing.exclusion_rules import without_nodes
from orchestrator.network.balancing.ingress_rules import ingress_script
from orchestrator.network.dns.dns_rules import ClientSettings, RecordType, ZoneTable

NODE_OF = {"t1": "n1", "t2": "n2", "t3": "n3"}
PORTS = (PortConfig(80, 8080),)
CLIENT = ClientSettings(("net",))


def endpoint(task_id: str, *, deviating: tuple[tuple[str, int, int], ...] = ()) -> Endpoint:
    number = task_id[1:]
    addresses = (("mesh", f"10.0.0.{number}"), ("net", f"10.0.1.{number}"))
    return Endpoint(task_id, f"web.{number}", NODE_OF[task_id], f"10.0.0.{number}", addresses, deviating)


def configuration(*task_ids: str, draining: tuple[str, ...] = ()) -> NetworkConfiguration:
    service = LoadBalancedService(
        "s",
        "web",
        PORTS,
        tuple(map(endpoint, task_ids)),
        tuple(map(endpoint, draining)),
        (("net", "10.0.1.100"),),
    )
    addresses = tuple(f"10.0.1.{task_id[1:]}" for task_id in task_ids)
    tasks = tuple(
        TaskRecords(
            f"web.{t[1:]}.{t}", f"10.0.1.{t[1:]}", aliases=("old",), hostnames=("app", f"app-{t}"), node_id=NODE_OF[t]
        )
        for t in (*task_ids, *draining)
    )
    names = DnsZone("net", "backend", (ServiceRecords("web", "", addresses),), tasks)
    network = AttachedNetwork("net", "backend", "10.0.1.0/24", 4097, "10.0.1.254")
    return NetworkConfiguration(7, networks=(network,), services=(service,), dns_zones=(names,))


def resolve(configuration: NetworkConfiguration, name: str) -> tuple[str, ...]:
    return ZoneTable(configuration).resolve(CLIENT, name, RecordType.A).addresses


def test_without_dead_nodes_nothing_changes() -> None:
    original = configuration("t1", "t2")
    assert without_nodes(original, frozenset()) is original
    assert without_nodes(original, {"elsewhere"}) == original


def test_an_unstarted_task_does_not_take_over_a_shared_hostname() -> None:
    original = configuration("t1", "t2")
    (zone,) = original.dns_zones
    tasks = (replace(zone.tasks[0], is_unstarted=True), zone.tasks[1])
    prepared = replace(original, dns_zones=(replace(zone, tasks=tasks),))
    assert resolve(without_nodes(prepared, {"n2"}), "app") == ("10.0.1.2",)


def test_dead_node_gets_no_new_connections() -> None:
    script = ingress_script(without_nodes(configuration("t1", "t2", "t3"), {"n2"}))
    assert "10.0.0.1:80" in script
    assert "10.0.0.3:80" in script
    assert "10.0.0.2:80" not in script
    assert "dnat to 10.0.1.2" not in script


def test_excluded_endpoint_lingers() -> None:
    (service,) = without_nodes(configuration("t1", "t2", "t3"), {"n2"}).services
    assert [endpoint.task_id for endpoint in service.terminating] == ["t2"]


def test_endpoint_on_a_dead_and_down_node_is_removed() -> None:
    (service,) = configuration("t1").services
    terminating = replace(service, terminating=(endpoint("t2"), endpoint("t3")))
    original = replace(configuration("t1"), services=(terminating,), down=("n2",))
    assert lingering_ids(without_nodes(original, {"n2"})) == ["t3"]
    assert lingering_ids(without_nodes(original, {"n3"})) == ["t2", "t3"], (
        "a node that is unreachable from here may be up"
    )
    assert lingering_ids(without_nodes(original, {"n1"})) == ["t2", "t3"], "a node that is late still serves"


def lingering_ids(configuration: NetworkConfiguration) -> list[str]:
    (service,) = configuration.services
    return [endpoint.task_id for endpoint in service.terminating]


def test_only_the_task_name_resolves_to_a_dead_node() -> None:
    filtered = without_nodes(configuration("t1", "t2", "t3"), {"n2"})
    for name in ("web", "tasks.web", "old", "app"):
        assert resolve(filtered, name) == ("10.0.1.1", "10.0.1.3"), name
    for name in ("web.2.t2", "app-t2"):
        assert resolve(filtered, name) == ("10.0.1.2",), name
    assert ZoneTable(filtered).resolve(CLIENT, "2.1.0.10.in-addr.arpa", RecordType.PTR).ptr_records


def test_all_endpoints_stay_if_none_would_remain() -> None:
    original = configuration("t1", "t2")
    assert without_nodes(original, {"n1", "n2", "n3"}) == original


def test_partitioned_node_serves_its_own_tasks() -> None:
    alone = without_nodes(configuration("t1", "t2", "t3"), {"n2", "n3"})
    assert [e.task_id for e in alone.services[0].endpoints] == ["t1"]
    assert resolve(alone, "web") == ("10.0.1.1",)


def test_a_port_that_only_a_dead_nodes_task_serves_keeps_it() -> None:
    without_port = endpoint("t1", deviating=(("tcp", 8080, 0),))
    service = LoadBalancedService("s", "web", PORTS, (without_port, endpoint("t2")))
    original = NetworkConfiguration(1, services=(service,))
    assert without_nodes(original, {"n2"}) == original
    assert without_nodes(original, {"n1"}).services[0].endpoints == (endpoint("t2"),)


def test_draining_endpoints_and_revision_are_unchanged() -> None:
    original = configuration("t1", "t3", draining=("t2",))
    filtered = without_nodes(original, {"n2"})
    assert filtered.revision == original.revision
    assert filtered.services[0].draining == original.services[0].draining
    assert filtered.services[0].endpoints == original.services[0].endpoints


def test_draining_endpoint_on_a_down_node_is_removed() -> None:
    original = replace(configuration("t1", draining=("t2", "t3")), down=("n2",))
    (service,) = without_nodes(original, {"n2", "n3"}).services
    assert service.draining == (endpoint("t3"),)
