"""The frame filter on kernels that limit a chain's devices, and that reject a device which no longer exists."""

import asyncio
import re
from unittest import mock

import pytest

from orchestrator.network.commands import CommandFailed
from orchestrator.network.overlay import frame_filter
from orchestrator.network.overlay.frame_filter_rules import BridgePorts, frame_filter_script

STOPPING = ["10.0.4.11"]
REJECTION = CommandFailed(("nft",), 1, "No such file or directory")


def bridge(*containers: str) -> list[BridgePorts]:
    return [BridgePorts("sw-front", "10.0.4.0/24", "vx-front", 7, containers)]


def test_addresses_of_other_networks_need_no_table() -> None:
    assert frame_filter_script(bridge("veth0"), [("sw-back", "10.0.5.200")], ["10.0.5.11"]) == ""


def test_arp_about_a_shared_address_is_dropped_only_at_the_tunnel() -> None:
    script = frame_filter_script(bridge("veth0"), [("sw-front", "10.0.4.200")], [])

    assert "devices = { vx-front }" in script
    assert "arp daddr ip 10.0.4.200 drop\narp saddr ip 10.0.4.200 drop" in script


def test_many_ports_are_split_over_chains() -> None:
    ports = [f"veth{number}" for number in range(600)]
    script = frame_filter_script(bridge(*ports), [], STOPPING)

    chains = [devices.split(", ") for devices in re.findall(r"devices = { (.*) }", script)]
    assert max(map(len, chains)) <= 255
    assert set().union(*chains) == {"vx-front", *ports}


def apply_after_a_rejection(*observed: list[BridgePorts]) -> str:
    with (
        mock.patch.object(frame_filter, "_observe", side_effect=observed),
        mock.patch.object(frame_filter.FrameFilter, "load", side_effect=[REJECTION, True]) as load,
    ):
        asyncio.run(frame_filter.FrameFilter().apply([], [], STOPPING))
    return str(load.call_args.args[0])


def test_a_port_that_has_just_disappeared_is_left_out() -> None:
    assert "{ vx-front, veth1 }" in apply_after_a_rejection(bridge("veth0", "veth1"), bridge("veth1"))


def test_any_other_rejection_is_an_error() -> None:
    with pytest.raises(CommandFailed):
        apply_after_a_rejection(bridge("veth0"), bridge("veth0"))
