"""Which services a request passes, and whether one has arrived."""

from __future__ import annotations

import pytest

from pytest_swarm.checks.release.stages.compose.request_path import between, keeps_data
from pytest_swarm.checks.release.stages.compose.sockets import ContainerSockets, parse_sockets, was_called

PROXY = "10.0.0.2 0x1 0x2 02:42:0a:00:00:02 * eth0"
KEEP_ALIVE = " 1: 0900000A:1F40 0200000A:9000 01 0"
DATABASE = "10.0.0.3 0x1 0x2 02:42:0a:00:00:03 * eth0\n 2: 0900000A:9000 0300000A:1538 01 0"
HEALTHCHECK = " 3: 0100007F:1F40 0100007F:9000 06 0"


def sockets(accepted: int, segments: int, *lines: str) -> ContainerSockets:
    head = ["Tcp: PassiveOpens InSegs", f"Tcp: {accepted} {segments}", " 0: 00000000:1F40 00000000:0000 0A 0"]
    return parse_sockets("\n".join([*head, *lines]))


@pytest.mark.parametrize(
    ("before", "now", "expected"),
    [
        (sockets(1, 5), sockets(2, 9, PROXY), True),
        (sockets(1, 5, KEEP_ALIVE), sockets(1, 9), True),
        (sockets(1, 5, KEEP_ALIVE), sockets(1, 5, KEEP_ALIVE), False),
        (sockets(1, 5, PROXY), sockets(1, 9, PROXY, DATABASE), False),
        (sockets(1, 5), sockets(2, 9, HEALTHCHECK, DATABASE), False),
        (sockets(1, 5, PROXY), parse_sockets(""), False),
    ],
)
def test_only_requests_from_other_containers_count(
    before: ContainerSockets, now: ContainerSockets, expected: bool
) -> None:
    assert was_called(before, now, {"10.0.0.2", "10.0.0.3"}) is expected


def test_a_proxy_lies_between_the_entrance_and_a_changed_service() -> None:
    calls = {"edge": ["inner", "files"], "inner": ["web"], "metrics": ["web"], "web": ["hooks"], "hooks": ["web"]}

    assert between("edge", ["web"], calls) == ["inner"]


def test_settings_and_logs_are_no_data() -> None:
    body = {"volumes": [{"target": "/srv/", "read_only": True}]}

    assert not keeps_data(body, ["/srv", "/etc/nginx/conf.d", "/var/log/nginx", "/var/cache/nginx"])
    assert keeps_data(body, ["/srv", "/data"])
