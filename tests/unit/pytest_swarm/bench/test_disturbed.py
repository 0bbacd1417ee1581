"""The matrix of disturbed updates: its names, and what each scenario requests of a cluster."""

from __future__ import annotations

from types import SimpleNamespace
from unittest.mock import MagicMock, create_autospec

import pytest

from pytest_swarm.analysis.load_settings.settings import parse_settings
from pytest_swarm.bench.images import OwnImages
from pytest_swarm.bench.scenarios import DISTURBED, MATRIX, obstacle
from pytest_swarm.bench.selection import listing, select
from pytest_swarm.bench.stage import prepare_stage
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.conditions import OperationFailed
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.service_options import read_options
from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.waiting import DeadlineExceeded


@pytest.fixture
def cluster() -> MagicMock:
    """Four nodes, of which n1 leads and n4 is the worker. An update calls its `during` at once."""
    cluster = create_autospec(Cluster, instance=True)
    cluster.nodes = [SimpleNamespace(name=f"n{number}") for number in range(1, 5)]
    cluster.leader = cluster.nodes[0]
    cluster.managers = 3
    cluster.engine = MagicMock()
    cluster.faults = MagicMock()
    web = cluster.deploy.return_value = create_autospec(Service, instance=True)
    web.name = "web"
    web.update.side_effect = lambda *_, during=None, **__: during and during()
    return cluster


def test_a_group_or_a_pattern_selects_scenarios() -> None:
    assert len(select(["disturbed"])) == 40
    assert select(["matrix"]) == MATRIX
    assert select(["matrix"]).keys().isdisjoint(DISTURBED)
    assert [*select(["leader-killed", "rollback.*.bad"])] == [
        "leader-killed",
        "rollback.stop.bad",
        "rollback.start.bad",
    ]


def test_the_list_fits_a_screen() -> None:
    assert max(map(len, listing())) <= 100
    assert len(list(listing())) < 55


def test_the_default_cluster_runs_the_whole_matrix() -> None:
    assert {obstacle(each, 4, 3, has_mesh=True) for each in DISTURBED.values()} == {""}
    assert "no worker" in obstacle(DISTURBED["worker-drained.stop.good"], 3, 3, has_mesh=True)
    assert "3 managers" in obstacle(DISTURBED["leader-demoted.stop.good"], 4, 1, has_mesh=True)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("disturbance", "action", "without_tasks", "targets"),
    [
        ("leader-killed", "kill", "n1", "n2 n3 n4"),
        ("leader-isolated", "isolate", "n1", "n2 n3 n4"),
        ("leader-demoted", "demote", "n1", "n2 n3 n4"),
        ("worker-killed", "kill", "n1", "n1 n2 n3"),
        ("worker-drained", "drain", "n1", "n1 n2 n3"),
        ("scaled-up", "deploy().scale", "", "n1 n2 n3 n4"),
        ("scaled-down", "deploy().scale", "", "n1 n2 n3 n4"),
        ("second-update", "deploy().update", "", "n1 n2 n3 n4"),
        ("rollback", "deploy().rollback", "", "n1 n2 n3 n4"),
    ],
)
def test_each_disturbance_acts_during_the_update(cluster, disturbance, action, without_tasks, targets) -> None:
    stage = prepare_stage(cluster, DISTURBED[f"{disturbance}.start.good"])
    stage.apply()

    settings = cluster.deploy.call_args.kwargs
    calls = [call[0] for call in cluster.mock_calls]
    assert action in calls[calls.index("deploy().update") + 1 :]
    assert settings["constraints"] == [f"node.hostname!={name}" for name in without_tasks.split()]
    assert settings["rollback_order"] == "start-first"
    assert parse_settings(stage.load_options).targets == tuple(targets.split())
    own = ("name", "replicas", "publish", "endpoint_mode")
    read_options("deploy", {key: value for key, value in settings.items() if key not in own}, own)


@pytest.mark.parametrize("error", [OperationFailed("paused"), DeadlineExceeded("still updating")])
def test_only_an_undisturbed_healthy_version_must_not_fail(cluster, error) -> None:
    cluster.deploy.return_value.update.side_effect = error

    for name in ("undisturbed.stop.bad", "worker-killed.stop.good"):
        prepare_stage(cluster, DISTURBED[name]).apply()
    with pytest.raises(type(error)):
        prepare_stage(cluster, DISTURBED["undisturbed.stop.good"]).apply()


def test_a_failed_fault_is_never_expected(cluster) -> None:
    cluster.failover_seconds.side_effect = DeadlineExceeded("no leader")

    with pytest.raises(ExpectedError, match="the disturbance failed: no leader"):
        prepare_stage(cluster, DISTURBED["leader-killed.stop.bad"]).apply()


@pytest.mark.parametrize(
    ("has_healthcheck", "moment", "delay"), [(True, "starting", 0), (False, "between-batches", 25)]
)
def test_own_images_get_no_settings_of_the_sample_service(cluster, has_healthcheck, moment, delay) -> None:
    images = OwnImages("shop:1", "shop:2", 8000, "/orders", has_healthcheck)

    stage = prepare_stage(cluster, DISTURBED["leader-killed.stop.good"].with_images(images))
    stage.apply()

    deployed = cluster.deploy.call_args.kwargs
    updated = cluster.deploy.return_value.update.call_args.kwargs
    assert {"command", "env", "healthcheck"}.isdisjoint([*deployed, *updated])
    assert (deployed["publish"], deployed["delay"], updated["when"]) == ({8080: 8000}, delay, moment)
    assert parse_settings(stage.load_options).path == "/orders"


@pytest.mark.parametrize("image", ["host:5000/shop", "host:5000/shop:2", "host:5000/shop:2@sha256:ab"])
def test_a_repository_has_no_tag(image: str) -> None:
    assert OwnImages("old", image).repository == "host:5000/shop"
