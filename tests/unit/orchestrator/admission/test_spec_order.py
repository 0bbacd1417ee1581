"""Normalization of unordered lists in a service spec."""

from typing import Any

import pytest

from orchestrator.admission.spec_order import with_existing_order
from orchestrator.model.container import ContainerSpec, DNSConfig, FileReference, Mount, Ulimit
from orchestrator.model.replacing import replace
from orchestrator.model.service import EndpointSpec, NetworkReference, Placement, PortConfig, ServiceSpec
from tests.support.builders import make_spec


def with_container(**changes: Any) -> ServiceSpec:
    spec = make_spec()
    return replace(spec, task=replace(spec.task, container=ContainerSpec("web:1", **changes)))


def with_placement(**changes: Any) -> ServiceSpec:
    return make_spec(placement=Placement(**changes))


@pytest.mark.parametrize(
    ("build", "field", "items"),
    [
        (with_container, "mounts", (Mount("volume", "/z", "z"), Mount("volume", "/a", "a"))),
        (with_container, "env", ("B=1", "A=2")),
        (with_container, "hosts", ("10.0.0.9 db", "10.0.0.8 cache")),
        (with_container, "groups", ("video", "audio")),
        (with_container, "secrets", (FileReference("s2", "b", "b"), FileReference("s1", "a", "a"))),
        (with_container, "configs", (FileReference("c2", "b", "b"), FileReference("c1", "a", "a"))),
        (with_container, "capability_add", ("CAP_SYS_TIME", "CAP_NET_ADMIN")),
        (with_container, "capability_drop", ("CAP_SYS_TIME", "CAP_NET_ADMIN")),
        (with_container, "ulimits", (Ulimit("nproc", 1, 2), Ulimit("nofile", 1, 2))),
        (with_placement, "constraints", ("node.role==worker", "node.id!=x")),
        (with_placement, "platforms", (("amd64", "linux"), ("arm64", "linux"))),
        (make_spec, "networks", (NetworkReference("n2", ("y", "x")), NetworkReference("n1"))),
        (make_spec, "ports", (PortConfig(80, 8080), PortConfig(443, 8443))),
    ],
)
def test_unordered_lists_are_normalized(build: Any, field: str, items: tuple[Any, ...]) -> None:
    present, reordered, other = build(**{field: items}), build(**{field: items[::-1]}), build(**{field: items[:1]})
    assert reordered != present
    assert with_existing_order(reordered, present) == present
    assert with_existing_order(reordered, other, None, present) == present
    assert with_existing_order(other, present) == other


def test_aliases_are_unordered() -> None:
    present = make_spec(networks=(NetworkReference("n1", ("y", "x")),))
    assert with_existing_order(make_spec(networks=(NetworkReference("n1", ("x", "y")),)), present) == present


@pytest.mark.parametrize(
    ("build", "field", "items"),
    [
        (with_container, "command", ("b", "a")),
        (with_container, "args", ("b", "a")),
        # A variable's last value wins, as does a hostname's first address.
        (with_container, "env", ("A=1", "A=2")),
        (with_container, "hosts", ("10.0.0.9 db", "10.0.0.8 db")),
        (with_container, "dns", (DNSConfig(("10.0.0.9", "10.0.0.8")), DNSConfig(("10.0.0.8", "10.0.0.9")))),
        (with_placement, "spread", ("node.labels.zone", "node.labels.rack")),
    ],
)
def test_ordered_lists_are_preserved(build: Any, field: str, items: tuple[Any, ...]) -> None:
    one, other = items if field == "dns" else (items, items[::-1])
    changed = build(**{field: other})
    assert with_existing_order(changed, build(**{field: one})) == changed


def test_endpoint_without_ports_is_preserved() -> None:
    spec = replace(make_spec(), endpoint=EndpointSpec())
    assert with_existing_order(spec, make_spec(ports=(PortConfig(80),))) == spec
