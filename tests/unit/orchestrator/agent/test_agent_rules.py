"""Whether a node's assignments require fast failure detection."""

import pytest

from orchestrator.agent.agent_rules import runs_or_routes_to_tasks
from orchestrator.model.dns_records import DnsZone, TaskRecords
from orchestrator.model.network import Endpoint, LoadBalancedService, NetworkConfiguration
from orchestrator.model.session import Assignments


@pytest.mark.parametrize(
    ("network", "expected"),
    [
        (NetworkConfiguration(), False),
        (
            NetworkConfiguration(services=(LoadBalancedService("s", "web", (), ()),), dns_zones=(DnsZone("n", "net"),)),
            False,
        ),
        (
            NetworkConfiguration(
                services=(LoadBalancedService("s", "web", (), (Endpoint("t", "web.1.t", "n1", ""),)),)
            ),
            True,
        ),
        (NetworkConfiguration(dns_zones=(DnsZone("n", "net", tasks=(TaskRecords("web.1.t", "10.0.1.2"),)),)), True),
    ],
)
def test_node_routes_to_tasks_in_its_endpoints_or_dns_records(network: NetworkConfiguration, expected: bool) -> None:
    assert runs_or_routes_to_tasks(Assignments((), network, 5.0, ())) == expected
