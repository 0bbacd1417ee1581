"""When the report tells of a cluster that was kept. The boot is a mock."""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_swarm.cluster.compose.compose_files import BadStack
from pytest_swarm.cluster.engines import Orchestrator
from pytest_swarm.cluster.images.distribution import Distribution
from pytest_swarm.cluster.images.services import Archive, BadImage
from pytest_swarm.cluster.lifecycle.folder import changed_images, record_images
from pytest_swarm.runtime.host.entry_point import INTERRUPTED, run_command
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.session import clusters as module
from pytest_swarm.session.outcome import noting_kept_clusters
from tests.unit.pytest_swarm.rollouts import session_of


@pytest.mark.parametrize(
    ("keep", "has_failed", "is_kept"),
    [("never", True, False), ("on-failure", False, False), ("on-failure", True, True), ("always", False, True)],
)
def test_a_cluster_that_stays_is_noted(
    monkeypatch: pytest.MonkeyPatch, keep: Any, has_failed: bool, is_kept: bool
) -> None:
    session = session_of()
    session.options = dataclasses.replace(session.options, keep=keep)
    stayed = []

    @contextlib.contextmanager
    def boot(*_: object, **options: Any) -> Iterator[Any]:
        yield SimpleNamespace(engine=Orchestrator())
        stayed.append(options["keep"]())

    monkeypatch.setattr(module, "running_cluster", boot)
    host: Any = None

    with module.session_cluster(session, "docker", host, "node:1", {}) as cluster:
        assert session.clusters["docker"] is cluster
        session.any_failed = has_failed

    assert session.kept_clusters == ([cluster] if is_kept else [])
    assert stayed == [is_kept]


@pytest.mark.parametrize("runs", [False, True], ids=["booted", "taken up"])
def test_one_to_reuse_gets_what_it_lacks_and_stays(monkeypatch: pytest.MonkeyPatch, tmp_path: Path, runs: bool) -> None:
    monkeypatch.delenv("PYTEST_XDIST_WORKER", raising=False)
    session = session_of()
    images: Any = {
        "shop:1": SimpleNamespace(id="sha256:1", attrs={}),
        "shop:2": SimpleNamespace(id="sha256:2", attrs={}),
    }
    if runs:
        record_images(tmp_path, {"shop:1": images["shop:1"]})
    claim = SimpleNamespace(directory=tmp_path) if runs else None
    distribution = SimpleNamespace(load=lambda images, ids: distributed.append(list(images)))
    cluster = SimpleNamespace(directory=tmp_path, engine=Orchestrator(), _distribution=lambda: distribution)
    distributed: list[list[str]] = []
    booted: list[str] = []

    def cluster_of(how: str) -> Any:
        return lambda *_: booted.append(how) or contextlib.nullcontext(cluster)

    monkeypatch.setattr(module, "claimed", lambda host, wanted: contextlib.nullcontext(claim))
    monkeypatch.setattr(module, "persistent_cluster", cluster_of("booted"))
    monkeypatch.setattr(module, "reused_cluster", cluster_of("taken up"))
    monkeypatch.setattr(module, "unpack", lambda *_: None)
    monkeypatch.setattr(module, "require_architecture", lambda *_: None)
    host: Any = None

    with (
        contextlib.suppress(BadStack),
        module.session_cluster(session, "docker", host, "node:1", images, reuse="dev"),
    ):
        raise BadStack("no such network")

    assert booted == ["taken up" if runs else "booted"]
    assert distributed == [["shop:2"] if runs else ["shop:1", "shop:2"]]
    assert changed_images(tmp_path, images) == {}
    assert session.any_failed
    assert session.kept_clusters == [cluster]


@pytest.mark.parametrize(
    ("keep", "error", "is_kept"),
    [
        ("never", BadStack("no such network"), False),
        ("on-failure", BadStack("no such network"), True),
        ("on-failure", KeyboardInterrupt(), False),
        ("always", BadStack("no such network"), True),
        ("always", KeyboardInterrupt(), True),
    ],
)
def test_a_deployment_that_fails_leaves_the_cluster_to_look_at(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], keep: Any, error: BaseException, is_kept: bool
) -> None:
    """The command says how to get in: no report follows."""
    session = session_of()
    session.options = dataclasses.replace(session.options, keep=keep)
    removed = []
    cluster: Any = SimpleNamespace(
        nodes=[SimpleNamespace(name="n1", container_name="swarm-0badcafe-n1")],
        directory=Path("/tmp/swarm-0badcafe-x"),
        owner=SimpleNamespace(run="0badcafe"),
        engine=Orchestrator(),
    )

    @contextlib.contextmanager
    def boot(*_: object, **options: Any) -> Iterator[Any]:
        has_ended = False
        try:
            yield cluster
            has_ended = options["keep"]()
        finally:
            removed.append(not has_ended)

    monkeypatch.setattr(module, "running_cluster", boot)
    host: Any = None

    def check() -> int:
        with noting_kept_clusters(session), module.session_cluster(session, "docker", host, "node:1", {}):
            raise error

    assert run_command(check, Progress(None)) in (1, INTERRUPTED)
    assert removed == [not is_kept]
    said = capsys.readouterr().err.splitlines()
    assert said[0] == (str(error) or "interrupted")
    assert said[1:] == (
        [
            "the cluster was kept; enter a node with",
            "  docker exec -it swarm-0badcafe-n1 bash",
            'or drive it from here: eval "$(swarm-rollout cluster env 0badcafe)" && docker node ls',
            "and remove it with: swarm-rollout clean 0badcafe",
        ]
        if is_kept
        else []
    )


def test_what_the_nodes_have_already_gets_its_name_only(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    shop = {name: Archive(Path("shop.tar"), is_saved=True) for name in ("shop:1", "shop:2")}
    named: list[tuple[str, str]] = []
    loaded: list[str] = []

    def tag(image_id: str, repository: str, version: str) -> bool:
        named.append((image_id, f"{repository}:{version}"))
        return True

    node = SimpleNamespace(api=SimpleNamespace(tag=tag))
    monkeypatch.setattr(f"{Distribution.__module__}.load_into_all", lambda _, archives: loaded.extend(archives))

    Distribution(None, [node, node], Progress(None)).load(shop, {"shop:1": "sha256:1"})

    assert named == [("sha256:1", "shop:1")] * 2
    assert loaded == ["shop:2"]


def test_a_bad_image_is_a_failure_of_the_session(monkeypatch: pytest.MonkeyPatch) -> None:
    session = session_of()
    host: Any = None

    def refuse(*_: object) -> None:
        raise BadImage("shop:1", "it is none")

    monkeypatch.setattr(
        module,
        "running_cluster",
        lambda *_, **__: contextlib.nullcontext(
            SimpleNamespace(engine=Orchestrator(), _distribution=lambda: SimpleNamespace(load=refuse))
        ),
    )
    monkeypatch.setattr(module, "unpack", lambda *_: None)
    monkeypatch.setattr(module, "require_architecture", lambda *_: None)
    images = {"shop:1": Archive(Path("shop.tar"), is_saved=True)}

    with pytest.raises(BadImage, match="it is none"), module.session_cluster(session, "docker", host, "node:1", images):
        pytest.fail("the block is entered without images")
    assert session.any_failed
