"""What a leader does not let into the log."""

import pytest

from orchestrator.model.errors import FailedPrecondition
from orchestrator.raft.proposals import checked
from orchestrator.state.actions import Batch, UpdateService
from orchestrator.state.cluster_state import ClusterState
from orchestrator.state.codec import decode_batch
from orchestrator.state.levels import FIRST_LEVEL, LEVEL
from tests.builders import a_spec


def test_what_some_manager_does_not_know_yet_is_not_proposed() -> None:
    batch = Batch(1.0, (UpdateService("web-id", 1, a_spec(), repeats=True),))
    with pytest.raises(FailedPrecondition, match=r"some do not support UpdateService\.repeats yet"):
        checked(batch, ClusterState(FIRST_LEVEL))
    assert decode_batch(checked(batch, ClusterState(LEVEL))) == batch


def test_what_the_state_refuses_now_is_proposed_all_the_same() -> None:
    """An entry before it may change that."""
    batch = Batch(1.0, (UpdateService("web-id", 1, a_spec()),))
    assert decode_batch(checked(batch, ClusterState(FIRST_LEVEL))) == batch
