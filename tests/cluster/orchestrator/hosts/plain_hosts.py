"""Plain hosts: Debian with systemd and Docker from its packages, and nothing from this project.

They are containers on an internal network.
"""

from __future__ import annotations

import hashlib
import io
import json
import subprocess
import tarfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

from docker.types import IPAMConfig, IPAMPool

from pytest_swarm.cluster.images.debian_base import stream_root_file_system
from pytest_swarm.cluster.images.node import node_run_options
from pytest_swarm.cluster.images.sample_service import IMPORT_CHANGES
from pytest_swarm.runtime.host.ownership import Owner
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from tests.manual.documents import CHECKOUT, tokens

if TYPE_CHECKING:
    from docker import DockerClient
    from docker.models.containers import Container
    from docker.models.networks import Network

PACKAGES = (
    "systemd-sysv,dbus,docker.io,docker-cli,docker-compose,python3,nftables,haproxy,iproute2,iptables,procps,curl,"
    "ca-certificates,ufw,firewalld"
)
IMAGE = f"swarm-rollout-plain-host:{hashlib.sha256(PACKAGES.encode()).hexdigest()[:16]}"
BOOT_SECONDS = 180.0
WAIT_SECONDS = 120.0
# Provide what a virtual machine has and a container lacks, then run systemd as PID 1.
FIRST_PROCESS = """
for place in /sys $(awk '$3 ~ /^cgroup2?$/ { print $2 }' /proc/mounts); do mount -o remount,bind,rw $place; done
for place in $(awk '$2 ~ "^/proc/" { print $2 }' /proc/mounts); do umount $place; done
[ -e /sys/fs/cgroup/cgroup.controllers ] ||
  set -- SYSTEMD_CGROUP_ENABLE_LEGACY_FORCE=1 systemd.unified_cgroup_hierarchy=0
# Only one firewall at a time, and only where a test starts it.
rm -f /etc/systemd/system/*/firewalld.service /etc/systemd/system/dbus-org.fedoraproject.FirewallD1.service
exec /sbin/init "$@"
"""


def commands(section: str) -> list[str]:
    """The commands in this section of the page. The page is read once, because it may be edited during the tests."""
    every = tokens(CHECKOUT / "docs/swarmd/install.md")
    found: list[str] = []
    heading = ""
    for place, token in enumerate(every):
        if token.type == "heading_open":
            heading = every[place + 1].content
        elif token.type == "fence" and heading == section:
            found += [line.removeprefix("$ ") for line in token.content.splitlines()]
    assert found, f"the page has no commands in a section {section!r}"
    return found


def until(condition: Callable[[], bool], what: str, timeout: float) -> None:
    """Wait until the condition holds. Raises `DeadlineExceeded`."""
    wait_until(lambda: Done(None) if condition() else NotYet("no"), what=what, timeout=timeout, interval=0.5)


class Host:
    """One machine. `run` runs a command as root."""

    def __init__(self, container: Container, address: str) -> None:
        self.container = container
        self.address = address

    def run(self, command: str) -> str:
        code, output = self.container.exec_run(["bash", "-c", command], workdir="/root")
        assert code == 0, f"{command}: {output.decode()}"
        return str(output.decode())

    def succeeds(self, command: str) -> bool:
        return bool(self.container.exec_run(["bash", "-c", command], workdir="/root").exit_code == 0)

    def info(self) -> dict[str, Any]:
        return dict(json.loads(self.run("docker info --format '{{json .}}'")))

    def install(self, package: Path) -> None:
        """Copy the package to the machine, and run the page's installation steps."""
        copy(self.container, package)
        build, *steps, init = commands("Install")
        assert (build, init) == ("make package", "docker swarm init")
        for step in steps:
            self.run(step)

    def wait_up(self) -> None:
        until(lambda: self.succeeds("docker version"), "the machine's engine", BOOT_SECONDS)


def responds(outside: Host, host: Host, port: int) -> bool:
    return outside.succeeds(f"curl --silent --fail --max-time 3 http://{host.address}:{port}/")


def until_ready(manager: Host, nodes: int) -> None:
    def are_ready() -> bool:
        return manager.succeeds(f"test $(docker node ls --format '{{{{.Status}}}}' | grep -c Ready) = {nodes}")

    until(are_ready, "all nodes", WAIT_SECONDS)


def until_running(manager: Host, replicas: int) -> None:
    def are_running() -> bool:
        found = "docker service ls --format '{{.Replicas}}' | sort --unique"
        return manager.succeeds(f'test "$({found})" = {replicas}/{replicas}')

    until(are_running, "all tasks", WAIT_SECONDS)


def copy(container: Container, path: Path) -> None:
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as target:
        target.add(path, arcname=path.name)
    container.put_archive("/root", archive.getvalue())


class Hosts:
    """Creates machines on one network."""

    def __init__(self, client: DockerClient, network: Network, owner: Owner, samples: dict[str, Path]) -> None:
        self._client = client
        self._subnet = _subnet_of(owner)
        self._network = network
        self._owner = owner
        self._samples = samples
        self._made: list[Container] = []
        self._second: Network | None = None

    def make(self, number: int) -> Host:
        """Boot a machine. The same number always gets the same address."""
        address = f"{self._subnet}.{10 + number}"
        container = self._client.containers.create(
            IMAGE,
            entrypoint=["/bin/bash", "-c", FIRST_PROCESS, "init"],
            hostname=f"host{number}",
            stop_signal="SIGRTMIN+3",
            network=self._network.name,
            networking_config={self._network.name: self._client.api.create_endpoint_config(ipv4_address=address)},
            **{**node_run_options(self._client), "tmpfs": {"/run": "", "/tmp": "exec"}, "labels": self._owner.labels},
        )
        self._made.append(container)
        container.start()
        host = Host(container, address)
        host.wait_up()
        for tag, archive in self._samples.items():
            copy(container, archive)
            changes = " ".join(f"--change '{change}'" for change in IMPORT_CHANGES)
            host.run(f"docker import {changes} {archive.name} {tag}")
        return host

    def add_interface(self, host: Host) -> str:
        """Attach the machine to a second network, and return its address there."""
        if self._second is None:
            name = f"{self._network.name}-second"
            # The host's engine could choose a subnet that the machine's own engine already uses.
            pool = _pool(self._subnet.replace("10.177.", "10.178."))
            self._second = self._client.networks.create(name, internal=True, ipam=pool, labels=self._owner.labels)
        self._second.connect(host.container)
        host.container.reload()
        return str(host.container.attrs["NetworkSettings"]["Networks"][self._second.name]["IPAddress"])

    def remove(self, host: Host) -> None:
        host.container.remove(force=True, v=True)
        self._made.remove(host.container)

    def close(self) -> None:
        for container in self._made:
            container.remove(force=True, v=True)
        if self._second is not None:
            self._second.remove()


def _subnet_of(owner: Owner) -> str:
    """Machines need stable addresses, and concurrent runs need different subnets."""
    return f"10.177.{int(owner.run[:2], 16)}"


def _pool(subnet: str) -> IPAMConfig:
    return IPAMConfig(pool_configs=[IPAMPool(subnet=f"{subnet}.0/24")])


@contextmanager
def plain_hosts(client: DockerClient, owner: Owner, samples: dict[str, Path]) -> Iterator[Hosts]:
    """Yield a factory for machines, and remove them when the block exits."""
    if not client.images.list(IMAGE):
        repository, _, tag = IMAGE.partition(":")
        client.api.import_image_from_data(stream_root_file_system(PACKAGES.split(","), print), repository, tag)
    with ExitStack() as stack:
        pool = _pool(_subnet_of(owner))
        name = f"{owner.name}-hosts"
        network = client.networks.create(name, internal=True, ipam=pool, labels=owner.labels)
        stack.callback(network.remove)
        hosts = Hosts(client, network, owner, samples)
        stack.callback(hosts.close)
        yield hosts


@contextmanager
def background_load(outside: Host, *urls: str, rate: int = 50) -> Iterator[dict[str, Any]]:
    """Request the URLs from this machine, `rate` times per second, during the block.

    When the block exits, the dictionary holds the request counts and the errors.
    """
    copy(outside.container, Path(__file__).with_name("visitor.py"))
    command = ["docker", "exec", "--interactive", str(outside.container.id), "python3", "/root/visitor.py", str(rate)]
    result: dict[str, Any] = {}
    with subprocess.Popen([*command, *urls], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == "started\n"
        try:
            yield result
        finally:
            output, _ = process.communicate("")
            result.update(json.loads(output))
