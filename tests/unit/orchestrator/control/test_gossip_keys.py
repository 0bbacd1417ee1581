"""Gossip key rotation over several days."""

import itertools

import pytest

from orchestrator.control.gossip_keys import PROPAGATION_DELAY_S, ROTATION_S, keyring, reconcile
from orchestrator.control.plan import ReconcileContext
from orchestrator.model.cluster import Cluster
from orchestrator.model.errors import OutOfSequence
from orchestrator.model.gossip import Keyring
from orchestrator.state.actions import Batch, CreateCluster, RotateGossipKeys
from orchestrator.state.apply import apply
from orchestrator.state.cluster_state import ClusterState

START = 1_000.0


def new_cluster() -> ClusterState:
    state = ClusterState()
    apply(state, Batch(START, (CreateCluster(Cluster("c1")),)))
    return state


def keyrings(state: ClusterState, until: float) -> list[tuple[float, Keyring]]:
    """(time, keyring) after each rotation step up to `until`."""
    steps = []
    now = START
    ids = (f"{number:025}" for number in itertools.count())
    while now <= until:
        plan = reconcile(ReconcileContext(state, now, lambda: next(ids), {}, START))
        if plan.actions:
            apply(state, Batch(now, plan.actions))
            steps.append((now, keyring(state)))
        else:
            assert plan.wake_at is not None
            now = plan.wake_at
    return steps


def test_the_first_key_is_generated_for_a_new_cluster() -> None:
    state = new_cluster()
    assert keyring(state) == Keyring("c1", ())
    ((when, ring),) = keyrings(state, START)
    assert when == START
    assert len(ring.secrets) == 1
    assert len(ring.secrets[0]) >= 50


def test_consecutive_keyrings_contain_each_others_primary_key() -> None:
    steps = keyrings(new_cluster(), START + 10 * ROTATION_S)
    assert len(steps) >= 18
    for (_, earlier), (_, later) in itertools.pairwise(steps):
        assert earlier.secrets[0] in later.secrets
        assert later.secrets[0] in earlier.secrets
        assert len(later.secrets) == 2


def test_a_key_propagates_before_use_and_expires_after_two_rotations() -> None:
    steps = keyrings(new_cluster(), START + 10 * ROTATION_S)
    first_known: dict[str, float] = {}
    primary_since: dict[str, float] = {}
    last_known: dict[str, float] = {}
    for when, ring in steps:
        primary_since.setdefault(ring.secrets[0], when)
        for secret in ring.secrets:
            first_known.setdefault(secret, when)
            last_known[secret] = when
    later = [secret for secret, since in primary_since.items() if since > START]
    assert later
    for secret in later:
        assert primary_since[secret] - first_known[secret] == PROPAGATION_DELAY_S
        assert last_known[secret] - first_known[secret] <= 2 * (ROTATION_S + PROPAGATION_DELAY_S)


def test_a_rotation_from_a_stale_view_is_rejected() -> None:
    state = new_cluster()
    keyrings(state, START)
    assert state.cluster is not None
    version = state.cluster.version
    with pytest.raises(OutOfSequence):
        apply(state, Batch(START, (RotateGossipKeys((), ()),)))
    assert state.cluster.version == version


def test_a_rotation_does_not_change_the_cluster_version() -> None:
    state = new_cluster()
    assert state.cluster is not None
    before = state.cluster.version
    keyrings(state, START + 2 * ROTATION_S)
    assert state.cluster.version == before
