"""`swarm-rollout watch` with workers, against servers on the loopback."""

from __future__ import annotations

from pathlib import Path

import psutil
import pytest

from pytest_swarm.cli.main import main
from swarm_loadgen.distributed import protocol
from tests.support.printed import unwrapped
from tests.unit.pytest_swarm.cli import test_held, test_streams
from tests.unit.pytest_swarm.cli.test_watch import the_run, watch
from tests.unit.pytest_swarm.cli.visited_server import visited_server
from tests.unit.pytest_swarm.locust_runs import _server as fork_server
from tests.unit.pytest_swarm.remote_workers import remote_worker
from tests.unit.pytest_swarm.scripted_server import scripted_server

DEPLOY = ["sh", "-c", "touch begun; sleep 1"]


def by_deploy(request_id: str) -> str:
    return "newer" if Path("begun").exists() else "ok"


@pytest.mark.soak
def test_a_remote_worker_serves_one_load_after_another(address: str, tmp_path: Path) -> None:
    options = ("--workers", "2", "--remote-workers", "1", "--master-address", address, "--loss-budget", "lost=0")
    with remote_worker(address, tmp_path):
        for _ in range(2):
            Path("begun").unlink(missing_ok=True)
            with scripted_server(by_deploy) as server:
                status = watch(server.port, "--rate", "90", *options, command=DEPLOY)

            assert (status, the_run()["sent"]) == (0, server.seen.total())


@pytest.mark.soak
def test_a_worker_that_dies_makes_the_run_invalid(capfd: pytest.CaptureFixture[str]) -> None:
    def kill_worker() -> None:
        (master,) = psutil.Process(fork_server().pid).children()
        master.children()[0].kill()

    with scripted_server(by_deploy) as server:
        killing = test_held.once_begun(kill_worker)
        status = watch(server.port, "--workers", "2", "--rate", "40", command=DEPLOY)
        killing.join(10)

    assert (status, the_run()["lost"]) == (6, 0)
    assert " of 2 was killed by signal 9, so its last requests are unknown" in unwrapped(capfd.readouterr().out)


@pytest.mark.soak
def test_the_deploy_does_not_run_without_its_remote_workers(address: str, capfd: pytest.CaptureFixture[str]) -> None:
    with scripted_server(by_deploy) as server:
        status = watch(server.port, "--remote-workers", "2", "--master-address", address, command=DEPLOY)

    assert (status, server.seen.total(), Path("begun").exists()) == (6, 0, False)
    expected = f"only 1 of 3 workers joined within {protocol.JOIN_SECONDS:g} s: first start `swarm-rollout worker HOST:"
    assert expected in unwrapped("".join(capfd.readouterr()))


@pytest.mark.soak
def test_only_one_process_holds_streams() -> None:
    with test_streams.event_server("text/event-stream") as server:
        cutting = test_held.once_begun(lambda: server.cut("reset", 2))
        test_streams.watch(server.port, "--workers", "3", "--rate", "6")
        cutting.join(10)

    assert (the_run()["lost"], the_run()["streams"]["kinds"]) == (0, {"reset": 2})
    assert server.most_open < 20


@pytest.mark.soak
def test_only_one_process_holds_websockets() -> None:
    with visited_server(test_held.respond) as server:
        status = test_held.watch(server.port, "--workers", "2", "--loss-budget", "lost=0,websockets_cut=0")

    assert (status, len(server.handshakes)) == (0, 10)


def test_a_cluster_in_containers_refuses_remote_workers(capfd: pytest.CaptureFixture[str]) -> None:
    assert main(["check", "compose.yml", "--image", "shop:2", "--remote-workers", "1"]) == 2
    assert "--remote-workers cannot reach a cluster in local containers: use --workers" in capfd.readouterr().err


def test_a_worker_needs_its_locustfile(capfd: pytest.CaptureFixture[str]) -> None:
    assert main(["worker", "127.0.0.1", "--locustfile", "absent.py"]) == 2
    assert "there is no locustfile" in capfd.readouterr().err
