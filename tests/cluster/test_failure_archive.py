"""The failure archive of a real cluster with one node down."""

from __future__ import annotations

import json
import tarfile
from collections.abc import Callable
from pathlib import Path

import pytest

from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.service_spec import Healthcheck
from pytest_swarm.report.failure_archive import write_failure_archive

pytestmark = pytest.mark.cluster


def test_archive_contains_logs_rules_services_and_raft_state(
    swarm: Cluster, deploy: Callable[..., Service], tmp_path: Path
) -> None:
    web = deploy(
        replicas=2,
        env={"BLOCK_SECONDS": "0.2", "DB_PASSWORD": "s3cret-word"},
        labels={"login": "me:s3cret-word"},
        healthcheck=Healthcheck(["CMD-SHELL", "echo s3cret-word"]),
    )

    with swarm.pause(swarm.nodes[-1]):
        archive = write_failure_archive(swarm, "test_it", tmp_path)

    with tarfile.open(archive.path) as tar:
        files = {
            member.name.partition("/")[2]: tar.extractfile(member).read().decode()  # type: ignore[union-attr]
            for member in tar.getmembers()
        }
    assert [name for name, text in files.items() if "s3cret" in text] == []
    assert "DB_PASSWORD=***" in files["swarm/services.json"]
    first = swarm.nodes[0].name
    assert "dockerd" in files[f"{first}/processes.txt"]
    assert files[f"{first}/node.log"]
    assert files[f"{first}/dockerd.log"]
    assert "table ip" in files[f"{first}/nftables.txt"]
    tasks = json.loads(files["swarm/tasks.json"])
    assert sum(task["ServiceID"] == web.id for task in tasks) == 2
    assert "create" in {json.loads(line)["Action"] for line in files["swarm/events.jsonl"].splitlines()}
    assert "n4 paused" in {each["name"] for each in json.loads(files["swarm/timeline.json"])}
    assert any(line.startswith(f"{swarm.nodes[-1].name}/") for line in archive.missing)
    if swarm.engine.name == "orchestrator":
        views = [json.loads(files[f"{node.name}/swarm.json"]) for node in swarm.nodes[: swarm.managers]]
        assert sum(view["consensus"]["leads"] for view in views) == 1
        assert {service["service_name"] for view in views for service in view["network"]["services"]} >= {"web"}
        assert "leads in term" in archive.digest
