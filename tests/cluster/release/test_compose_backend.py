"""The stack of `skew` behaves as that of `docker compose up`, and reports what it has observed."""

from __future__ import annotations

import contextlib
import json
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import docker
import pytest

from pytest_swarm.analysis.load_settings.settings import parse_settings
from pytest_swarm.checks.release.stages.compose.backend import ComposeBackend
from pytest_swarm.checks.release.stages.compose.deployment import ComposeConfig, deployed
from pytest_swarm.checks.release.stages.compose.engine import connected
from pytest_swarm.checks.release.stages.compose.relay_image import relay_image
from pytest_swarm.cluster.compose.compose_program import compose_command
from pytest_swarm.cluster.compose.translation import BadStack
from pytest_swarm.cluster.services.conditions import OperationFailed
from pytest_swarm.plugin.stash import session_of
from pytest_swarm.runtime.host.ownership import Owner
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from pytest_swarm.stack.client.versions import Probe, Version
from pytest_swarm.stack.release_plan import ReleaseRequest

pytestmark = pytest.mark.cluster

SECONDS = 120
SERVE = "echo $$V >/index.html; exec busybox httpd -f -p 80 -h /"
PROBE = Probe.of_origin("http://localhost")
Deploy = Callable[..., ComposeBackend]


def service(script: str, version: str = "", **more: object) -> dict:
    return {"command": ["sh", "-c", script], "environment": {"V": version}, "stop_signal": "SIGKILL", **more}


def web(version: str, before: str = ":", **more: object) -> dict:
    return service(f"{before}; {SERVE}", version, expose=["80"], **more)


def proxy(upstream: str, **more: object) -> dict:
    return service(f"exec busybox nc -ll -p 80 -e /bin/nc {upstream} 80", expose=["80"], **more)


def get(version: Version, path: str = "/") -> str:
    return version.send(Probe.of_origin("http://localhost", path).request).body.decode().strip()


@pytest.fixture
def deploy(request: pytest.FixtureRequest, tmp_path: Path, swarm_host: docker.DockerClient) -> Iterator[Deploy]:
    """Write 1.yml and 2.yml with the services of each version, and start the first."""
    common = {"image": relay_image(swarm_host, print), "labels": Owner.current().labels}
    networks = {"default": {"internal": True, "labels": common["labels"]}}

    def start(
        services: Callable[[str], dict], through: str = "web", timeout: float = SECONDS, **more
    ) -> ComposeBackend:
        for version in "12":
            bodies = {name: common | body for name, body in services(version).items() if body}
            (tmp_path / f"{version}.yml").write_text(json.dumps({"services": bodies, "networks": networks}))
        name = "{}/compose.yml" if more.pop("in_folders", False) else "{}.yml"
        old, new = (tmp_path / name.format(version) for version in "12")
        release = ReleaseRequest(to=(new,), migrate=more.pop("migrate", ()))
        config = ComposeConfig([old], release, parse_settings({}), through, timeout, **more)
        return resources.enter_context(deployed(engine, config, session_of(request.config).progress, print))

    with connected() as engine, contextlib.ExitStack() as resources:
        yield start


@pytest.fixture
def compose(
    tmp_path: Path, swarm_host: docker.DockerClient
) -> Iterator[Callable[..., subprocess.CompletedProcess[str]]]:
    program = [*compose_command(print), "--project-name", Owner.current().name]

    def run(version: str, *arguments: str) -> subprocess.CompletedProcess[str]:
        command = [*program, "--file", str(tmp_path / f"{version}.yml"), *arguments]
        return subprocess.run(command, capture_output=True, text=True, timeout=SECONDS, check=False)

    yield run
    # Compose leaves an anonymous volume that a container has inherited.
    containers = [swarm_host.api.inspect_container(each) for each in run("2", "ps", "--all", "--quiet").stdout.split()]
    run("2", "down", "--timeout=0")
    for name in {mount["Name"] for each in containers for mount in each["Mounts"] if mount["Type"] == "volume"}:
        swarm_host.api.remove_volume(name, force=True)


def test_the_new_version_finds_what_it_finds_with_compose(deploy: Deploy, compose: Callable, tmp_path: Path) -> None:
    """Each version notes what its dependency says, and whether it can write to a read-only mount."""
    (tmp_path / "settings").mkdir()
    (tmp_path / "settings/file").write_text("x")
    # Like PostgreSQL's first start, it passes its healthcheck before it accepts connections.
    store = web("ready", "sleep 2", healthcheck={"test": "exit 0", "interval": "5s"})

    def services(version: str) -> dict:
        name = {"1": "db", "2": "added"}[version]
        said = f"$$(echo -e 'GET / HTTP/1.0\\r\\n\\r' | nc {name} 80 | busybox tail -1)"
        script = f"echo $$V {said} $$(busybox touch /settings/file || echo read-only) >>/data/starts"
        depends_on, volumes = {name: {"condition": "service_healthy"}}, ["/data", "./settings:/settings:ro"]
        return {"db": store, name: store, "web": web(version, script, depends_on=depends_on, volumes=volumes)}

    backend = deploy(services)
    backend.migrate()
    ours = get(backend.start(is_new=True, with_back_ends=True).ready(PROBE, SECONDS), "/data/starts")

    for version in "12":
        assert compose(version, "up", "--wait").returncode == 0
        script = "until [ -e /index.html ]; do sleep 1; done; cat /data/starts"
        theirs = compose(version, "exec", "-T", "web", "sh", "-c", script).stdout.strip()
    assert ours == theirs == "1 ready read-only\n2 ready read-only"
    assert backend.layout.workers == ()


def test_an_unhealthy_version_fails_the_update_as_with_compose(deploy: Deploy, compose: Callable) -> None:
    check = {"test": "echo lacks curl; [ $$V = 1 ]", "interval": "1s"}
    backend = deploy(lambda version: {"web": web(version, healthcheck=check)}, timeout=5)
    backend.migrate()

    with pytest.raises(OperationFailed, match="its healthcheck fails: lacks curl"):
        backend.update()

    assert [compose(version, "up", "--wait").returncode for version in "12"] == [0, 1]


def test_the_health_of_every_changed_service_is_observed(deploy: Deploy) -> None:
    backend = deploy(
        lambda version: {
            "web": web(version),
            "worker": service("sleep 999", version, healthcheck={"test": "exit 0", "interval": "5m"}),
            "offline": service("sleep 999", version, healthcheck={"test": "exit 1"}),
        },
        timeout=5,
    )
    backend.migrate()
    backend.update()

    health = {each.name: each.is_healthy for each in backend.release_audit().services}
    assert health == {"web": None, "worker": True, "offline": False}


def test_requests_are_followed_through_an_inner_proxy_with_a_volume(deploy: Deploy) -> None:
    proxies = {"edge": proxy("inner"), "inner": proxy("app", volumes=["/data"])}
    backend = deploy(lambda version: {**proxies, "web": web(version, hostname="app")}, "edge")
    copy = backend.start(is_new=True, with_back_ends=True)
    new = copy.ready(PROBE, SECONDS)

    assert (copy.was_reached(), backend.was_reached()) == (False, False)
    assert {get(backend.live("old")) for _ in range(10)} == {"1"}
    assert (copy.was_reached(), backend.was_reached()) == (False, True)
    assert {get(new) for _ in range(10)} == {"2"}
    assert copy.was_reached()


def test_old_and_new_workers_overlap_but_no_stores(deploy: Deploy) -> None:
    first = {"update_config": {"order": "start-first"}}
    script = "trap 'echo $$V >/data/stopped; exit' TERM; while :; do echo works $$V; sleep 0.2; done"
    shared = {"volumes": ["./data:/data"]}
    backend = deploy(
        lambda version: {
            "web": web(version, **shared),
            "worker": service(script, version, deploy=first, stop_signal="SIGTERM", **shared),
            "single": service("sleep 999", version),
            "db": service("echo -n postgres >/proc/self/comm; sleep 999; :", version, deploy=first),
        }
    )
    backend.migrate()
    started = time.time()

    with backend.overlapping_workers():
        lines = {(each.text, each.is_new) for each in backend.logs(started)}

    assert backend.layout.overlapping_workers == ("worker",)
    assert lines == {("works 1", False), ("works 2", True)}
    assert get(backend.live("old"), "/data/stopped") == "2"


@pytest.mark.parametrize(
    ("name", "versions", "more", "has_run"),
    [
        ("prepare", "12", {"restart": "no", "command": ["sleep", "5"]}, True),
        ("migrate", "2", {}, True),
        ("prepare", "2", {}, False),
    ],
)
def test_an_undeclared_one_shot_runs_first_or_is_reported(
    deploy: Deploy, name: str, versions: str, more: dict, has_run: bool
) -> None:
    backend = deploy(lambda version: {"web": web(version), name: version in versions and service(":", version, **more)})
    backend.migrate()
    backend.update()

    audit = backend.audits().release
    assert (len(audit.migrations), len(audit.findings())) == (has_run, not has_run)


def test_a_migration_cannot_reach_a_server_on_the_host(deploy: Deploy, swarm_host: docker.DockerClient) -> None:
    owner = Owner.current()
    with contextlib.ExitStack() as resources:
        network = swarm_host.networks.create(owner.name, internal=True, labels=owner.labels)
        resources.callback(network.remove)
        address = network.attrs["IPAM"]["Config"][0]["Gateway"]
        try:
            server = resources.enter_context(socket.create_server((address, 0)))
        except OSError:
            pytest.skip("the engine's bridges are not on this machine")
        migrate = service(f"nc -w 2 {address} {server.getsockname()[1]} -e /bin/sleep 0; :")
        backend = deploy(lambda version: {"web": web(version), "migrate": version == "2" and migrate})

        backend.migrate()

        assert backend.release_audit().migrations
        server.setblocking(False)
        with pytest.raises(BlockingIOError):
            server.accept()


@pytest.mark.parametrize("ports", [[], ["80:80"]])
def test_a_stack_without_an_entrance_migrates_as_it_starts(deploy: Deploy, ports: list[str]) -> None:
    def services(version: str) -> dict:
        app = service("sleep 1; echo migrated to $$V | nc db 5432; exec sleep 999", version, ports=ports)
        return {"db": service("while :; do nc -l -p 5432; done", ports=["5432:5432"]), "app": app}

    backend = deploy(services, "", 15, run_in="app", needs_entrance=False)
    assert ("app to respond" if ports else "--through app:PORT") in str(backend.no_entrance)
    backend.migrate()
    assert [each.text for each in backend.logs(0) if each.service == "db"] == ["migrated to 1", "migrated to 2"]
    assert not backend.audits().release.findings()


@pytest.mark.parametrize("obstacle", ["schema", "lock"])
def test_only_the_release_makes_a_restart_fail(deploy: Deploy, obstacle: str) -> None:
    """The service listens on another port than it publishes."""
    script = "[ ! -e /data/schema -a ! -e /data/lock ] || { echo refused; exit 1; }"
    if obstacle == "lock":
        script += "; : >/data/lock; trap 'busybox rm /data/lock; exit' TERM"
    script += "; busybox httpd -f -p 80 & wait"

    def services(version: str) -> dict:
        return {"app": service(script, version, ports=["81:81"], volumes=["/data"], stop_signal="SIGTERM")}

    migrate = ("sh", "-c", f": >/data/{obstacle}")
    backend = deploy(services, "", run_in="app", needs_entrance=False, migrate=(*migrate, "ALTER TABLE"))
    backend.migrate()

    assert backend.no_entrance is None
    assert bool(backend.restart_old().failure) is (obstacle == "schema")


def test_a_database_in_a_changed_mount_is_refused_once_it_is_written(deploy: Deploy, tmp_path: Path) -> None:
    for version in "12":
        (folder := tmp_path / version).mkdir()
        (folder / "index.db").write_bytes(b"SQLite format 3\0".ljust(1024))
        (folder / "code").write_text(version)
        (folder / "compose.yml").symlink_to(tmp_path / f"{version}.yml")

    migrate = ("sh", "-c", "echo row >>/src/index.db", "ALTER TABLE")
    backend = deploy(lambda version: {"web": web(version, volumes=[".:/src"])}, migrate=migrate, in_folders=True)
    backend.migrate()

    with pytest.raises(BadStack, match=r"own copy of the database index\.db in /src of web"):
        backend.audits()


@pytest.mark.parametrize("needs_it", [True, False])
def test_the_old_version_keeps_a_migration_only_if_it_needs_it(deploy: Deploy, needs_it: bool) -> None:
    def services(version: str) -> dict:
        return {"web": web(version, "[ -e /data/log ] || exit 1" if needs_it else ":", volumes=["/data"])}

    migrate, seed = (("sh", "-c", f"echo {each} $V >>/data/log") for each in ("migrate", "seed"))
    backend = deploy(services, migrate=migrate, seeds=[seed])
    backend.migrate()
    assert get(backend.live("old"), "/data/log").splitlines() == ["migrate 1"] * needs_it + ["seed 1", "migrate 2"]


def test_only_a_helper_that_kept_failing_before_is_excused(deploy: Deploy) -> None:
    recovers = "[ $$V = 1 -a -e /tried ] && exec sleep 999; echo >/tried; exit 1"
    backend = deploy(lambda v: {"web": web(v), "assets": service("exit 1", v), "worker": service(recovers, v)})
    backend.migrate()
    backend.update()
    backend.live("new")
    wait_until(
        lambda: Done(None) if backend.audits().services.failures else NotYet("none"), what="a crash", timeout=SECONDS
    )
    audits = backend.audits()
    assert list(audits.release.failing_before) == ["assets"]
    assert [each.service for each in audits.services.failures] == ["worker"]
