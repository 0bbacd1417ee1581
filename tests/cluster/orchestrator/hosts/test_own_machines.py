"""Runs the commands of docs/swarmd/install.md verbatim on plain Debian hosts."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from pytest_swarm.cluster.images.debian_package import build
from tests.cluster.orchestrator.hosts.plain_hosts import (
    WAIT_SECONDS,
    Hosts,
    commands,
    copy,
    responds,
    until,
    until_ready,
    until_running,
)
from tests.support.earlier_code import RELEASED, unpack

if TYPE_CHECKING:
    from tests.cluster.orchestrator.hosts.conftest import LoadContext

pytestmark = [pytest.mark.soak, pytest.mark.cluster]

HOST_STATE = """
find /etc /run /usr /var -path /var/lib/docker -prune -o -name '*swarm*' -print -o -name daemon.json -print
ls -d /run/engine; systemctl list-unit-files --no-legend; systemctl --failed --no-legend
sysctl --all --pattern '^net.*(ip_forward|all.send_redirects|tcp_be_liberal|time_wait|call-iptables)$'
iptables-save | grep -v '^[#:]' | sort; nft list tables; ip route; ip -brief link | sed '/^veth/d; s/ .*//'
"""
"""Lists everything that `swarmd` could leave behind."""
PLAIN = "docker run --detach --name plain --publish 8000:8080 --env BLOCK_SECONDS=0.05 docker-swarm-test:1"
STARTED = "docker inspect --format '{{.State.StartedAt}}' plain"
CREATE = "docker service create --quiet --replicas 3 --env BLOCK_SECONDS=0.2"
SERVICE = f"{CREATE} --name web --publish 8080:8080"
HTTP_SERVICE = f"{CREATE} --name api --publish 8081:8080 --label swarm.ingress=http"
READ_KEY = """/usr/bin/python3 -ISB -c 'print(open("/run/secrets/key").read(), end="")'"""
"""The sample's image has no shell and no cat."""


def test_updates_and_restarts_lose_nothing(hosts: Hosts, package: Path, no_request_lost: LoadContext) -> None:
    first, second, third, outside = (hosts.make(number) for number in range(4))
    first.run(PLAIN)
    started = first.run(STARTED)
    for host in (first, second, third):
        host.install(package)
    assert first.run(STARTED) == started
    output = first.run(commands("Install")[-1])
    join = next(line.strip() for line in output.splitlines() if "docker swarm join --token" in line)
    for host in (second, third):
        assert "is reachable, and the clocks agree" in host.run(f"swarmd check {first.address}")
        host.run(join)
    until_ready(first, 3)
    first.run(f"{SERVICE} docker-swarm-test:1")
    first.run(f"{HTTP_SERVICE} docker-swarm-test:1")

    with no_request_lost("update", outside, first, second, third):
        for service in ("web", "api"):
            first.run(f"docker service update --quiet --image docker-swarm-test:2 {service}")
    for daemon in ("swarmd", "docker"):
        with no_request_lost(f"restart of {daemon}", outside, first, second, third):
            for host in (first, second, third):
                host.run(f"systemctl restart {daemon}")
                until_ready(first, 3)
    # Clients of the rebooted machine use the other nodes.
    drain, activate = (command.replace("NAME", "host2") for command in commands("Reboot a machine"))
    tasks = "docker node ps --format '{{.CurrentState}}' host2"
    with no_request_lost("reboot", outside, first, second):
        first.run(drain)
        until(lambda: "Running" not in first.run(tasks), "the tasks to move", WAIT_SECONDS)
        third.container.restart(timeout=60)
        third.wait_up()
        first.run(activate)
        until_ready(first, 3)
        until_running(first, 3)
    assert responds(outside, third, 8080)
    assert first.run(STARTED) == started


def test_an_upgrade_loses_nothing(hosts: Hosts, package: Path, no_request_lost: LoadContext, tmp_path: Path) -> None:
    earlier = build(tmp_path, unpack(RELEASED, tmp_path) / "orchestrator", version="0.0.1")
    first, second, outside = (hosts.make(number) for number in range(7, 10))
    for host in (first, second):
        host.install(earlier)
    first.run(commands("Install")[-1])
    second.run(first.run("docker swarm join-token manager | grep token"))
    for service in (SERVICE, HTTP_SERVICE):
        first.run(f"{service} docker-swarm-test:1")
    until_running(first, 3)
    (upgrade,) = commands("Upgrade")
    with no_request_lost("upgrade", outside, first, second):
        for host in (first, second):
            copy(host.container, package)
            assert "docker swarm init" not in host.run(upgrade)
            until_ready(first, 2)
        first.run("docker service update --quiet --image docker-swarm-test:2 web")
    versions = "dpkg-query --show --showformat '${Version}' swarmd"
    assert package.name.split("_")[1] == first.run(versions) == second.run(versions)


def test_backup_restores_on_a_new_machine(hosts: Hosts, package: Path, tmp_path: Path) -> None:
    """The worker has seen newer state than the backup contains."""
    old, worker = hosts.make(5), hosts.make(4)
    for host in (old, worker):
        host.install(package)
    old.run(commands("Install")[-1])
    worker.run(old.run("docker swarm join-token worker | grep token"))
    old.run("echo of the door | docker secret create key -")
    old.run(f"{SERVICE} --secret key docker-swarm-test:1")
    backup, restore = commands("Back up and restore")
    old.run(backup)
    chunks, _ = old.container.get_archive("/root/swarm.tar.gz")
    copied = b"".join(chunks)
    for _ in range(2):
        old.run("systemctl restart swarmd")
        until_ready(old, 2)
        old.run("docker service update --quiet --force web")
    hosts.remove(old)

    new = hosts.make(5)
    new.run("mkdir --mode 700 /var/lib/swarm && mount --types tmpfs tmpfs /var/lib/swarm")
    new.install(package)
    new.container.put_archive("/root", copied)
    new.run(f"mv swarm.tar.gz /var/lib/swarm && cd /var/lib/swarm && {restore}")
    until_ready(new, 2)
    # Each replaced task waits for every node to acknowledge the network revision.
    new.run("docker service update --quiet --force web")
    until_running(new, 3)
    assert new.succeeds("test -e /var/lib/swarm/swarm.tar.gz")
    assert int(worker.run("docker ps --quiet --filter name=web. | wc --lines")) > 0
    task = new.run("docker ps --quiet --filter name=web. | head --lines=1").strip()
    assert new.run(f"docker exec {task} {READ_KEY}") == "of the door\n"
    for host in (new, worker):
        assert responds(new, host, 8080)


def test_uninstall_restores_plain_docker(hosts: Hosts, package: Path) -> None:
    host = hosts.make(6)
    host.run(PLAIN)
    host.run("sysctl net.netfilter.nf_conntrack_tcp_timeout_time_wait=90")
    started, host_state = host.run(STARTED), host.run(HOST_STATE)
    host.run("echo SWARM_LOG_LEVEL=DEBUG > /etc/default/swarmd")
    host.install(package)
    host.run(commands("Install")[-1])
    host.run(f"{SERVICE} docker-swarm-test:1")
    assert not host.succeeds("swarmd uninstall")
    for command in commands("Go back to plain Docker"):
        host.run(command)
    assert host.run(STARTED) == started
    assert responds(host, host, 8000)
    assert host.info()["Swarm"]["LocalNodeState"] == "inactive"
    assert host.run(HOST_STATE).splitlines() == host_state.splitlines()


def test_failed_install_changes_nothing(hosts: Hosts, package: Path) -> None:
    host = hosts.make(13)
    host.run(PLAIN)
    copy(host.container, package)
    host.run(commands("Install")[1])
    # Another program uses the address, so `swarmd` cannot start.
    host.run("echo SWARM_METRICS_ADDR=127.0.0.1:8000 > /etc/default/swarmd")
    started, host_state = host.run(STARTED), host.run(HOST_STATE)
    assert not host.succeeds("swarmd install")
    assert host.run(HOST_STATE).splitlines() == host_state.splitlines()
    assert host.run(STARTED) == started

    host.run("docker swarm init")
    assert "is in a Docker swarm: run docker swarm leave" in host.run("swarmd install 2>&1 || true")
    assert host.info()["Swarm"]["LocalNodeState"] == "active"
    assert host.run(STARTED) == started
