"""How a plain engine gets the images of a release, and whether they change the code that runs."""

from __future__ import annotations

import json
import socketserver
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from pytest_swarm.analysis.audits.release.release import SameCode
from pytest_swarm.checks.release.stages.compose.engine import ComposeEngine, connected, owning
from pytest_swarm.checks.release.stages.compose.files import File, archive_of
from pytest_swarm.checks.release.stages.compose.project import ComposeProject, create_project
from pytest_swarm.checks.release.stages.compose.volumes import kept_volumes
from pytest_swarm.cluster.compose.translation import BadStack
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.stack.release_plan import ReleaseRequest

pytestmark = pytest.mark.cluster

FILES = ("src/app.py", "static/app.js", "config/gunicorn.py", "data/seed.json")


@pytest.fixture
def engine() -> Iterator[ComposeEngine]:
    with connected() as engine, owning(engine, Progress(None)):
        yield engine


@pytest.fixture(scope="module")
def app() -> Iterator[str]:
    """A repository whose tags `1` and `rebuilt` have the same content, but different IDs."""
    with connected() as engine:
        name, contents = f"swarm-rollout-{engine.owner.run}", {"1": b"1", "rebuilt": b"1", "2": b"2"}
        for tag, content in contents.items():
            files = [File("/app/lib/kept.py"), *(File(f"/app/{each}", content) for each in FILES)]
            archive = archive_of([*files, File("/code", link="/app/src")])
            engine.client.api.import_image_from_data(archive, name, tag, changes=["CMD node", f"LABEL build={tag}"])
        yield name
        for tag in contents:
            engine.client.api.remove_image(f"{name}:{tag}")


def project_of(engine: ComposeEngine, folder: Path, services: dict, request: ReleaseRequest) -> ComposeProject:
    (folder / "compose.yml").write_text(json.dumps({"services": services, "volumes": {"kept": {}}}))
    return create_project(engine, [folder / "compose.yml"], request, Progress(None))


def test_only_a_mount_over_changed_code_hides_it(engine: ComposeEngine, app: str, tmp_path: Path) -> None:
    (tmp_path / "app.py").touch()
    mounts = {
        "anonymous": ["/app/src"],
        "bind": ["./src:/app/src"],
        "file": ["./app.py:/app/src/app.py"],
        "harmless": ["./data:/app/data", "./config:/app/config", "/app/static", "./lib:/app/lib", "/absent"],
        "link": ["./src:/code"],
        "named": ["kept:/app"],
    }
    services = {name: {"image": f"{app}:1", "volumes": volumes} for name, volumes in mounts.items()}

    project = project_of(engine, tmp_path, services, ReleaseRequest((f"{app}:2",)))

    del mounts["harmless"], mounts["anonymous"]
    assert project.same_code == tuple(SameCode(name, each.rpartition(":")[2]) for name, (each,) in mounts.items())
    # An anonymous volume would hide the code too, if the new version inherited it.
    volumes, notes = kept_volumes(project)
    assert volumes[project.old["anonymous"]]["/app/src"] != volumes[project.new["anonymous"]]["/app/src"]
    assert "/app/src of anonymous" in notes[0]


def test_equal_images_count_only_with_equal_settings(engine: ComposeEngine, app: str, tmp_path: Path) -> None:
    old, new = {"image": f"{app}:1"}, {"image": f"{app}:rebuilt"}
    (tmp_path / "new.yml").write_text(json.dumps({"services": {"web": new, "worker": new | {"command": "work"}}}))

    project = project_of(engine, tmp_path, {"web": old, "worker": old}, ReleaseRequest(to=(tmp_path / "new.yml",)))

    assert project.same_code == (SameCode("web"),)


@pytest.mark.parametrize("policy", ["missing", "never"])
def test_a_missing_old_image_is_pulled_and_not_built(engine: ComposeEngine, tmp_path: Path, policy: str) -> None:
    connections = []

    with socketserver.TCPServer(("127.0.0.1", 0), lambda *each: connections.append(each)) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        name = f"127.0.0.1:{server.server_address[1]}/app"
        web = {"image": f"{name}:1", "build": ".", "pull_policy": policy}
        try:
            with pytest.raises(BadStack, match="lacks the old image"):
                project_of(engine, tmp_path, {"web": web}, ReleaseRequest((f"{name}:2",)))
        finally:
            server.shutdown()

    assert bool(connections) is (policy == "missing")
