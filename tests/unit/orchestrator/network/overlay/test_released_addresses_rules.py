"""Which addresses of exited tasks a node takes over, and how it responds to each client."""

from orchestrator.model.dns_records import DnsZone, TaskRecords
from orchestrator.model.network import AttachedNetwork, Endpoint, LoadBalancedService, NetworkConfiguration
from orchestrator.model.replacing import replace
from orchestrator.network.balancing.ingress_rules import ingress_script
from orchestrator.network.overlay.released_addresses_rules import TAKEOVER_S, ReleasedAddresses, stopping_addresses

NETWORK = AttachedNetwork("front0000000000", "front", "10.0.4.0/24", 4096, "10.0.4.2")
BRIDGE_ADDRESS = ("sw-front0000000", "10.0.4.11")
OLD = Endpoint("t1", "web.1", "n1", "", ((NETWORK.network_id, "10.0.4.11"),))
NEW = Endpoint("t2", "web.1", "n2", "", ((NETWORK.network_id, "10.0.4.12"),))
WEB = LoadBalancedService("s1", "web", (), (NEW,), (OLD,), ((NETWORK.network_id, "10.0.4.200"),))
DRAINING = NetworkConfiguration(
    1, networks=(NETWORK,), services=(WEB,), dns_zones=(DnsZone(NETWORK.network_id, "front"),)
)
EXITED = replace(DRAINING, revision=2, services=(replace(WEB, draining=()),))


def test_address_of_an_exited_task_is_taken_over_temporarily() -> None:
    released = ReleasedAddresses()
    assert released.update(DRAINING, 0.0) == {}
    assert released.update(EXITED, 10.0) == {BRIDGE_ADDRESS: TAKEOVER_S}
    assert released.update(EXITED, 15.0) == {BRIDGE_ADDRESS: TAKEOVER_S - 5}
    assert released.update(EXITED, 10.0 + TAKEOVER_S) == {}


def test_expiry_is_detected() -> None:
    """Otherwise a continuously active client would be redirected forever, and fail at the worst time."""
    released = ReleasedAddresses()
    released.update(DRAINING, 0.0)
    released.update(EXITED, 10.0)
    assert not released.has_expired(10.0)
    assert released.has_expired(10.0 + TAKEOVER_S)
    released.update(EXITED, 10.0 + TAKEOVER_S)
    assert not released.has_expired(10.0 + TAKEOVER_S)


def test_address_of_a_stopping_task_is_not_taken_over() -> None:
    released = ReleasedAddresses()
    released.update(DRAINING, 0.0)
    assert released.update(replace(DRAINING, services=(replace(WEB, draining=(), terminating=(OLD,)),)), 1.0) == {}


def test_address_is_released_when_a_starting_task_gets_it() -> None:
    released = ReleasedAddresses()
    released.update(DRAINING, 0.0)
    released.update(EXITED, 1.0)
    names = DnsZone(NETWORK.network_id, "front", tasks=(TaskRecords("api.1", "10.0.4.11"),))
    assert released.update(replace(EXITED, dns_zones=(names,)), 2.0) == {}


def script(released: ReleasedAddresses, configuration: NetworkConfiguration) -> str:
    return ingress_script(configuration, released=released.present)


def test_keep_alive_clients_are_redirected_and_others_are_reset() -> None:
    released = ReleasedAddresses()
    released.update(DRAINING, 0.0)
    released.record_idle_clients({"10.0.4.11": frozenset({"10.0.4.50"})})
    released.record_idle_clients({"10.0.4.11": frozenset({"10.0.4.51"})})
    released.update(EXITED, 1.0)
    text = script(released, EXITED)
    assert "ip saddr { 10.0.4.50, 10.0.4.51 } ip daddr 10.0.4.11 meta l4proto tcp" in text
    assert "ip daddr 10.0.4.11 meta l4proto tcp reject with tcp reset" in text


def test_without_a_virtual_address_clients_are_not_redirected() -> None:
    released = ReleasedAddresses()
    released.update(DRAINING, 0.0)
    released.record_idle_clients({"10.0.4.11": frozenset({"10.0.4.50"})})
    released.update(EXITED, 1.0)
    alone = replace(EXITED, services=(replace(WEB, draining=(), virtual_ips=()),))
    assert "10.0.4.50" not in script(released, alone)


def test_reassigned_address_is_announced_once() -> None:
    released = ReleasedAddresses()
    released.update(DRAINING, 0.0)
    released.update(EXITED, 1.0)
    assert released.pop_reassigned({"10.0.4.12"}) == []
    released.update(replace(EXITED, services=(replace(WEB, endpoints=(NEW, OLD), draining=()),)), 2000.0)
    assert released.pop_reassigned({"10.0.4.12"}) == []
    assert released.pop_reassigned({"10.0.4.11"}) == [BRIDGE_ADDRESS]
    assert released.pop_reassigned({"10.0.4.11"}) == []


def test_a_task_that_is_being_stopped_gets_no_new_connection_if_others_take_over() -> None:
    stopping = replace(EXITED, services=(replace(WEB, draining=(), terminating=(OLD,)),))
    assert stopping_addresses(stopping) == ("10.0.4.11",)
    assert stopping_addresses(replace(stopping, down=("n1",))) == ()
    alone = replace(WEB, endpoints=(), draining=(), terminating=(OLD,))
    assert stopping_addresses(replace(stopping, services=(alone,))) == ()
