"""From the records of Docker's endpoint table to the stand-in's rules."""

from dataclasses import replace

from pytest_swarm.cluster.balancer.endpoints import Endpoint, Port, decode_endpoint
from pytest_swarm.cluster.balancer.rules import balancing_script, publishing_script

WEB = Endpoint("10.0.0.5", "10.0.0.6", (Port("tcp", 8080),))


def field(number, value):
    return bytes([number << 3 | 2, len(value)]) + value


def record(virtual_ip):
    return field(1, b"web.1.abc") + field(4, virtual_ip) + field(5, b"10.0.0.6")


def rules_of(script, chain):
    prefix = f"add rule ip balancer {chain} "
    return [line.removeprefix(prefix) for line in script.splitlines() if line.startswith(prefix)]


def test_a_record_has_its_ports_and_its_withdrawal():
    tcp_8080 = field(6, b"\x18\x50\x20\x90\x3f")
    udp_53 = field(6, b"\x10\x01\x18\x35\x20\x35")

    endpoint = decode_endpoint(record(b"10.0.0.5") + tcp_8080 + udp_53 + b"\x48\x01")

    assert endpoint == replace(WEB, ports=(Port("tcp", 8080), Port("udp", 53)), is_withdrawn=True)


def test_a_record_without_a_virtual_ip_is_not_balanced():
    assert decode_endpoint(record(b"<nil>")) is None
    assert decode_endpoint(record(b"10.0.0.5")) == replace(WEB, ports=())


def test_each_active_task_gets_an_equal_share():
    tasks = [replace(WEB, address=f"10.0.0.{number}", is_withdrawn=number == 9) for number in (6, 7, 8, 9)]

    rules = rules_of(balancing_script(tasks, has_numgen=True), "inbound")

    shares = ["numgen inc mod 3 == 0 dnat to 10.0.0.6", "numgen inc mod 2 == 0 dnat to 10.0.0.7", "dnat to 10.0.0.8"]
    assert rules == [f"{match} {share}" for match in ("ip daddr 10.0.0.5", "tcp dport 8080") for share in shares]


def test_any_task_can_get_the_first_connection():
    tasks = [replace(WEB, address=f"10.0.0.{number}", ports=()) for number in (6, 7, 8)]

    scripts = [balancing_script(tasks, has_numgen=True, first=first) for first in (300, 301, 302)]

    orders = [[rule[-1] for rule in rules_of(script, "inbound")] for script in scripts]
    assert orders == [["6", "7", "8"], ["7", "8", "6"], ["8", "6", "7"]]


def test_without_numgen_the_shares_are_random():
    script = balancing_script([WEB, replace(WEB, address="10.0.0.7")], has_numgen=False)

    assert "numgen" not in script
    assert f"tcp dport 8080 meta random < {2**31} dnat to 10.0.0.6" in script


def test_a_port_stays_published_while_its_last_task_stops():
    withdrawn = [replace(WEB, is_withdrawn=True)]

    script = publishing_script(withdrawn, ["198.18.0.2"], "172.18.0.2")

    assert rules_of(script, "inbound") == ["ip daddr 198.18.0.2 tcp dport 8080 dnat to 172.18.0.2"]
    assert rules_of(balancing_script(withdrawn, has_numgen=True), "inbound") == []
