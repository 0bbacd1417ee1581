"""The snapshot's scripts, on folders of this machine that stand for a node's volumes."""

import subprocess
from types import SimpleNamespace as Fake

import pytest

from pytest_swarm.checks.release.stages.swarm import snapshot
from pytest_swarm.checks.release.stages.swarm.containers import WorkerContainer
from pytest_swarm.stack.client.versions import CopyFailed

pytestmark = pytest.mark.integration


class Node:
    name = "node"

    def __init__(self, folder, mounts):
        def create_volume(name, labels):
            (folder / name).mkdir()
            return {"Mountpoint": str(folder / name)}

        self.client = Fake(api=Fake(create_volume=create_volume, inspect_container=lambda _: {"Mounts": mounts}))

    def run_command(self, command):
        return subprocess.run(command, check=True, capture_output=True, text=True).stdout


@pytest.fixture
def store(tmp_path, monkeypatch):
    """A store with a named volume, an anonymous one and a mounted file. It writes until it is paused."""
    for name in ("data", "logs", "twin"):
        (tmp_path / name).mkdir()
    for name in ("data/kept", "data/changed", "data/deleted", "logs/first", "site.db"):
        (tmp_path / name).write_text("before")
    (tmp_path / "data").chmod(0o700)
    types = {"data": "volume", "logs": "volume", "site.db": "bind"}
    node = Node(
        tmp_path, [{"Type": types[name], "Source": str(tmp_path / name), "Destination": f"/{name}"} for name in types]
    )
    declared = [
        {"Type": "volume", "Source": "shop_data", "Target": "/data"},
        {"Type": "bind", "Source": str(tmp_path / "site.db"), "Target": "/site.db"},
    ]
    spec = {"TaskTemplate": {"ContainerSpec": {"Mounts": declared}}}
    signals = []

    def pause(containers):
        signals.append(("pause", len(containers)))
        (tmp_path / "data/deleted").unlink()
        subprocess.run(["sh", "-c", "echo last >changed; touch -d tomorrow changed"], cwd=tmp_path / "data", check=True)

    monkeypatch.setattr(snapshot, "containers_of", lambda *_: [WorkerContainer(node, "id", "task")])
    monkeypatch.setattr(snapshot, "pause", pause)
    monkeypatch.setattr(snapshot, "resume", lambda containers: signals.append(("resume", len(containers))))
    taken = snapshot.Snapshot(None)
    service = Fake(id="db", inspect=lambda: {"Spec": spec})
    return Fake(take=lambda: taken.take({"db": service}, ["db"]), taken=taken, node=node, spec=spec, signals=signals)


def test_a_twin_gets_a_volume_as_it_was_during_the_pause(store, tmp_path):
    store.take()
    (tmp_path / "data/kept").write_text("later")

    assert store.taken.restore(store.node, "shop_data", str(tmp_path / "twin")) == ""
    assert {file.name: file.read_text() for file in (tmp_path / "twin").iterdir()} == {
        "kept": "before",
        "changed": "last\n",
    }
    assert (tmp_path / "twin").stat().st_mode & 0o777 == 0o700
    assert store.signals == [("pause", 1), ("resume", 1)]


def test_a_mounted_file_and_an_anonymous_volume_are_copied_too(store, tmp_path):
    store.take()
    anonymous = store.taken.completed("db", store.spec)["TaskTemplate"]["ContainerSpec"]["Mounts"][-1]

    for source in (anonymous["Source"], str(tmp_path / "site.db")):
        file = store.taken.restore(store.node, source, str(tmp_path / "twin"))

    assert (anonymous["Target"], file) == ("/logs", str(tmp_path / "twin/file"))
    assert {file.name for file in (tmp_path / "twin").iterdir()} == {"first", "file"}


def test_nothing_is_copied_or_paused_if_the_disk_would_fill(store, tmp_path, monkeypatch):
    monkeypatch.setattr(snapshot, "_RESERVE_BYTES", 10**18)

    with pytest.raises(CopyFailed, match="GB are free: make room"):
        store.take()

    assert (store.signals, list(tmp_path.glob("swarm-snapshot-*/*"))) == ([], [])
