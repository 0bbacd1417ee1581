"""Name resolution for each kind of client, without the wire format."""

import pytest

from orchestrator.model.dns_records import DnsClient, DnsZone, ServiceRecords, TaskRecords
from orchestrator.model.network import AttachedNetwork, NetworkConfiguration
from orchestrator.network.dns.dns_rules import ClientSettings, LookupResult, Outcome, RecordType, ZoneTable

TASK_1 = "web.1.aaaaaaaaaaaaaaaaaaaaaaaaa"
TASK_2 = "web.2.bbbbbbbbbbbbbbbbbbbbbbbbb"
UNSTARTED = "web.4.ddddddddddddddddddddddddd"
GONE = "web.3.ccccccccccccccccccccccccc"

WEB_NETWORK = DnsZone(
    "net1",
    "webnet",
    services=(
        ServiceRecords("db", "", ("10.0.1.8",), aliases=("store", "web")),
        ServiceRecords("idle", "", ()),
        ServiceRecords("web", "10.0.1.100", ("10.0.1.5", "10.0.1.6"), aliases=("front", "shared")),
        ServiceRecords("web2", "10.0.1.101", (), aliases=("shared",)),
    ),
    tasks=(
        TaskRecords(
            TASK_1, "10.0.1.5", aliases=("canary",), hostnames=("0a1b2c3d4e5f", "app", "app.example.com", "db")
        ),
        TaskRecords(TASK_2, "10.0.1.6", aliases=("canary", "front"), hostnames=("app", "canary")),
        TaskRecords(GONE, "10.0.1.7", hostnames=("app", "left"), is_withdrawn=True),
        TaskRecords(UNSTARTED, "10.0.1.14", hostnames=("app", "Fresh", "db"), is_unstarted=True),
    ),
    clients=(DnsClient("t1", "10.0.1.5", ("9.9.9.9",)), DnsClient("t4", "10.0.1.14")),
)
BACK_NETWORK = DnsZone(
    "net2",
    "Back",
    services=(ServiceRecords("web", "10.0.2.100", ("10.0.2.5",)), ServiceRecords("hidden", "10.0.2.101", ())),
    tasks=(TaskRecords(TASK_1, "10.0.2.5"),),
    clients=(DnsClient("t1", "10.0.2.5", ("9.9.9.9",)), DnsClient("t9", "10.0.2.9")),
)
TABLE = ZoneTable(
    NetworkConfiguration(
        7,
        networks=(
            AttachedNetwork("mesh", "ingress", "10.0.0.0/24", 4096, "10.0.0.2"),
            AttachedNetwork("net1", "webnet", "10.0.1.0/24", 4097, "10.0.1.2"),
            AttachedNetwork("net2", "Back", "10.0.2.0/24", 4098, "10.0.2.2"),
        ),
        dns_zones=(WEB_NETWORK, BACK_NETWORK),
    )
)
ON_WEBNET = ClientSettings(("net1",))
NXDOMAIN = LookupResult(Outcome.NXDOMAIN)
EXTERNAL = LookupResult(Outcome.EXTERNAL)


def resolve(name: str, client: ClientSettings = ON_WEBNET, kind: RecordType = RecordType.A) -> LookupResult:
    return TABLE.resolve(client, name, kind)


def addresses(name: str, client: ClientSettings = ON_WEBNET) -> tuple[str, ...]:
    answer = resolve(name, client)
    assert answer.outcome is Outcome.FOUND
    return answer.addresses


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("web", ("10.0.1.100",)),
        ("WEB", ("10.0.1.100",)),
        ("web.webnet", ("10.0.1.100",)),
        ("Web.WebNet", ("10.0.1.100",)),
        ("tasks.web", ("10.0.1.5", "10.0.1.6")),
        ("tasks.web.webnet", ("10.0.1.5", "10.0.1.6")),
        ("db", ("10.0.1.8",)),
        ("tasks.db", ("10.0.1.8",)),
        ("front", ("10.0.1.100",)),
        ("tasks.front", ("10.0.1.5", "10.0.1.6")),
        ("store.webnet", ("10.0.1.8",)),
        (TASK_1, ("10.0.1.5",)),
        (f"{TASK_2}.webnet", ("10.0.1.6",)),
        ("canary", ("10.0.1.5", "10.0.1.6")),
        ("0a1b2c3d4e5f", ("10.0.1.5",)),
        ("0A1B2C3D4E5F.webnet", ("10.0.1.5",)),
        ("app", ("10.0.1.5", "10.0.1.6")),
        ("app.example.com", ("10.0.1.5",)),
        ("idle", ()),
        ("tasks.web2", ()),
        ("web2", ("10.0.1.101",)),
    ],
)
def test_name_resolves_to_its_addresses(name: str, expected: tuple[str, ...]) -> None:
    assert addresses(name) == expected


def test_an_alias_never_takes_another_services_own_name() -> None:
    assert addresses("web") == ("10.0.1.100",)


def test_alias_of_two_services_resolves_to_both() -> None:
    assert addresses("shared") == ("10.0.1.100", "10.0.1.101")


@pytest.mark.parametrize(
    "name",
    [
        "nobody",
        "tasks.nobody",
        "tasks.app",
        "left",
        GONE,
        f"{GONE}.webnet",
        "nobody.webnet",
        "www.example.webnet",
        "hidden",
        "tasks.hidden",
    ],
)
def test_unknown_cluster_name_is_nxdomain(name: str) -> None:
    assert resolve(name) == NXDOMAIN


@pytest.mark.parametrize("name", ["example.com", "www.tasks.web.org", "web.othernet", "web.1.short", "hidden.back", ""])
def test_other_names_are_external(name: str) -> None:
    assert resolve(name) == EXTERNAL


@pytest.mark.parametrize("name", ["web", "tasks.web", TASK_1])
def test_other_record_type_of_an_existing_name_is_nodata(name: str) -> None:
    assert resolve(name, kind=RecordType.OTHER) == LookupResult(Outcome.FOUND)


@pytest.mark.parametrize(
    ("address", "expected"),
    [
        ("10.0.1.5", f"{TASK_1}.webnet"),
        ("10.0.1.7", f"{GONE}.webnet"),
    ],
)
def test_task_address_has_a_reverse_name(address: str, expected: str) -> None:
    assert resolve(reverse(address), kind=RecordType.PTR) == LookupResult(Outcome.FOUND, ptr_records=(expected,))


def test_a_virtual_address_has_no_reverse_name() -> None:
    """As in Docker's swarm mode, the address is shared by several tasks and belongs to none."""
    assert resolve(reverse("10.0.1.100"), kind=RecordType.PTR) == NXDOMAIN


def reverse(address: str) -> str:
    return ".".join(reversed(address.split("."))) + ".in-addr.arpa"


@pytest.mark.parametrize("address", ["10.0.1.77", "10.0.2.5", "10.0.0.9"])
def test_cluster_address_invisible_to_the_client_is_nxdomain(address: str) -> None:
    assert resolve(reverse(address), kind=RecordType.PTR) == NXDOMAIN


@pytest.mark.parametrize("name", ["8.8.8.8.in-addr.arpa", "5.1.0.10.x.in-addr.arpa", "1.0.10.in-addr.arpa"])
def test_other_reverse_names_are_external(name: str) -> None:
    assert resolve(name, kind=RecordType.PTR) == EXTERNAL


def test_task_sees_all_its_networks_with_the_queried_one_first() -> None:
    first, second = TABLE.client("10.0.1.5", "net1"), TABLE.client("10.0.2.5", "net2")
    assert first == ClientSettings(("net1", "net2"), ("9.9.9.9",), addresses=("10.0.1.5", "10.0.2.5"))
    assert addresses("web", first) == ("10.0.1.100",)
    assert addresses("web", second) == ("10.0.2.100",)
    assert addresses("web.back", first) == ("10.0.2.100",)
    assert addresses("hidden", first) == ("10.0.2.101",)
    assert resolve(reverse("10.0.2.5"), first, RecordType.PTR).ptr_records == (f"{TASK_1}.Back",)


@pytest.mark.parametrize("name", [UNSTARTED, "fresh", "fresh.webnet"])
def test_names_of_an_unstarted_task_resolve_only_for_itself(name: str) -> None:
    assert addresses(name, TABLE.client("10.0.1.14", "net1")) == ("10.0.1.14",)
    assert resolve(name, TABLE.client("10.0.1.5", "net1")) == NXDOMAIN
    assert resolve(name) == NXDOMAIN


def test_unstarted_task_shares_a_hostname_as_it_will_after_its_start() -> None:
    itself = TABLE.client("10.0.1.14", "net1")
    assert addresses("app") == ("10.0.1.5", "10.0.1.6")
    assert addresses("app", itself) == ("10.0.1.5", "10.0.1.6", "10.0.1.14")
    assert addresses("db", itself) == ("10.0.1.8",)


def test_standalone_container_sees_the_queried_network() -> None:
    assert TABLE.client("10.0.2.77", "net2") == ClientSettings(("net2",))
    assert addresses("web", TABLE.client("10.0.2.77", "net2")) == ("10.0.2.100",)


def test_external_names_are_blocked_on_internal_networks() -> None:
    confined = ClientSettings(("net1",), is_internal_only=True)
    assert addresses("web", confined) == ("10.0.1.100",)
    assert resolve("nobody", confined) == NXDOMAIN
    for name in ("example.com", "8.8.8.8.in-addr.arpa", ""):
        assert resolve(name, confined).outcome is Outcome.EXTERNAL_BLOCKED


def test_server_listens_only_on_networks_with_dns() -> None:
    assert TABLE.gateways == {"net1": "10.0.1.2", "net2": "10.0.2.2"}


def test_an_empty_table_knows_no_names() -> None:
    empty = ZoneTable(NetworkConfiguration())
    assert empty.resolve(empty.client("10.0.1.5", "net1"), "web", RecordType.A) == NXDOMAIN
