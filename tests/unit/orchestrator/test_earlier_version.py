"""Clusters are upgraded node by node: the two versions read what the other wrote, on disks and between nodes."""

import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from orchestrator.model.container import ContainerSpec, FileReference, HealthConfig, Mount
from orchestrator.model.files import ConfigObject
from orchestrator.model.network import NetworkConfiguration
from orchestrator.model.node import NodeRole
from orchestrator.model.replacing import replace
from orchestrator.model.service import PortConfig, ServiceSpec, UpdateConfig
from orchestrator.model.session import Assignments, Hello, StatusReport
from orchestrator.node.membership_storage import MemberSettings, MembershipStorage
from orchestrator.pki.authority import NodeIdentity
from orchestrator.raft import snapshots
from orchestrator.state import codec
from orchestrator.state.actions import Batch, CreateConfig, CreateService, CreateTask, UpdateService
from orchestrator.state.levels import MIN_FEATURE_LEVEL
from tests.support import earlier_code
from tests.support.builders import Scene, make_node, make_running_task, make_service, make_spec

pytestmark = pytest.mark.integration

CONTAINER = ContainerSpec(
    "db:1",
    env=("A=b",),
    privileges='{"NoNewPrivileges":true,"Seccomp":{"Mode":"unconfined"}}',
    mounts=(
        Mount("volume", "/data", "data", options='{"DriverConfig":{"Name":"nfs"},"NoCopy":true}'),
        Mount("tmpfs", "/tmp", options='{"SizeBytes":4096}'),
    ),
    healthcheck=HealthConfig(("CMD", "true"), interval=1.5),
    configs=(FileReference("c", "conf", "/conf"),),
)
ENTRIES = [(b"one", 1, 2), (b"two", 2, 3)]
OWN = NodeIdentity("n1", NodeRole.MANAGER, "certificate", "key", "ca", "cluster")
REMEMBERED = MemberSettings("10.9.0.1", ("10.9.0.1:2377",), "secret", term=3)


def a_full_spec(image: str) -> ServiceSpec:
    spec = make_spec("db", ports=(PortConfig(5432, 5432),), update=UpdateConfig(delay=0.5), labels={"a": "b"})
    return replace(spec, task=replace(spec.task, container=replace(CONTAINER, image=image)))


LEVELS = {
    earlier_code.OLDEST: MIN_FEATURE_LEVEL,
    earlier_code.FIRST_LEVEL: MIN_FEATURE_LEVEL,
    earlier_code.THIRD_LEVEL: 3,
}
"""Which changes each version understands."""


@pytest.fixture(
    # The simulation lets managers of the version in the middle take part in every gate.
    params=[
        earlier_code.OLDEST,
        pytest.param(earlier_code.FIRST_LEVEL, marks=pytest.mark.soak),
        earlier_code.THIRD_LEVEL,
    ],
    ids=lambda commit: str(commit)[:7],
)
def earlier(request: pytest.FixtureRequest) -> str:
    """A commit."""
    return str(request.param)


@pytest.fixture
def through_earlier_version(earlier: str, tmp_path: Path) -> Callable[[Path], Path]:
    """Lets the earlier version read a folder; returns the one it wrote."""

    folder = earlier_code.unpack(earlier, tmp_path / "code")

    def read_and_write(given: Path) -> Path:
        returned = tmp_path / "returned"
        subprocess.run(
            [sys.executable, "-P", str(Path(__file__).with_name("earlier_version.py")), str(given), str(returned)],
            env={**os.environ, "PYTHONPATH": str(folder)},
            cwd=folder,
            check=True,
        )
        return returned

    return read_and_write


def test_both_versions_read_what_the_other_wrote(
    earlier: str, through_earlier_version: Callable[[Path], Path], tmp_path: Path
) -> None:
    scene = Scene([make_node("n1", plugins=(("Volume", "nfs"),))])
    # The state stays there until all managers are upgraded.
    level = scene.state.level = LEVELS[earlier]
    scene.apply(CreateConfig(ConfigObject("c", "conf", b"x=1")))
    service = scene.create(a_full_spec("db:1"))
    task = make_running_task(scene, service.id, "n1")
    scene.apply(UpdateService(service.id, scene.state.service(service.id).version, a_full_spec("db:2")))
    values: dict[str, Any] = {
        "created.batch": Batch(5.0, (CreateService(make_service(a_full_spec("db:1"))), CreateTask(task))),
        "updated.batch": Batch(6.5, (UpdateService(service.id, 3, a_full_spec("db:2")),)),
        "hello.message": Hello("n1", make_node("n1").description, "10.9.0.1", 3, (("t1", 1),)),
        "report.message": StatusReport(((task.id, task.status),)),
        "orders.message": Assignments((task,), NetworkConfiguration(3), 5.0, ("10.9.0.1:2377",), term=2),
    }
    encoders = {"batch": codec.encode_batch, "message": codec.encode_message}
    decoders: dict[str, Callable[[bytes], Any]] = {"batch": codec.decode_batch, "message": codec.decode_message}

    given = tmp_path / "given"
    given.mkdir()
    for name, value in values.items():
        (given / name).write_bytes(encoders[name.partition(".")[2]](value))
    state = codec.encode_state(scene.state)
    (given / "cluster.state").write_bytes(state)
    snapshots.write_snapshot(
        given / "dump", snapshots.Snapshot(state, ENTRIES[1], ENTRIES[0], ("10.9.0.1:2378",), level)
    )
    scene.state.level = level + 1
    later_state = codec.encode_state(scene.state)
    later = snapshots.Snapshot(later_state, ENTRIES[1], ENTRIES[0], ("10.9.0.1:2378",), level + 1)
    snapshots.write_snapshot(given / "later-dump", later)
    journal = snapshots.open_journal(given / "journal", given / "nothing")
    MembershipStorage(given / "swarm").save(OWN, REMEMBERED)
    for entry in ENTRIES:
        journal.add(*entry)
    journal.setCurrentTerm(3, "n1")
    journal.sync()

    returned = through_earlier_version(given)

    for name, value in values.items():
        assert decoders[name.partition(".")[2]]((returned / name).read_bytes()) == value
    read = codec.decode_state((returned / "cluster.state").read_bytes())
    assert codec.encode_state(read) == state
    assert snapshots.read_snapshot(returned / "dump").members == ("10.9.0.1:2378",)
    opened = snapshots.open_journal(returned / "journal", returned / "dump")
    assert (list(opened[:]), opened.getCurrentTerm(), opened.getVotedForNodeId()) == (ENTRIES, 3, "n1")
    assert MembershipStorage(returned / "swarm").load() == (OWN, REMEMBERED)
    # Once all managers are upgraded, the earlier version cannot take their files for its own, and lose a part of them.
    refusal = (returned / "refusal").read_text(encoding="utf-8")
    assert (
        refusal
        == {
            MIN_FEATURE_LEVEL: f"DamagedData: the snapshot {given / 'later-dump'} is damaged",
            3: "NotUnderstood: changes of level 4, and this version knows those up to 3",
        }[level]
    )
