"""The stock docker CLI through the proxy, against this machine's engine."""

import asyncio
import os
import subprocess
import tarfile
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from orchestrator.api.engine_proxy import EngineProxy
from orchestrator.api.held_sockets import make_socket
from tests.unit.orchestrator.executor.local_engine import LABEL, SOCKET, image_tar, imported_image, is_engine_reachable

pytestmark = pytest.mark.integration

IMAGE = f"swarm-unit-test-cli:{os.getpid()}"
TIMEOUT_S = 60.0

Docker = Callable[..., subprocess.CompletedProcess[bytes]]


@pytest.fixture(scope="module")
def front(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """The socket of a proxy that forwards everything to this machine's engine."""
    if not is_engine_reachable():
        pytest.skip("no Docker Engine responds on /var/run/docker.sock")
    directory = tmp_path_factory.mktemp("front")
    loop = asyncio.new_event_loop()
    proxy = EngineProxy(lambda method, path: False, asyncio.Protocol, str(SOCKET))
    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    try:
        asyncio.run_coroutine_threadsafe(proxy.listen(make_socket(str(directory / "api"))), loop).result(TIMEOUT_S)
        yield directory / "api"
    finally:
        asyncio.run_coroutine_threadsafe(proxy.close(), loop).result(TIMEOUT_S)
        loop.call_soon_threadsafe(loop.stop)
        thread.join(TIMEOUT_S)
        loop.close()


@pytest.fixture(scope="module")
def docker(front: Path) -> Iterator[Docker]:
    """Runs the CLI on the proxy's socket. Its containers are removed on teardown."""
    environment = os.environ | {"DOCKER_HOST": f"unix://{front}", "DOCKER_BUILDKIT": "0"}

    def run(*arguments: str, stdin: bytes = b"") -> subprocess.CompletedProcess[bytes]:
        return subprocess.run(
            ["docker", *arguments], input=stdin, capture_output=True, check=False, timeout=TIMEOUT_S, env=environment
        )

    with imported_image(IMAGE):
        yield run
        left = run("ps", "-aq", "--filter", f"ancestor={IMAGE}").stdout.decode().split()
        if left:
            run("rm", "-f", *left)


@pytest.fixture(scope="module")
def container(docker: Docker) -> str:
    """A long-running container."""
    script = "echo started; while :; do sleep 0.1; done"
    made = docker("run", "-d", "--network=none", f"--label={LABEL}=", IMAGE, "sh", "-c", script)
    assert made.returncode == 0, made.stderr
    return made.stdout.decode().strip()


def test_run_passes_stdin_stdout_and_the_exit_code(docker: Docker) -> None:
    done = docker("run", "--rm", "-i", "--network=none", IMAGE, "sh", "-c", "cat; exit 7", stdin=b"through")
    assert (done.returncode, done.stdout) == (7, b"through")


def test_exec_with_large_stdin(docker: Docker, container: str) -> None:
    data = os.urandom(1 << 20)
    done = docker("exec", "-i", container, "cat", stdin=data)
    assert (done.returncode, done.stdout) == (0, data)


def test_rejected_exec_reports_the_reason(docker: Docker) -> None:
    done = docker("exec", "swarm-unit-test-nowhere", "true")
    assert b"No such container" in done.stderr


def test_logs_are_followed_to_the_end_and_attach_sees_it(docker: Docker) -> None:
    made = docker("create", "--network=none", f"--label={LABEL}=", IMAGE, "sh", "-c", "echo one; sleep 0.2; echo two")
    name = made.stdout.decode().strip()
    # This attaches before the start: on a busy machine the container could end before a later `docker attach`.
    assert docker("start", "--attach", name).stdout == b"one\ntwo\n"
    docker("start", name)
    assert docker("logs", "-f", name).stdout == b"one\ntwo\n" * 2


def test_cp_both_ways(docker: Docker, container: str, tmp_path: Path) -> None:
    there, back = tmp_path / "there", tmp_path / "back"
    there.write_bytes(os.urandom(1 << 20))
    assert docker("cp", str(there), f"{container}:/copied").returncode == 0
    assert docker("cp", f"{container}:/copied", str(back)).returncode == 0
    assert back.read_bytes() == there.read_bytes()


def test_import_save_and_load(docker: Docker, tmp_path: Path) -> None:
    name = f"{IMAGE}-imported"
    try:
        assert docker("import", "-", name, stdin=image_tar()).returncode == 0
        saved = docker("save", name).stdout
        archive = tmp_path / "saved.tar"
        archive.write_bytes(saved)
        with tarfile.open(archive) as members:
            assert "manifest.json" in members.getnames()
        assert b"Loaded image" in docker("load", stdin=saved).stdout
    finally:
        docker("rmi", "-f", name)


def test_classic_build(docker: Docker, tmp_path: Path) -> None:
    name = f"{IMAGE}-built"
    (tmp_path / "Dockerfile").write_text(f"FROM {IMAGE}\nRUN echo built > /built\nCOPY big /big\n")
    (tmp_path / "big").write_bytes(os.urandom(4 << 20))
    try:
        built = docker("build", "-q", "--network=none", "-t", name, str(tmp_path))
        assert built.returncode == 0, built.stderr
        assert docker("run", "--rm", "--network=none", name, "cat", "/built").stdout == b"built\n"
    finally:
        # To prune a parent image, the engine locks each of its containers in turn. It would wait for any unrelated one
        # that is being started, stopped or copied from, so the intermediate image is removed by its ID.
        built_here = docker("history", "-q", name).stdout.decode().split()[:-1]
        removed = docker("rmi", "-f", "--no-prune", *built_here)
    assert removed.stdout.count(b"Deleted: ") >= len(built_here) == 2, removed.stderr


def test_past_events_end_at_until(docker: Docker, container: str) -> None:
    events = docker("events", "--since=10m", "--until=0s", f"--filter=container={container}", "--filter=event=start")
    assert container.encode() in events.stdout
