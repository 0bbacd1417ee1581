"""When a root CA rotation starts and finishes."""

import re

import pytest

from orchestrator.admission.cluster_rules import RotationStep, rotation_step
from orchestrator.control.root_rotation import reconcile
from orchestrator.model.cluster import Cluster, ClusterSpec, RootRotation
from orchestrator.model.errors import FailedPrecondition, InvalidArgument
from orchestrator.model.node import NodeState, NodeTrust
from orchestrator.model.replacing import replace
from orchestrator.state.actions import (
    AbortRootRotation,
    BeginLeaving,
    BeginRootRotation,
    FinishRootRotation,
    RemoveNode,
    SetNodeDescription,
    SetNodeState,
)
from tests.support.builders import Scene, make_node

ROTATION = RootRotation("new root", "new key", "cross-signed", "d" * 50, "new")


def scene_of(*node_ids: str) -> Scene:
    scene = Scene([make_node(node_id) for node_id in node_ids])
    scene.apply(BeginRootRotation(ROTATION))
    return scene


def certify(scene: Scene, node_id: str, issuer: str = "new") -> None:
    node = scene.state.node(node_id)
    description = replace(node.description, trust=NodeTrust("old root", "s", issuer))
    scene.apply(SetNodeDescription(node_id, description, node.address))


def cluster(scene: Scene) -> Cluster:
    assert scene.state.cluster is not None
    return scene.state.cluster


def test_the_rotation_waits_for_every_node_and_then_generates_new_tokens() -> None:
    scene = scene_of("n1", "n2")
    certify(scene, "n1")
    certify(scene, "n2", "old")
    assert reconcile(scene.context).actions == ()
    certify(scene, "n2")
    (finish,) = reconcile(scene.context).actions
    assert isinstance(finish, FinishRootRotation)
    assert re.fullmatch(r"SWMTKN-1-d{50}-\S+", finish.worker_token)
    assert finish.worker_token != finish.manager_token
    scene.apply(finish)
    after = cluster(scene)
    assert (after.ca_certificate, after.ca_key, after.rotation) == ("new root", "new key", None)
    assert after.worker_token == finish.worker_token
    assert reconcile(scene.context).actions == ()


def test_a_down_node_blocks_the_rotation_until_it_is_removed() -> None:
    scene = scene_of("n1", "n2")
    certify(scene, "n1")
    scene.apply(SetNodeState("n2", NodeState.DOWN))
    assert reconcile(scene.context).actions == ()
    scene.apply(RemoveNode("n2"))
    assert reconcile(scene.context).actions


def test_a_node_that_has_left_does_not_block_the_rotation() -> None:
    scene = scene_of("n1", "n2")
    certify(scene, "n1")
    scene.apply(BeginLeaving("n2"), SetNodeState("n2", NodeState.DOWN))
    assert reconcile(scene.context).actions


def test_a_superseded_rotation_cannot_finish() -> None:
    scene = scene_of("n1")
    certify(scene, "n1")
    (finish,) = reconcile(scene.context).actions
    scene.apply(BeginRootRotation(replace(ROTATION, ca_certificate="newer", issuer_public_key="newer")))
    with pytest.raises(FailedPrecondition):
        scene.apply(finish)
    assert reconcile(scene.context).actions == ()
    scene.apply(AbortRootRotation())
    assert cluster(scene).rotation is None


PRESENT = Cluster("c", ClusterSpec(force_rotate=1), ca_certificate="old root")
CHOSEN = replace(PRESENT, spec=ClusterSpec(force_rotate=1, signing_certificate="mine"))


@pytest.mark.parametrize(
    ("present", "spec", "key", "step"),
    [
        (PRESENT, ClusterSpec(force_rotate=1), "", RotationStep.NONE),
        (PRESENT, ClusterSpec(force_rotate=2), "", RotationStep.BEGIN),
        (PRESENT, ClusterSpec(force_rotate=0), "", RotationStep.BEGIN),
        (PRESENT, ClusterSpec(force_rotate=1, signing_certificate="mine"), "key", RotationStep.BEGIN),
        (PRESENT, ClusterSpec(force_rotate=1, signing_certificate="old root"), "key", RotationStep.NONE),
        (
            replace(PRESENT, rotation=ROTATION),
            ClusterSpec(force_rotate=1, signing_certificate="old root"),
            "key",
            RotationStep.ABORT,
        ),
        (
            replace(PRESENT, rotation=ROTATION),
            ClusterSpec(force_rotate=1, signing_certificate="new root"),
            "key",
            RotationStep.NONE,
        ),
        # The client sends the spec back unchanged in order to update another setting.
        (CHOSEN, CHOSEN.spec, "", RotationStep.NONE),
        (CHOSEN, ClusterSpec(force_rotate=2), "", RotationStep.BEGIN),
    ],
)
def test_the_rotation_step_follows_from_the_ca_settings(
    present: Cluster, spec: ClusterSpec, key: str, step: RotationStep
) -> None:
    assert rotation_step(present, spec, key) is step


def test_incomplete_ca_settings_are_rejected() -> None:
    with pytest.raises(InvalidArgument, match="the signing CA cert must also be provided"):
        rotation_step(PRESENT, ClusterSpec(force_rotate=1), "key")
    with pytest.raises(InvalidArgument, match="external CA"):
        rotation_step(PRESENT, ClusterSpec(force_rotate=1, signing_certificate="mine"), "")
