"""The leader's checks before it proposes a batch."""

import pytest

from orchestrator.model.errors import FailedPrecondition
from orchestrator.raft.proposals import validate_and_encode
from orchestrator.state.actions import Batch, UpdateService
from orchestrator.state.cluster_state import ClusterState
from orchestrator.state.codec import decode_batch
from orchestrator.state.levels import MAX_FEATURE_LEVEL, MIN_FEATURE_LEVEL
from tests.support.builders import make_spec


def test_batch_that_a_manager_does_not_support_is_rejected() -> None:
    batch = Batch(1.0, (UpdateService("web-id", 1, make_spec(), is_redeploy=True),))
    with pytest.raises(FailedPrecondition, match=r"some do not support UpdateService\.repeats yet"):
        validate_and_encode(batch, ClusterState(MIN_FEATURE_LEVEL))
    assert decode_batch(validate_and_encode(batch, ClusterState(MAX_FEATURE_LEVEL))) == batch


def test_batch_that_the_current_state_rejects_is_still_proposed() -> None:
    """An earlier uncommitted entry may still make the batch valid."""
    batch = Batch(1.0, (UpdateService("web-id", 1, make_spec()),))
    assert decode_batch(validate_and_encode(batch, ClusterState(MIN_FEATURE_LEVEL))) == batch
