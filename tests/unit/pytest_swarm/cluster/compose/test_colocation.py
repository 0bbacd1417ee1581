"""A pin that a swarm's file lacks becomes a warning, with the constraint that removes it."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from pytest_swarm.analysis.volumes import ONE_HOST, VolumePin
from pytest_swarm.cluster.compose.compose_files import Merged
from pytest_swarm.cluster.compose.plan import StackPlan, plan_stack

NFS = {"driver_opts": {"type": "nfs", "o": "addr=10.0.0.9", "device": ":/uploads"}}
LABEL = "node.labels.data == true"


def service(*constraints: str, sources: tuple[str, ...] = ("uploads",)) -> dict[str, Any]:
    volumes = [{"type": "bind" if "/" in each else "volume", "source": each, "target": "/d"} for each in sources]
    deploy = {"update_config": {"order": "start-first"}, "placement": {"constraints": list(constraints)}}
    return {"image": "app:1", "volumes": volumes, "deploy": deploy}


def planned(uploads: Any = None, folder: Path = Path("/shop"), **services: Any) -> StackPlan:
    configuration = {"services": services, "volumes": {"uploads": uploads or {}, "cache": {}}}
    merged = Merged(configuration=configuration, folder=folder, all_services=services)
    return plan_stack("shop", merged, "ingress", updated=["db"])


@pytest.mark.parametrize(
    ("web", "worker", "pins"),
    [
        ((), (), [("web and worker", ONE_HOST)]),
        (("node.role == manager",), ("node.role == manager",), [("web and worker", ONE_HOST)]),
        (("node.hostname==app1",), (), [("worker", "node.hostname == app1")]),
        ((), (LABEL,), [("web", LABEL)]),
        ((ONE_HOST,), (ONE_HOST,), []),
        ((LABEL,), ("node.role == worker", LABEL.replace(" ", "")), []),
    ],
)
def test_only_a_constraint_of_all_its_services_keeps_them_with_a_volume(web, worker, pins) -> None:
    plan = planned(web=service(*web), worker=service(*worker))

    assert list(plan.volumes_on(4).pins) == [VolumePin("uploads", *pin) for pin in pins]


def test_the_warning_names_the_volume_and_the_constraint() -> None:
    (finding,) = planned(db=service()).volumes_on(4).findings()

    assert (finding.code, finding.severity) == ("volume-pinned", "caveat")
    assert "pinned db to the node with the volume uploads" in str(finding)
    assert 'constraints: ["node.hostname == HOST"]' in str(finding)


def test_one_node_and_a_file_for_compose_get_no_warning() -> None:
    for_compose = {key: value for key, value in service().items() if key != "deploy"}

    assert not planned(db=service()).volumes_on(1).pins
    assert not planned(db=for_compose).volumes_on(4).pins


def test_a_remote_volume_needs_no_constraint() -> None:
    assert not planned(NFS, web=service(), worker=service()).volumes_on(4).pins

    mixed = planned(NFS, web=service(sources=("uploads", "cache")), worker=service()).volumes_on(4)
    assert mixed.pins == (VolumePin("cache", "web", ONE_HOST),)
    assert mixed.shared == {"uploads"}


def test_a_folder_is_named_as_in_the_file(tmp_path: Path) -> None:
    plan = planned(folder=tmp_path, db=service(sources=(str(tmp_path / "data"),)))

    assert [pin.volume for pin in plan.volumes_on(4).pins] == ["./data"]
