"""`GET /debug/swarm`."""

import pytest

from orchestrator.model.consensus import ConsensusStatus, PeerStatus
from orchestrator.model.network import NetworkConfiguration
from tests.fakes.cluster_backend import FakeLifecycle
from tests.unit.orchestrator.api.client import Api, run

pytestmark = pytest.mark.integration

STATUS = ConsensusStatus(
    address="10.0.0.1:2378",
    is_leader=True,
    leader="10.0.0.1:2378",
    term=3,
    commit_index=7,
    applied_index=6,
    first_index=2,
    last_index=8,
    state_index=5,
    state_digest="0f",
    state_level=2,
    state_corruption="",
    is_ready=True,
    election_timeout_remaining=0.5,
    peers=(PeerStatus("10.0.0.2:2378", connected=True, recently_active=False, next_index=9, match_index=4),),
)


def test_manager_reports_its_raft_status() -> None:
    async def scenario(api: Api) -> None:
        status, response = await api.call("GET", "/debug/swarm")
        assert status == 200
        assert response["consensus"]["peers"] == [
            {
                "address": "10.0.0.2:2378",
                "connected": True,
                "answered": False,
                "next_index": 9,
                "match_index": 4,
            }
        ]
        assert (response["consensus"]["state_index"], response["consensus"]["state_digest"]) == (5, "0f")
        assert response["network"]["revision"] == 5

    run(
        scenario,
        lifecycle=FakeLifecycle(get_consensus=lambda: STATUS, network_configuration=NetworkConfiguration(revision=5)),
    )


def test_non_manager_has_no_raft_status() -> None:
    async def scenario(api: Api) -> None:
        _, response = await api.call("GET", "/v1.45/debug/swarm")
        assert response["consensus"] is None
        assert response["local"]["state"] == "inactive"

    run(scenario, lifecycle=FakeLifecycle())
