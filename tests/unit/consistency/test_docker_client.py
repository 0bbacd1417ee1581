"""The mapping of API responses to history outcomes."""

import socket
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingMixIn, UnixStreamServer

import pytest

from tests.consistency.docker_client import DockerClient, replicas_for
from tests.consistency.history import Action, FailureReason, Outcome
from tests.consistency.workload import CONFIG, SERVICE, Request, Response

pytestmark = pytest.mark.integration

NO_LEADER = (500, '{"message": "rpc error: code = Unknown desc = The swarm does not have a leader."}')
RESPONSES = {
    "done": (201, "{}"),
    "seen": (200, '{"Version": {"Index": 7}, "Spec": {"Labels": {"value": "a"}}}'),
    "unknown": (404, '{"message": "config x not found"}'),
    "taken": (409, '{"message": "already exists"}'),
    "stale": (500, '{"message": "rpc error: code = Unknown desc = update out of sequence"}'),
    "no-leader": NO_LEADER,
    "lost": (503, '{"message": "node lost leader status"}'),
    "bad": (400, '{"message": "no"}'),
}


class Handler(BaseHTTPRequestHandler):
    """Selects the response by a word in the path; `drop` closes the connection instead."""

    protocol_version = "HTTP/1.1"

    def respond(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        word = next((word for word in RESPONSES if f"/{word}" in self.path or word == self.server.creates), "")  # type: ignore[attr-defined]
        if not word:
            self.close_connection = True
            return
        status, body = RESPONSES[word]
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body.encode())

    do_GET = do_POST = do_DELETE = respond

    def log_message(self, format: str, *args: object) -> None:
        """Suppress the access log."""


class Server(ThreadingMixIn, UnixStreamServer):
    """A Unix socket server. `creates` selects the response to a create, whose path has no name."""

    daemon_threads = True
    creates = ""


@pytest.fixture
def server(tmp_path: Path) -> Iterator[Server]:
    with Server(str(tmp_path / "docker.sock"), Handler) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield server
        server.shutdown()
        thread.join()


@pytest.fixture
def client(server: Server) -> Iterator[DockerClient]:
    client = DockerClient(Path(str(server.server_address)))
    yield client
    client.close()


def config_request(action: Action, name: str) -> Request:
    return Request(CONFIG, name, action, "c.1", "c.0", 3)


@pytest.mark.parametrize(("name", "value", "version"), [("seen", "a", 7), ("unknown", None, None)])
def test_reads(client: DockerClient, name: str, value: str | None, version: int | None) -> None:
    response = client.send(config_request(Action.READ, name))
    assert (response.outcome, response.value, response.version) == (Outcome.OK, value, version)


@pytest.mark.parametrize("name", ["no-leader", "lost", "drop", "bad"])
def test_failed_read_is_not_served(client: DockerClient, name: str) -> None:
    response = client.send(config_request(Action.READ, name))
    assert (response.outcome, response.reason) == (Outcome.FAIL, FailureReason.NOT_SERVED)


@pytest.mark.parametrize(
    ("name", "outcome", "reason"),
    [
        ("done", Outcome.OK, None),
        ("unknown", Outcome.FAIL, FailureReason.ABSENT),
        ("stale", Outcome.FAIL, FailureReason.STALE),
        ("bad", Outcome.FAIL, FailureReason.NOT_SERVED),
        ("no-leader", Outcome.INFO, None),
        ("lost", Outcome.INFO, None),
        ("drop", Outcome.INFO, None),
    ],
)
@pytest.mark.parametrize("action", [Action.UPDATE, Action.REMOVE])
def test_changes(
    client: DockerClient, action: Action, name: str, outcome: Outcome, reason: FailureReason | None
) -> None:
    response = client.send(config_request(action, name))
    assert (response.outcome, response.reason) == (outcome, reason)


@pytest.mark.parametrize(("name", "outcome"), [("done", Outcome.OK), ("taken", Outcome.FAIL), ("lost", Outcome.INFO)])
def test_creations(server: Server, client: DockerClient, name: str, outcome: Outcome) -> None:
    server.creates = name
    assert client.send(config_request(Action.CREATE, "x")).outcome is outcome


def test_refused_connection_is_a_definite_failure(tmp_path: Path) -> None:
    client = DockerClient(tmp_path / "docker.sock")
    absent = client.send(config_request(Action.REMOVE, "x"))
    with socket.socket(socket.AF_UNIX) as closed:
        closed.bind(str(tmp_path / "docker.sock"))
    refused = client.send(config_request(Action.REMOVE, "x"))
    client.close()
    assert [(response.outcome, response.reason) for response in (absent, refused)] == [
        (Outcome.FAIL, FailureReason.NOT_SERVED)
    ] * 2


def test_replica_count_that_contradicts_the_label_changes_the_value_read(server: Server, client: DockerClient) -> None:
    RESPONSES["scaled"] = (200, '{"Spec": {"Labels": {"value": "c.2"}, "Mode": {"Replicated": {"Replicas": 2}}}}')
    assert client.send(Request(SERVICE, "scaled", Action.READ)) == Response(Outcome.OK, value="c.2")
    assert replicas_for("c.2") == 2
    RESPONSES["scaled"] = (200, RESPONSES["scaled"][1].replace('"Replicas": 2', '"Replicas": 1'))
    assert client.send(Request(SERVICE, "scaled", Action.READ)).value == "c.2 with 1 replicas"
