"""A cluster of the last release is upgraded node by node: nothing is lost, and old and new nodes work together."""

from __future__ import annotations

import contextlib
import io
import secrets
import subprocess
import sys
import tarfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from orchestrator.state.levels import MAX_FEATURE_LEVEL
from pytest_swarm import Load
from pytest_swarm.cluster.images.node import ENTRYPOINT, SITE_PACKAGES
from pytest_swarm.cluster.lifecycle import persistent
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.service_spec import with_forced_update
from pytest_swarm.runtime.host.engine_client import engine_errors
from pytest_swarm.runtime.host.ownership import LABEL, Owner
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from tests.benchmarks.one_service import change
from tests.cluster.conftest import COMMAND, IMAGE, QUICK, crashes
from tests.cluster.orchestrator.faults.probes import process
from tests.support import earlier_code
from tests.support.archives import extract

if TYPE_CHECKING:
    import docker

pytestmark = pytest.mark.cluster

NODE_IMAGE = "pytest_swarm/cluster/images/node_image"
READ = "import sys; print(*(open(path).read() for path in sys.argv[1:]), end='')"
CURRENT = earlier_code.CHECKOUT / earlier_code.PACKAGE
UPGRADE_SECONDS = 60.0
AGREEMENT_SECONDS = 10.0


def source_of(package: Path) -> bytes:
    """An archive of the modules of a package."""
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as files:
        for path in sorted(package.rglob("*.py")):
            files.add(path, str(path.relative_to(package)))
    return archive.getvalue()


@pytest.fixture(scope="module")
def swarm_node_image(swarm_node_image: str, swarm_host: docker.DockerClient) -> Iterator[str]:
    """The node image with the orchestrator and the entrypoint of the last release."""
    site = f"/{SITE_PACKAGES}/orchestrator"
    # Replace file by file: if the whole folder is replaced, its old files reappear in the committed image.
    move = f"find {site} -type f -delete; cp -r /old/. {site} && install /old-image/entrypoint.sh /{ENTRYPOINT}"
    container = swarm_host.containers.create(
        swarm_node_image, ["-ec", move], entrypoint=["sh"], network_mode="none", labels=Owner.current().labels
    )
    try:
        for folder, path in (("old", "orchestrator"), ("old-image", NODE_IMAGE)):
            empty = io.BytesIO()
            with tarfile.open(fileobj=empty, mode="w") as archive:
                directory = tarfile.TarInfo(folder)
                directory.type, directory.mode = tarfile.DIRTYPE, 0o755
                archive.addfile(directory)
            container.put_archive("/", empty.getvalue())
            container.put_archive(f"/{folder}", earlier_code.source_at(earlier_code.RELEASED, path))
        container.start()
        assert container.wait(timeout=60)["StatusCode"] == 0, container.logs()
        entrypoint = f'ENTRYPOINT ["/{ENTRYPOINT}"]'
        image = container.commit(
            "swarm-rollout-old", earlier_code.RELEASED[:12], changes=[entrypoint, f"LABEL {LABEL}=node-image"]
        )
    finally:
        container.remove(force=True)
    yield str(image.tags[0])
    swarm_host.images.remove(image.tags[0], force=True)


@pytest.fixture(scope="module")
def swarm(fresh_swarm: Cluster) -> Cluster:
    return fresh_swarm


@pytest.fixture(autouse=True)
def fail_on_daemon_crash(request: pytest.FixtureRequest) -> Iterator[None]:
    """Like the fixture in conftest.py, but only for the current version.

    The old one may crash during shutdown: it imports some modules lazily, and their files are replaced by then.
    """
    yield
    for node in request.getfixturevalue("swarm").nodes if "swarm" in request.fixturenames else ():
        _, _, since_upgrade = node.container.logs().decode(errors="replace").partition("swarmd ended with status")
        assert crashes(since_upgrade.partition("\n")[2]) == []


def install(container: Any) -> None:
    """Replace the old version's files with the current ones."""
    site = f"/{SITE_PACKAGES}/orchestrator"
    assert container.exec_run(["find", site, "-type", "f", "-delete"])[0] == 0
    assert container.put_archive(site, source_of(CURRENT))
    # Precompile, as the package does.
    assert container.exec_run(["python3", "-m", "compileall", "-qf", site])[0] == 0


def upgrade(manager: Node, node: Node) -> None:
    """Upgrade manually: install the new version and restart the daemon."""
    install(node.container)
    before = process(node, "-f", "^python3 -m orchestrator$")
    node.run_command(["kill", "-TERM", before])

    def serves() -> Done[None] | NotYet:
        now = node.container.exec_run(["pgrep", "-f", "^python3 -m orchestrator$"]).output.decode().split()
        if not now or before in now:
            return NotYet(f"swarmd is {now or 'gone'}")
        try:
            states = {each["Description"]["Hostname"]: each["Status"]["State"] for each in manager.client.api.nodes()}
        except engine_errors() as error:
            return NotYet(str(error))
        return Done(None) if states[node.name] == "ready" else NotYet(f"{states}")

    wait_until(serves, what=f"{node.name} with the new version", timeout=UPGRADE_SECONDS)


def contents(api: Any) -> dict[str, Any]:
    """The cluster's user-visible objects, by kind."""
    return {
        "nodes": sorted((node["ID"], str(node["Spec"])) for node in api.nodes()),
        "networks": sorted(
            (each["Id"], each["Name"], str(each["IPAM"])) for each in api.networks(filters={"scope": "swarm"})
        ),
        "secrets": sorted((each["ID"], str(each["Spec"])) for each in api.secrets()),
        "configs": sorted((each["ID"], str(each["Spec"])) for each in api.configs()),
        "services": sorted((each["ID"], str(each["Endpoint"])) for each in api.services()),
    }


def populate(api: Any) -> str:
    """Create one object of each kind and a service that uses them all. Return the service's ID."""
    (first, *_) = sorted(api.nodes(), key=lambda node: str(node["Description"]["Hostname"]))
    spec = {**first["Spec"], "Labels": {"disk": "fast"}}
    api.update_node(first["ID"], first["Version"]["Index"], spec)
    network = api.create_network("backend", driver="overlay", labels={"tier": "2"})["Id"]
    file = {"UID": "0", "GID": "0", "Mode": 0o444}
    secret = {"SecretID": api.create_secret("key", b"of the door")["ID"], "SecretName": "key"}
    config = {"ConfigID": api.create_config("notice", b"beware of the dog")["ID"], "ConfigName": "notice"}
    container = {
        "Image": f"{IMAGE}:1",
        "Command": COMMAND,
        "Secrets": [{**secret, "File": {"Name": "key", **file}}],
        "Configs": [{**config, "File": {"Name": "/notice", **file}}],
    }
    placement = {"Constraints": ["node.labels.disk == fast"]}
    task = {"ContainerSpec": container, "Networks": [{"Target": network}], "Placement": placement}
    return str(api.create_service(task, name="furnished", labels={"team": "shop"})["ID"])


def wait_for_populated_task(client: docker.DockerClient, service_id: str, excluded: str = "") -> str:
    """Wait for a container other than `excluded` with the secret and the config on this node; return its ID."""

    def attempt() -> Done[str] | NotYet:
        filters = {"label": f"com.docker.swarm.service.id={service_id}", "status": "running"}
        try:
            found = [
                each for each in client.containers.list(filters=filters, ignore_removed=True) if each.id != excluded
            ]
            if len(found) != 1:
                return NotYet(f"{len(found)} containers run")
            status, output = found[0].exec_run(["python3", "-c", READ, "/run/secrets/key", "/notice"])
        except engine_errors() as error:
            return NotYet(str(error))
        has_files = (status, output) == (0, b"of the door beware of the dog")
        return Done(str(found[0].id)) if has_files else NotYet(f"{output!r}")

    return wait_until(attempt, what="a task with its secret and its config", timeout=UPGRADE_SECONDS)


def wait_for_identical_state(swarm: Cluster) -> None:
    """Wait until all managers are at the current state level and have identical state."""

    def attempt() -> Done[None] | NotYet:
        managers = [node for node in swarm.nodes if node.client.api.info()["Swarm"]["ControlAvailable"]]
        apis = {node.name: node.client.api for node in managers}
        found = {name: api.get(f"{api.base_url}/debug/swarm").json()["consensus"] for name, api in apis.items()}
        states = {
            tuple(each[f"state_{key}"] for key in ("level", "damage", "index", "digest")) for each in found.values()
        }
        is_identical = len(states) == 1 and next(iter(states))[:2] == (MAX_FEATURE_LEVEL, "")
        return Done(None) if is_identical else NotYet(f"{found}")

    wait_until(attempt, what="all managers to have identical state", timeout=AGREEMENT_SECONDS)


def test_a_cluster_is_upgraded_node_by_node(swarm: Cluster, deploy: Callable[..., Service], load: Load) -> None:
    if swarm.engine.name == "docker":
        pytest.skip("only swarmd is upgraded")
    service_id = populate(swarm.api)
    container = wait_for_populated_task(swarm.nodes[0].client, service_id)
    web = deploy(replicas=3, env=QUICK)
    api = swarm.deploy(
        f"{IMAGE}:1", name="api", command=COMMAND, env=QUICK, publish={8081: 8080}, labels={"swarm.ingress": "http"}
    )
    before = contents(swarm.api)
    leader = swarm.leader
    first, *others = [node for node in swarm.nodes if node is not leader]
    manager = swarm.nodes[0]

    with (
        load(web, users=5, requests=None, targets="all-nodes") as web_run,
        load(api, users=5, requests=None, targets="all-nodes") as api_run,
    ):
        upgrade(manager, first)
        # An old leader, and nodes of both versions.
        web.update(image=f"{IMAGE}:2")
        api.update(image=f"{IMAGE}:2")
        upgrade(manager, leader)
        # Perhaps a new leader.
        web.scale(5)
        api.update(image=f"{IMAGE}:1")
        for node in others:
            upgrade(manager, node)
        web.update(image=f"{IMAGE}:1")

    for run in (web_run, api_run):
        assert run.lost == 0, run.explain()
        assert run.duplicates == 0, run.explain()
    wait_for_identical_state(swarm)
    assert contents(swarm.api) == before
    # The service's task was not replaced, and its next task also gets the secret and the config.
    assert wait_for_populated_task(swarm.nodes[0].client, service_id) == container
    change(swarm, service_id, with_forced_update)
    wait_for_populated_task(swarm.nodes[0].client, service_id, excluded=container)


@pytest.mark.soak
def test_a_persistent_cluster_keeps_its_objects_across_an_upgrade(
    swarm_host: docker.DockerClient, tmp_path: Path
) -> None:
    """The nodes of a cluster from an earlier `cluster create` restart with the current version."""
    import docker

    extract(earlier_code.source_at(earlier_code.RELEASED, ""), tmp_path)
    name = f"kept-{secrets.token_hex(4)}"
    command = [sys.executable, "-m", "pytest_swarm", "cluster"]
    try:
        subprocess.run([*command, "create", "--name", name, "--nodes", "3"], cwd=tmp_path, check=True, timeout=300)
        found = persistent.find(swarm_host, name)
        exports = subprocess.check_output([*command, "env", name], text=True, timeout=60)
        host = exports.partition("DOCKER_HOST=")[2].split()[0]
        with contextlib.closing(docker.DockerClient(host)) as client:
            service_id = populate(client.api)
            wait_for_populated_task(client, service_id)
            before = contents(client.api)
            for container in found.nodes.values():
                install(container)
                container.stop()
            for container in found.nodes.values():
                container.start()
            wait_for_populated_task(client, service_id)

            assert contents(client.api) == before
            assert client.info()["Swarm"]["Managers"] == 3
    finally:
        subprocess.run([*command, "rm", name], check=True, timeout=60)
