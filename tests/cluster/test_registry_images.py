"""Images from a registry, in the containerd image store, as most users have them. See `make clusters-current`."""

from __future__ import annotations

import gzip
import io
import json
import secrets
import subprocess
import tarfile
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

import docker
import pytest
import urllib3

from pytest_swarm import BadImage, Cluster, Load, Service
from pytest_swarm.cluster.images import architecture, node
from pytest_swarm.cluster.images.python_base import ensure_python_image
from pytest_swarm.cluster.images.sample_service import COMMAND, archive_of
from pytest_swarm.cluster.images.services import keeps_ids
from pytest_swarm.runtime.host.short_lived import short_lived_container
from tests.cluster.example_shop import commit, copy_shop, edit
from tests.cluster.registry import Repository, running_registry, unpack_registry

pytestmark = [pytest.mark.cluster, pytest.mark.weekly]

NewRepository = Callable[[bytes], Repository]
COMPOSE = """
services:
  web: {{image: "{image}", ports: ["8080:8080"], deploy: {{update_config: {{monitor: 1s}}}}}}
"""


def run_docker(*arguments: str, given: bytes | None = None) -> None:
    subprocess.run(["docker", *arguments], input=given, check=True, timeout=120)


def sample(version: str) -> dict[str, Any]:
    return {"Cmd": [COMMAND], "Env": [f"VERSION={version}", "GRACEFUL=1", "BLOCK_SECONDS=0"]}


def served(swarm: Cluster, service: Service) -> set[str]:
    """Return the versions that respond on the service's nodes."""
    retries = urllib3.Retry(8, backoff_factor=0.2)
    urls = ["http://{}:{}/health".format(*swarm.node(name).forward(8080)) for name in service.nodes()]
    return {urllib3.request("GET", url, retries=retries, timeout=5).headers["X-Version"] for url in urls}


@pytest.fixture(scope="module")
def address(swarm_host: docker.DockerClient, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    if keeps_ids(swarm_host):
        pytest.skip("the engine does not use the containerd image store: run `make clusters-current`")
    folder = tmp_path_factory.mktemp("registry")
    with running_registry(unpack_registry(folder), folder) as address:
        yield address


@pytest.fixture
def new_repository(address: str, swarm_host: docker.DockerClient) -> Iterator[NewRepository]:
    path = f"shop-{secrets.token_hex(3)}"

    def create(files: bytes) -> Repository:
        layer = io.BytesIO(files)
        with tarfile.open(fileobj=layer, mode="a") as archive:
            archive.addfile(tarfile.TarInfo(path))  # so the engine has not unpacked this layer yet
        return Repository(address, path, layer.getvalue())

    yield create
    for image in set(swarm_host.api.images(f"{address}/{path}", quiet=True)):
        swarm_host.api.remove_image(image, force=True)


@pytest.fixture
def repository(new_repository: NewRepository, swarm_sample_images: Mapping[str, Path]) -> Repository:
    return new_repository(gzip.decompress(swarm_sample_images["docker-swarm-test:1"].read_bytes()))


@pytest.fixture
def native(swarm_host: docker.DockerClient) -> str:
    return str(swarm_host.version()["Arch"])


@pytest.fixture
def foreign(monkeypatch: pytest.MonkeyPatch) -> str:
    """Its images have this machine's programs, so they run as if the kernel had an emulator."""
    monkeypatch.setattr(architecture, "_emulators", lambda *_: ["qemu-riscv64"])
    return "riscv64"


@pytest.fixture
def rebuild(repository: Repository, native: str) -> Callable[[str], str]:
    def move_latest(version: str) -> str:
        repository.publish("latest", {native: sample(version)})
        run_docker("pull", repository.name)
        return f"{repository.name}:latest"

    return move_latest


@pytest.mark.loss_budget(lost=0)
def test_a_first_update_pulls_both_versions(swarm: Cluster, load: Load, repository: Repository, native: str) -> None:
    for version in "12":
        repository.publish(version, {native: sample(version)})
    healthcheck = {"test": [COMMAND, "--check"], "retries": 30}
    web = swarm.deploy(f"{repository.name}:1", replicas=2, healthcheck=healthcheck, order="start-first")

    with load(web, rate=20) as run:
        update = web.update(image=f"{repository.name}:2")

    assert run.versions == {"1", "2"}
    assert update.images == (f"{repository.name}:1", f"{repository.name}:2")


def test_a_rebuilt_tag_is_an_update_that_rolls_back(swarm: Cluster, rebuild: Callable[[str], str]) -> None:
    web = swarm.deploy(rebuild("1"), replicas=2, monitor="1s", rollback_monitor="1s")

    web.update(image=rebuild("2"))
    assert served(swarm, web) == {"2"}
    web.rollback()
    assert served(swarm, web) == {"1"}


@pytest.mark.parametrize("by_file", [False, True], ids=["image", "file"])
def test_a_rebuilt_tag_is_a_release_that_rolls_back(
    swarm: Cluster, rebuild: Callable[[str], str], tmp_path: Path, *, by_file: bool
) -> None:
    file = tmp_path / "compose.yml"
    file.write_text(COMPOSE.format(image=rebuild("1")))
    stack = swarm.deploy_stack(file, name="rebuilt")
    image = rebuild("2")

    stack.release(to=file) if by_file else stack.release(image=image)
    assert served(swarm, stack["web"]) == {"2"}
    stack.rollback()
    assert served(swarm, stack["web"]) == {"1"}


@pytest.mark.loss_budget(lost=0)
def test_the_example_is_released_from_a_pulled_base(
    swarm: Cluster,
    swarm_host: docker.DockerClient,
    load: Load,
    new_repository: NewRepository,
    native: str,
    tmp_path: Path,
) -> None:
    python = ensure_python_image(swarm_host, progress=print)
    with short_lived_container(swarm_host, python, ["-"]) as container:
        base = new_repository(b"".join(container.export()))
    base.publish("slim", {native: {"Env": ["PATH=/usr/bin:/bin"]}})
    shop = copy_shop(tmp_path / "shop", swarm_host)
    edit(shop / "Dockerfile", python, f"{base.name}:slim")
    commit(shop)
    edit(shop / "Dockerfile", "RELEASE=1", "RELEASE=3")
    stack = swarm.deploy_stack(shop / "compose.yml", from_ref="main", migrate="python3 migrate.py")

    with load(stack, locustfile=shop / "locustfile.py") as run:
        stack.release()

    assert run.versions == {"1", "3"}


def test_each_digest_and_each_platform_is_an_image_of_its_own(
    swarm: Cluster, repository: Repository, native: str, foreign: str
) -> None:
    digests = [repository.publish(tag, {native: sample("native"), foreign: sample(tag)}) for tag in "12"]
    old, new = (f"{repository.name}@{digest}" for digest in digests)
    for image in (old, new):
        run_docker("pull", f"--platform=linux/{foreign}", image)
    web = swarm.deploy(old, replicas=1, monitor="1s")

    web.update(image=new)
    assert served(swarm, web) == {"2"}
    run_docker("pull", f"--platform=linux/{native}", new)
    web.update(image=new)
    assert served(swarm, web) == {"native"}


def test_an_incomplete_save_ends_with_its_remedy(swarm: Cluster, repository: Repository, native: str) -> None:
    loaded, pulled = f"{repository.name}:loaded", f"{repository.name}:1"
    manifest = json.dumps([{"Config": "config", "Layers": ["layer"], "RepoTags": [loaded]}]).encode()
    files = {"config": repository.config(native, {}), "layer": repository.layer, "manifest.json": manifest}
    run_docker("load", given=archive_of(files))
    repository.publish("1", {native: sample("1")})

    with pytest.raises(BadImage, match=r"omits a layer.*docker rmi"):
        swarm.deploy(pulled, replicas=1)
    run_docker("rmi", loaded, pulled)

    assert served(swarm, swarm.deploy(pulled, replicas=1)) == {"1"}


def test_a_base_for_another_cpu_is_pulled_again(
    swarm_host: docker.DockerClient,
    repository: Repository,
    native: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    repository.publish("slim", {native: sample("native"), "riscv64": sample("foreign")})
    run_docker("pull", "--platform=linux/riscv64", f"{repository.name}:slim")
    (tmp_path / "Dockerfile").write_text('ARG BASE\nFROM ${BASE}\nRUN ["/bin/sleep", "0"]\n')
    monkeypatch.setattr(node, "DATA", tmp_path)
    monkeypatch.setattr(node, "REGISTRY_BASE", f"{repository.name}:slim")

    node._build_from_registry(swarm_host, f"{repository.name}:built")

    assert "VERSION=native" in swarm_host.images.get(f"{repository.name}:built").attrs["Config"]["Env"]
