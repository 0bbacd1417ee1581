"""Removing a run's resources while other processes do the same, with a fake engine."""

from __future__ import annotations

import dataclasses
import tempfile
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import Mock

import docker
import pytest
from docker.errors import APIError, NotFound

from pytest_swarm.cluster.images.node import node_run_options
from pytest_swarm.cluster.lifecycle import cleanup
from pytest_swarm.cluster.lifecycle.cleanup import RunResources
from pytest_swarm.cluster.lifecycle.folder import lock_cluster, mark_disposable, mark_persistent
from pytest_swarm.runtime.host import entry_point
from pytest_swarm.runtime.host.folders import cache_directory, new_folder, staging_folder
from pytest_swarm.runtime.host.ownership import LABEL, Owner, OwnerState
from pytest_swarm.runtime.progress import Progress
from tests.cluster.run_resources import find_dead_owners, prune

# The process id exists, but another process has reused it.
DEAD = dataclasses.replace(Owner.current(), run="0badcafe", process_id=1, start_ticks=7)
ELSEWHERE = dataclasses.replace(DEAD, run="0cafe000", boot_id="another machine")


@pytest.fixture(autouse=True)
def isolated_folders(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """No test here may see or remove a folder of another run."""
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


class Engine:
    """Has one container, one network and one volume of a dead run; their removal raises `errors`.

    The engine can also be empty.
    """

    def __init__(self, *, is_empty: bool = False, **errors: Exception) -> None:
        self._is_empty = is_empty
        self.api = self
        self.closed = False
        self.inspected = 0
        self.own_volumes = [] if is_empty else [{"Name": "v", "Labels": DEAD.labels}]
        self.used_volumes: list[str] = []
        self._errors = errors

    def containers(self, **_: object) -> list[dict[str, Any]]:
        return [] if self._is_empty else [{"Id": "c", "Names": ["/swarm-n1"], "Labels": DEAD.labels}]

    def networks(self, **_: object) -> list[dict[str, Any]]:
        return [] if self._is_empty else [{"Id": "n", "Name": "swarm", "Labels": DEAD.labels}]

    def volumes(self, filters: dict[str, Any]) -> dict[str, Any]:
        _, _, wanted = filters["label"].partition("=")
        labelled = [each for each in self.own_volumes if wanted in ("", each["Labels"][LABEL])]
        unused = [each for each in labelled if each["Name"] not in self.used_volumes]
        return {"Volumes": (unused if filters.get("dangling") else labelled) or None}

    def remove_container(self, *_: object, **__: object) -> None:
        self._raise("container")

    def remove_network(self, *_: object) -> None:
        self._raise("network")

    def remove_volume(self, name: str, **_: object) -> None:
        self._raise("volume")
        self.own_volumes = [each for each in self.own_volumes if each["Name"] != name]

    def inspect_container(self, *_: object) -> dict[str, Any]:
        self.inspected += 1
        if self.inspected > 2:
            raise NotFound("404 Client Error")
        return {}

    def close(self) -> None:
        self.closed = True

    def _raise(self, kind: str) -> None:
        if kind in self._errors:
            raise self._errors[kind]


def refusal(status: int, explanation: str) -> APIError:
    return APIError("error", response=cast(Any, SimpleNamespace(status_code=status)), explanation=explanation)


def test_a_resource_that_is_already_removed_is_no_error() -> None:
    gone = NotFound("404 Client Error")
    engine = Engine(container=gone, network=gone, volume=gone)

    removed = cleanup.remove_owned(cast(docker.DockerClient, engine), DEAD)

    assert removed == ["container swarm-n1", "network swarm", "volume v"]


def test_a_concurrent_removal_is_awaited() -> None:
    engine = Engine(container=refusal(409, "removal of container c is already in progress"))

    cleanup.remove_owned(cast(docker.DockerClient, engine), DEAD)

    assert engine.inspected == 3


def test_a_refusal_is_one_line(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    engine = Engine(network=refusal(403, "network swarm has active endpoints"))
    monkeypatch.setattr(entry_point, "connect_host", lambda: engine)

    assert prune([]) == 1

    assert capsys.readouterr().err == ("run 0badcafe was not fully removed: network swarm has active endpoints\n")
    assert engine.closed


def test_the_storage_of_a_node_is_removed_once_its_container_is_gone(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """`docker rm -f` leaves it, and its label names no owner."""
    engine = Engine(is_empty=True)
    monkeypatch.setattr(entry_point, "connect_host", lambda: engine)
    mounts = cast(list[dict[str, Any]], node_run_options(Mock())["mounts"])
    labels = mounts[0]["VolumeOptions"]["Labels"]
    engine.own_volumes = [{"Name": name, "Labels": labels} for name in ("left", "used")]
    engine.own_volumes.append({"Name": "images", "Labels": {LABEL: "unpacked-images"}})
    engine.used_volumes = ["used"]

    for arguments, left in ((["--dry-run"], 3), (["0badcafe"], 3), ([], 2)):
        assert prune(arguments) == 0
        assert len(engine.own_volumes) == left

    assert [each["Name"] for each in engine.own_volumes] == ["used", "images"]
    message = "volume left of a node that is gone"
    assert capsys.readouterr().out.splitlines() == [message, "nothing to clean up", message]


def test_the_folder_of_a_dead_run_is_found_without_other_resources(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    engine = Engine(is_empty=True)
    monkeypatch.setattr(entry_point, "connect_host", lambda: engine)
    temporary, draft = new_folder(DEAD), new_folder(DEAD, cache_directory())
    (draft / "half a download").write_text("half")
    living = new_folder(Owner.current())

    assert prune([]) == 0

    assert not temporary.exists()
    assert not draft.exists()
    assert living.exists()
    assert capsys.readouterr().out.splitlines() == [
        "run 0badcafe of process 1, which is gone",
        *(f"  removed folder {folder}" for folder in sorted([temporary, draft])),
    ]


def test_a_standing_clusters_folder_stays() -> None:
    folder = new_folder(DEAD)
    mark_persistent(folder)
    engine = cast(docker.DockerClient, Engine(is_empty=True))

    assert find_dead_owners(engine) == []
    assert find_dead_owners(engine, standing=True) == [DEAD]


@pytest.mark.parametrize(
    ("remains", "is_left", "is_left_when_named"),
    [
        (RunResources(DEAD, OwnerState.DEAD), False, False),
        (RunResources(DEAD, OwnerState.UNKNOWN), True, False),
        (RunResources(DEAD, OwnerState.ALIVE), True, True),
        (RunResources(DEAD, OwnerState.DEAD, is_in_use=True), True, True),
        (RunResources(DEAD, OwnerState.UNKNOWN, is_in_use=True), True, True),
        (RunResources(DEAD, OwnerState.DEAD, is_persistent=True), True, True),
    ],
)
def test_only_dead_runs_are_removed_by_default(remains: RunResources, is_left: bool, is_left_when_named: bool) -> None:
    assert bool(remains.reason_to_keep(is_named=False, standing=False)) is is_left
    assert bool(remains.reason_to_keep(is_named=True, standing=False)) is is_left_when_named


def test_the_run_of_another_machine_is_listed_and_kept_unless_named(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(entry_point, "connect_host", lambda: Engine(is_empty=True))
    folder, standing = new_folder(ELSEWHERE), new_folder(DEAD)
    mark_persistent(standing)

    assert prune([]) == 0

    output = capsys.readouterr()
    assert output.out == "nothing to clean up\n"
    assert output.err.splitlines() == [
        "run 0badcafe is kept: it is a persistent cluster; remove it with: swarm-rollout cluster rm 0badcafe",
        "run 0cafe000 is kept: process 1 is not visible from here: it belongs to another machine or container, or ran "
        "before a restart; if the cluster is unused, remove it with: swarm-rollout clean 0cafe000",
    ]
    assert folder.exists()

    assert prune(["0cafe000"]) == 0

    assert not folder.exists()
    assert standing.exists()


def test_a_run_whose_folder_is_locked_stays_though_it_is_named(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(entry_point, "connect_host", lambda: Engine(is_empty=True))
    folder = new_folder(ELSEWHERE)

    with lock_cluster(folder, as_owner=True):
        assert prune(["0cafe000"]) == 0

    assert folder.exists()
    assert capsys.readouterr().err.startswith("run 0cafe000 is kept: a session uses it")


def test_a_run_locks_its_folder_while_it_lasts() -> None:
    engine = cast(docker.DockerClient, Engine(is_empty=True))

    with cleanup.owned_resources(engine, lambda _: None, keep=lambda: True) as (owner, folder):  # type: ignore[arg-type]
        assert [(each.owner, each.is_in_use) for each in cleanup.find_run_resources(engine)] == [(owner, True)]
    assert [each.is_in_use for each in cleanup.find_run_resources(engine)] == [False]
    assert folder.exists()


def test_a_folder_that_only_looks_like_ours_stays() -> None:
    foreign = Path(tempfile.gettempdir()) / "swarm-photographs"
    foreign.mkdir()
    (foreign / "owner").write_text(DEAD.label)

    assert cleanup.remove_owned(cast(docker.DockerClient, Engine(is_empty=True)), DEAD) == []
    assert foreign.exists()


def test_a_folder_that_cannot_be_removed_is_reported(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(entry_point, "connect_host", lambda: Engine(is_empty=True))
    folder = new_folder(DEAD)

    def refuse(path: Path) -> None:
        raise PermissionError(13, "Permission denied", str(path))

    monkeypatch.setattr("pytest_swarm.runtime.host.folders.shutil.rmtree", refuse)

    assert prune([]) == 1

    assert capsys.readouterr().err == (
        f"run 0badcafe was not fully removed: [Errno 13] Permission denied: '{folder}'\n"
    )


def test_a_staging_folder_is_removed_with_its_contents() -> None:
    with staging_folder(Owner.current(), cache_directory()) as draft:
        (draft / "packages").mkdir()
        (draft / "packages" / "half").touch()

    assert list(cache_directory().iterdir()) == []


def test_the_next_run_removes_only_killed_runs_that_keep_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    removed: list[Owner] = []
    monkeypatch.setattr(cleanup, "remove_owned", lambda client, owner: removed.append(owner))
    monkeypatch.setenv("DOCKER_HOST", "unix:///one.sock")
    host: Any = None
    mark_disposable(new_folder(DEAD), "unix:///one.sock")
    mark_disposable(new_folder(ELSEWHERE), "unix:///another.sock")
    with cleanup.owned_resources(host, Progress(None), keep=iter([False, True]).__next__):
        pass
    removed.clear()

    with cleanup.owned_resources(host, Progress(None)), cleanup.owned_resources(host, Progress(None)):
        assert set(removed) == {DEAD}
