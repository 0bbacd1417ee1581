"""Fuzzes specs end to end: parsing, admission, reconciliation, rendering and container creation."""

import contextlib
import json
import time
from typing import Any

import msgspec
import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from orchestrator.admission.cluster_rules import validate_cluster_spec
from orchestrator.admission.file_validation import validate_file
from orchestrator.admission.network_admission import admit_network
from orchestrator.admission.service_admission import admit_service
from orchestrator.admission.service_validation import validate_service
from orchestrator.api.convert.network import network_to_summary, requested_network_from_wire
from orchestrator.api.convert.node import spec_from_wire as node_from_wire
from orchestrator.api.convert.service import service_to_wire, spec_from_wire
from orchestrator.api.convert.swarm import cluster_to_wire
from orchestrator.api.convert.swarm import spec_from_wire as cluster_from_wire
from orchestrator.api.convert.task import task_to_wire
from orchestrator.api.errors import RequestError
from orchestrator.api.handlers.files import payload_from_wire
from orchestrator.api.list_filters import MAX_BACKTRACKING_OPERATORS, parse_filters
from orchestrator.api.requests import parse_object
from orchestrator.api.wire.service import ServiceSpec as WireService
from orchestrator.api.wire.swarm import FileSpec, NetworkCreate, NodeSpec, SwarmSpec
from orchestrator.control.constraints import node_matches, parse_constraints
from orchestrator.control.loop import reconcile
from orchestrator.control.plan import Plan
from orchestrator.executor.container_rules import create_body
from orchestrator.model.cluster import ClusterSpec
from orchestrator.model.errors import ClusterError
from orchestrator.model.files import FileKind
from orchestrator.model.service import Service
from orchestrator.state import actions as act
from orchestrator.state.codec import decode_state, encode_state
from tests.fuzz.bounds import bounded
from tests.fuzz.json_strategies import JSON, TEXTS, anything_like
from tests.support.builders import Scene, make_node
from tests.support.whole_configuration import configuration_for

REJECTIONS = (ClusterError, RequestError)
MANY_TASKS = 50
INT64 = range(-(2**63), 2**63)


def fits_int64(value: Any) -> bool:
    """Whether Go clients can decode the JSON: every integer fits into an int64."""
    if isinstance(value, dict):
        return all(map(fits_int64, value.values()))
    if isinstance(value, list):
        return all(map(fits_int64, value))
    return not isinstance(value, int) or value in INT64


def serialized(value: Any) -> Any:
    """The value as the API serializes it."""
    return json.loads(msgspec.json.encode(value))


def reconcile_once(scene: Scene) -> None:
    """Run one reconciliation and apply its actions."""
    scene.record_heartbeats()
    plan: Plan = reconcile(scene.context)
    assert not plan.errors
    if plan.actions:
        scene.apply(*plan.actions)


@st.composite
def services(draw: st.DrawFn) -> Any:
    """Service specs, most of which have the required fields."""
    spec = draw(anything_like(WireService))
    if isinstance(spec, dict) and draw(st.integers(0, 3)):
        spec["Name"] = "web"
        template = spec["TaskTemplate"] = spec.get("TaskTemplate") or {}
        if isinstance(template, dict):
            template["Runtime"], template["PluginSpec"], template["NetworkAttachmentSpec"] = "container", None, None
            container = template["ContainerSpec"] = template.get("ContainerSpec") or {}
            if isinstance(container, dict):
                container["Image"] = "nginx:1"
    return spec


def run_pipeline(scene: Scene, spec: Any) -> bool:
    """Return whether the spec was admitted. If so, also reconcile, persist and render it, and build its containers."""
    try:
        service_spec = spec_from_wire(parse_object(spec, WireService))
        validate_service(service_spec)
        admit_service(scene.state, service_spec)
        scene.apply(act.CreateService(Service("s1", service_spec, spec_version=0)))
    except REJECTIONS:
        return False
    if service_spec.desired_replicas > MANY_TASKS or (service_spec.max_concurrent or 0) > MANY_TASKS:
        return True
    for _ in range(3):
        reconcile_once(scene)
        scene.now += 10.0
    assert encode_state(decode_state(encode_state(scene.state))) == encode_state(scene.state)
    for service in scene.state.services.values():
        assert fits_int64(serialized(service_to_wire(service)))
    for task in scene.state.tasks.values():
        assert fits_int64(serialized(task_to_wire(task, scene.state)))
        try:
            json.dumps(create_body(task, scene.state.nodes["n1"].description))
        except REJECTIONS:
            continue
    configuration_for(scene.state, "n1")
    return True


@pytest.mark.integration
def test_services() -> None:
    """Some specs must be admitted, because the property holds trivially for rejected ones."""
    admitted = [0]

    @bounded(100)
    @given(services())
    def check_spec(spec: Any) -> None:
        admitted[0] += run_pipeline(Scene([make_node("n1")]), spec)

    check_spec()
    assert admitted[0] >= 10


@pytest.mark.parametrize(
    "change",
    [
        {"Mode": {"Replicated": {"Replicas": 3}}},
        {"Mode": {"ReplicatedJob": {"MaxConcurrent": 1, "TotalCompletions": 2**62}}},
        {"UpdateConfig": {"Delay": 2**63 - 1, "Monitor": 2**63 - 1}},
        {"TaskTemplate": {"RestartPolicy": {"Delay": 2**63 - 1, "Window": 2**63 - 1}}},
        {"TaskTemplate": {"Resources": {"Reservations": {"NanoCPUs": 2**63 - 1, "MemoryBytes": 2**63 - 1}}}},
        {"TaskTemplate": {"Placement": {"Constraints": ["node.ip!=999"], "MaxReplicas": 2**63 - 1}}},
        {"TaskTemplate": {"ContainerSpec": {"StopGracePeriod": 2**63 - 1, "OomScoreAdj": 2**63 - 1}}},
        {"Labels": {"swarm.drain-timeout": "2562047h"}},
    ],
)
def test_extreme_but_valid_specs_are_admitted(change: dict[str, Any]) -> None:
    """These specs exercise the whole pipeline, which random specs rarely do."""
    spec = {"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "nginx:1"}}, **change}
    template = {**change.get("TaskTemplate", {})}
    template["ContainerSpec"] = {**template.get("ContainerSpec", {}), "Image": "nginx:1"}
    assert run_pipeline(Scene([make_node("n1")]), {**spec, "TaskTemplate": template})


@pytest.mark.parametrize(
    "change",
    [
        {"Name": "a" * 62 + "!"},
        {"Name": "-" * 4096},
        {"Name": "a" * 1_000_000},
        {"TaskTemplate": {"ContainerSpec": {"Image": "a/" * 500_000}}},
        {"TaskTemplate": {"ContainerSpec": {"Image": "a" * 1_000_000 + "!"}}},
        {"Labels": {"swarm.drain-timeout": "9" * 1_000_000}},
        {"TaskTemplate": {"ContainerSpec": {"Image": "nginx:1"}, "Placement": {"Constraints": ["a" * 1_000_000]}}},
        {"Mode": {"Replicated": {"Replicas": 2**63 - 1}}},
        {"Mode": {"ReplicatedJob": {"MaxConcurrent": 2**63 - 1}}},
    ],
    ids=lambda change: str(change)[:40],
)
@pytest.mark.timeout(10)
def test_pathologically_expensive_specs_are_rejected_quickly(change: dict[str, Any]) -> None:
    spec = {"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "nginx:1"}}, **change}
    assert not run_pipeline(Scene([make_node("n1")]), spec)


@bounded(25)
@given(anything_like(NetworkCreate))
def test_networks(body: Any) -> None:
    scene = Scene([make_node("n1")])
    assert scene.state.cluster is not None
    try:
        requested = requested_network_from_wire(parse_object(body, NetworkCreate))
        network = admit_network(scene.state, scene.state.cluster, requested, "x1")
        scene.apply(act.CreateNetwork(network))
    except REJECTIONS:
        return
    reconcile_once(scene)
    assert fits_int64(serialized(network_to_summary(network)))


@bounded(25)
@given(anything_like(SwarmSpec))
def test_clusters(body: Any) -> None:
    scene = Scene([make_node("n1")])
    try:
        spec = cluster_from_wire(parse_object(body, SwarmSpec))
        validate_cluster_spec(spec)
    except REJECTIONS:
        return
    assert scene.state.cluster is not None
    scene.apply(act.UpdateClusterSpec(scene.state.cluster.version, spec))
    reconcile_once(scene)
    assert fits_int64(serialized(cluster_to_wire(scene.state.cluster, with_tokens=True)))
    # The spec must round-trip, because `docker swarm update` sends all of it back.
    body = serialized(cluster_to_wire(scene.state.cluster, with_tokens=True))["Spec"]
    assert cluster_from_wire(parse_object(body, SwarmSpec)).heartbeat_period == pytest.approx(spec.heartbeat_period)


def test_heartbeat_period_has_a_lower_bound() -> None:
    assert ClusterSpec(heartbeat_period=1e-9).effective_heartbeat_period == pytest.approx(0.1)


@bounded(25)
@given(anything_like(FileSpec), st.sampled_from(FileKind))
def test_files(body: Any, kind: FileKind) -> None:
    try:
        spec = parse_object(body, FileSpec)
        validate_file(kind, spec.name, payload_from_wire(spec))
    except REJECTIONS:
        return


@bounded(25)
@given(anything_like(NodeSpec))
def test_nodes(body: Any) -> None:
    scene = Scene([make_node("n1")])
    try:
        spec = node_from_wire(parse_object(body, NodeSpec))
        scene.apply(act.UpdateNodeSpec("n1", scene.state.nodes["n1"].version, spec))
    except REJECTIONS:
        return
    reconcile_once(scene)


@bounded(25)
@given(st.lists(TEXTS, max_size=3))
def test_constraints(texts: list[str]) -> None:
    try:
        parse_constraints(texts)
    except ClusterError:
        return
    node_matches(make_node("n1"), texts)


@bounded(25)
@given(JSON | st.dictionaries(TEXTS, st.lists(TEXTS, max_size=2)))
def test_filters(value: Any) -> None:
    try:
        filters = parse_filters(json.dumps(value))
        for name in value if isinstance(value, dict) else ():
            filters.patterns(name)
            filters.labels(name, [("a", "b")])
            filters.choice(name, ("web",))
    except RequestError:
        return


@pytest.mark.parametrize(
    "pattern", ["(a+)+$", "(a|a)" * 30, "a*" * 30 + "b", "(?:a?){60}a{60}", "a" * 5000, "[a]*[a]*[a]*[a]*b"]
)
@pytest.mark.timeout(10)
def test_pattern_with_catastrophic_backtracking_is_rejected(pattern: str) -> None:
    filters = parse_filters(json.dumps({"name": [pattern]}))
    with pytest.raises(RequestError, match="invalid filter 'name'"):
        filters.patterns("name")


@pytest.mark.timeout(60)
@bounded(25)
@example(["a*"] * MAX_BACKTRACKING_OPERATORS)
@example(["a*"] * 6)
@given(st.lists(st.sampled_from(["a", "a*", ".+", "a?", "[a*]*", "a{1,60}", "(a|a)", "(a+)+", "|"]), max_size=6))
def test_a_pattern_is_rejected_or_matches_quickly(pieces: list[str]) -> None:
    started = time.thread_time()
    with contextlib.suppress(RequestError):
        (pattern,) = parse_filters(json.dumps({"name": ["".join(pieces) + "b"]})).patterns("name")
        pattern.matches("a" * 63)
    assert time.thread_time() - started < 1


@pytest.mark.parametrize("pattern", ["^web$", "web", "we.*", "(web|db)", r"^w\.b|web$", "[*+?|(){]|web"])
def test_common_patterns_match(pattern: str) -> None:
    (found,) = parse_filters(json.dumps({"name": [pattern]})).patterns("name")
    assert found.matches("web")
    assert not found.matches("xyz")


@pytest.mark.parametrize("depth", [100, 900, 5000, 100_000])
def test_deep_nesting_never_crashes(depth: int) -> None:
    nested: Any = msgspec.Raw(b'{"a":' * depth + b"1" + b"}" * depth)
    raw = msgspec.json.encode({"Name": "web", "TaskTemplate": {"ContainerSpec": {"Privileges": nested}}})
    try:
        value = msgspec.json.decode(raw)
    except (msgspec.DecodeError, RecursionError):
        return
    run_pipeline(Scene([make_node("n1")]), value)
