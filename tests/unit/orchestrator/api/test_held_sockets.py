"""The API sockets outlive the daemon: clients queue during a restart, and get an error if the restart fails."""

import asyncio
import errno
import grp
import json
import os
import socket
import stat
import subprocess
import sys
from pathlib import Path

import pytest
import uvloop

from orchestrator.api import held_sockets
from orchestrator.api.engine_proxy import EngineProxy
from orchestrator.api.held_sockets import inherit_or_create_sockets, make_socket, reject_queued_clients
from orchestrator.model.errors import InvalidArgument
from tests.support.until import until

TIMEOUT_S = 20.0
REQUEST = b"GET /containers/json HTTP/1.1\r\nHost: docker\r\n\r\n"
OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"

TAKER = """
import os, socket
os.environ["LISTEN_PID"] = str(os.getpid())
from pathlib import Path
from orchestrator.api.held_sockets import inherit_or_create_sockets
from orchestrator.config import from_environment
paths = [Path(name) for name in {names}]
for listener in inherit_or_create_sockets(paths, from_environment().inherited_sockets):
    print(listener.fileno(), listener.getsockname(), flush=True)
    client, _ = listener.accept()
    client.sendall(b"taken")
"""


def connected(path: Path) -> socket.socket:
    client = socket.socket(socket.AF_UNIX)
    client.settimeout(TIMEOUT_S)
    client.connect(str(path))
    return client


@pytest.mark.integration
def test_command_inherits_the_sockets(tmp_path: Path) -> None:
    names = [str(tmp_path / "one"), str(tmp_path / "two")]
    held = f"from pathlib import Path; from orchestrator.api.held_sockets import exec_with_sockets; names = {names}; "
    command = [sys.executable, "-c", TAKER.format(names=names)]
    code = f"{held}exec_with_sockets([Path(name) for name in names], {command})"
    with subprocess.Popen([sys.executable, "-c", code], stdout=subprocess.PIPE, text=True) as holder:
        assert holder.stdout is not None
        try:
            for descriptor, name in enumerate(names, start=3):
                assert holder.stdout.readline().strip() == f"{descriptor} {name}"
                with connected(Path(name)) as client:
                    assert client.recv(9) == b"taken"
            assert holder.wait(TIMEOUT_S) == 0
        finally:
            holder.kill()


@pytest.mark.integration
def test_listening_socket_is_not_replaced(tmp_path: Path) -> None:
    path = tmp_path / "docker.sock"
    with make_socket(str(path)) as theirs:
        with pytest.raises(OSError, match=r"docker\.sock is in use: another daemon is listening on it"):
            inherit_or_create_sockets([tmp_path / "free", path], 0)
        with connected(path), theirs.accept()[0] as accepted:
            assert accepted.getsockname() == str(path)
    # The socket file remains, but no process is listening.
    (ours,) = inherit_or_create_sockets([path], 0)
    with ours, connected(path), ours.accept()[0] as accepted:
        assert accepted.getsockname() == str(path)


def test_regular_file_is_not_treated_as_a_stale_socket(tmp_path: Path) -> None:
    path = tmp_path / "docker.sock"
    path.write_text("notes")
    with pytest.raises(OSError, match=r"docker\.sock is not a socket"):
        make_socket(str(path))
    assert path.read_text() == "notes"


@pytest.mark.integration
def test_a_new_socket_belongs_to_the_group_docker(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = tmp_path / "docker.sock"
    own = grp.getgrgid(os.getgroups()[-1] if os.getgroups() else os.getgid())
    monkeypatch.setattr(held_sockets.grp, "getgrnam", {"docker": own}.__getitem__)
    with make_socket(str(path)):
        assert (path.stat().st_gid, stat.S_IMODE(path.stat().st_mode)) == (own.gr_gid, 0o660)


@pytest.mark.integration
def test_inherited_sockets_are_matched_through_symlinks(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "run").mkdir()
    (tmp_path / "var-run").symlink_to("run")
    with make_socket(str(tmp_path / "run/docker.sock")) as passed, make_socket(str(tmp_path / "run/other")) as other:
        monkeypatch.setattr(held_sockets, "_inherited_sockets", lambda _: [passed, other])
        taken = inherit_or_create_sockets([tmp_path / "var-run/docker.sock", tmp_path / "new"], 2)
        assert taken[:2] == [passed, other]
        assert [listener.getsockname() for listener in taken[2:]] == [str(tmp_path / "new")]
        taken[2].close()


@pytest.mark.integration
def test_unusable_inherited_socket_is_named_in_the_error(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with socket.create_server(("127.0.0.1", 0)) as passed:
        monkeypatch.setattr(held_sockets, "_inherited_sockets", lambda _: [passed])
        with pytest.raises(InvalidArgument, match=r"passed the socket \('127\.0\.0\.1', .*only listening Unix sockets"):
            inherit_or_create_sockets([tmp_path / "docker.sock"], 1)
    assert list(tmp_path.iterdir()) == []


@pytest.mark.integration
def test_client_queued_during_a_restart_is_served_by_the_new_daemon(tmp_path: Path) -> None:
    path = tmp_path / "api"

    async def response(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(OK)
        writer.close()

    async def daemon(holder: socket.socket, *, ends_at_once: bool = False) -> bytes:
        engine = await asyncio.start_unix_server(response, str(tmp_path / "engine"))
        proxy = EngineProxy(lambda method, path: False, asyncio.Protocol, str(tmp_path / "engine"))
        await proxy.listen(holder.dup())
        received = b"" if ends_at_once else await asyncio.to_thread(waiting.recv, 100)
        await proxy.close()
        engine.close()
        (tmp_path / "engine").unlink(missing_ok=True)
        return received

    with make_socket(str(path)) as holder:
        file = path.stat().st_ino
        uvloop.run(daemon(holder, ends_at_once=True))
        with connected(path) as waiting:
            waiting.sendall(REQUEST)
            assert uvloop.run(daemon(holder)).startswith(b"HTTP/1.1 200 OK")
        assert path.stat().st_ino == file


@pytest.mark.integration
def test_queued_client_gets_the_startup_error(tmp_path: Path) -> None:
    with make_socket(str(tmp_path / "api")) as holder, connected(tmp_path / "api") as client:
        client.sendall(REQUEST)
        assert reject_queued_clients(holder, "swarmd failed to start") == 1
        head, _, body = client.recv(4096).partition(b"\r\n\r\n")
        assert head.startswith(b"HTTP/1.1 503 ")
        assert json.loads(body) == {"message": "swarmd failed to start"}
        assert reject_queued_clients(holder, "no client is queued") == 0


def refuses(path: Path) -> bool:
    with socket.socket(socket.AF_UNIX) as client:
        return client.connect_ex(str(path)) == errno.ECONNREFUSED


@pytest.mark.integration
def test_in_flight_request_completes_before_shutdown(tmp_path: Path) -> None:
    async def scenario() -> None:
        arrived, is_closing = asyncio.Event(), asyncio.Event()

        async def response(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            arrived.set()
            await is_closing.wait()
            writer.write(OK)
            writer.close()

        async with await asyncio.start_unix_server(response, str(tmp_path / "engine")):
            proxy = EngineProxy(lambda method, path: False, asyncio.Protocol, str(tmp_path / "engine"))
            await proxy.listen(make_socket(str(tmp_path / "api")))
            reader, writer = await asyncio.open_unix_connection(str(tmp_path / "api"))
            writer.write(REQUEST)
            await arrived.wait()
            closing = asyncio.create_task(proxy.close(grace_s=TIMEOUT_S))
            await until(lambda: refuses(tmp_path / "api"))
            is_closing.set()
            assert (await reader.read()).endswith(b"ok")
            writer.close()
            await closing

    asyncio.run(scenario())
