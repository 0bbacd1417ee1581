"""A manager is found as the docker CLI finds it: by TLS and by ssh, from a context or an address."""

from __future__ import annotations

import datetime
import hashlib
import http.server
import ipaddress
import json
import os
import ssl
import sys
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from pytest_swarm.cluster.endpoints import (
    EngineEndpoint,
    NoSwarm,
    endpoint_of_context,
    endpoint_of_host,
    open_client,
)
from pytest_swarm.runtime.host.transport import ssh_command


class Api(http.server.BaseHTTPRequestHandler):
    """The endpoints that a client requests when it connects. Like Docker 29, it refuses versions before 1.44."""

    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        is_refused = self.path.startswith(("/v1.40/", "/v1.41/", "/v1.42/", "/v1.43/"))
        refusal = {"message": "client version is too old. Minimum supported API version is 1.44"}
        body = json.dumps(refusal if is_refused else {"ApiVersion": "1.45", "Path": self.path}).encode()
        self.send_response(400 if is_refused else 200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass


class Server(http.server.ThreadingHTTPServer):
    """Listens on 127.0.0.1; `connections` counts the accepted connections."""

    connections = 0

    def process_request(self, *arguments: Any) -> None:
        self.connections += 1
        super().process_request(*arguments)

    def handle_error(self, *_: object) -> None:
        """Stay silent: a rejected client reports the error itself."""


@pytest.fixture
def server() -> Iterator[Server]:
    with Server(("127.0.0.1", 0), Api) as server:
        thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
        thread.start()
        yield server
        server.shutdown()
        thread.join()


@pytest.fixture(scope="module")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder for DOCKER_CERT_PATH. One self-signed certificate serves as CA, server and client certificate."""
    folder = tmp_path_factory.mktemp("certificates")
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "staging")])
    now = datetime.datetime.now(datetime.UTC)
    certificate = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - datetime.timedelta(hours=1))
        .not_valid_after(now + datetime.timedelta(hours=1))
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .add_extension(x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address("127.0.0.1"))]), critical=False)
        .sign(key, hashes.SHA256())
        .public_bytes(serialization.Encoding.PEM)
    )
    for file in ("ca.pem", "cert.pem"):
        (folder / file).write_bytes(certificate)
    (folder / "key.pem").write_bytes(
        key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    )
    return folder


@pytest.fixture
def secure_url(server: Server, certificates: Path) -> str:
    """The URL of a server that requires a client certificate."""
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=str(certificates / "ca.pem"))
    context.verify_mode = ssl.CERT_REQUIRED
    context.load_cert_chain(certificates / "cert.pem", certificates / "key.pem")
    server.socket = context.wrap_socket(server.socket, server_side=True)
    return f"tcp://127.0.0.1:{server.server_port}"


def context_with(folder: Path, url: str, certificates: Path | None, **more: object) -> dict[str, str]:
    """Write a context as `docker context create staging` does; returns the environment in which it is found."""
    digest = hashlib.sha256(b"staging").hexdigest()
    meta = folder / "contexts" / "meta" / digest / "meta.json"
    meta.parent.mkdir(parents=True)
    meta.write_text(json.dumps({"Name": "staging", "Endpoints": {"docker": {"Host": url, **more}}}))
    if certificates is not None:
        files = folder / "contexts" / "tls" / digest
        files.mkdir(parents=True)
        (files / "docker").symlink_to(certificates)
    return {"DOCKER_CONFIG": str(folder)}


@pytest.fixture(autouse=True)
def other_authorities(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """Simulate a corporate proxy with its own CA, which must not apply to engines."""
    bundle = tmp_path / "company.pem"
    bundle.write_text("")
    monkeypatch.setenv("REQUESTS_CA_BUNDLE", str(bundle))


def version_response(endpoint: EngineEndpoint) -> dict[str, Any]:
    client = open_client(endpoint)
    try:
        response: dict[str, Any] = client.version()
        return response
    finally:
        client.close()


@pytest.mark.integration
def test_tls_is_configured_by_the_environment_as_for_docker(secure_url: str, certificates: Path) -> None:
    environment = {"DOCKER_TLS_VERIFY": "1", "DOCKER_CERT_PATH": str(certificates)}

    assert version_response(endpoint_of_host(secure_url, environment))["Path"] == "/v1.45/version"


@pytest.mark.integration
def test_tls_is_configured_by_a_context(secure_url: str, certificates: Path, tmp_path: Path) -> None:
    endpoint = endpoint_of_context("staging", context_with(tmp_path, secure_url, certificates))

    assert version_response(endpoint)["Path"] == "/v1.45/version"


@pytest.mark.integration
@pytest.mark.filterwarnings("ignore::urllib3.exceptions.InsecureRequestWarning")
def test_a_context_may_skip_the_verification(secure_url: str, certificates: Path, tmp_path: Path) -> None:
    untrusted = tmp_path / "untrusted"
    untrusted.mkdir()
    for file in ("cert.pem", "key.pem"):
        (untrusted / file).symlink_to(certificates / file)

    endpoint = endpoint_of_context("staging", context_with(tmp_path, secure_url, untrusted, SkipTLSVerify=True))

    assert version_response(endpoint)["Path"] == "/v1.45/version"


@pytest.mark.integration
def test_a_server_that_requires_tls_is_named_as_such(secure_url: str) -> None:
    with pytest.raises(NoSwarm, match="DOCKER_TLS_VERIFY=1") as refused:
        open_client(endpoint_of_host(secure_url, {}))

    assert "\n" not in str(refused.value)


SSH = """#!{python}
import os, socket, sys, threading
open({log!r}, "a").write(" ".join(sys.argv[1:]) + "\\n")
if "nobody" in sys.argv:
    sys.exit("nobody@staging: Permission denied (publickey).")
engine = socket.create_connection(("127.0.0.1", {port}))

def relay():
    while data := engine.recv(65536):
        os.write(1, data)
    os._exit(0)

threading.Thread(target=relay, daemon=True).start()
while data := os.read(0, 65536):
    engine.sendall(data)
"""


@pytest.fixture
def logins(server: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A fake ssh on PATH that connects to the server; the file has the arguments of each login."""
    log = tmp_path / "logins"
    command = tmp_path / "bin" / "ssh"
    command.parent.mkdir()
    command.write_text(SSH.format(python=sys.executable, log=str(log), port=server.server_port))
    command.chmod(0o755)
    monkeypatch.setenv("PATH", str(command.parent), prepend=os.pathsep)
    return log


@pytest.mark.integration
def test_the_user_s_own_ssh_logs_in_once(logins: Path, server: Server) -> None:
    client = open_client(endpoint_of_host("ssh://me@staging:2222", {}))
    for _ in range(3):
        assert client.version()["Path"] == "/v1.45/version"
    client.close()

    (login,) = logins.read_text().splitlines()
    assert login.endswith("-l me -p 2222 -- staging docker system dial-stdio")
    assert server.connections == 1


@pytest.mark.integration
def test_the_error_of_ssh_is_reported(logins: Path) -> None:
    with pytest.raises(NoSwarm) as refused:
        open_client(endpoint_of_host("ssh://nobody@staging", {}))

    assert str(refused.value) == (
        "cannot connect to ssh://nobody@staging: nobody@staging: Permission denied (publickey)."
    )


@pytest.mark.parametrize(
    ("url", "host"),
    [("ssh://Prod", "Prod"), ("ssh://me@Prod-1:2222/run/docker.sock", "Prod-1"), ("ssh://[FE80::1]:22", "FE80::1")],
)
def test_a_host_keeps_its_capital_letters(url: str, host: str) -> None:
    assert ssh_command(url)[-2] == host


def test_a_remote_socket_can_be_named() -> None:
    assert ssh_command("ssh://staging/run/my docker.sock")[-2:] == [
        "staging",
        "docker --host=unix://'/run/my docker.sock' system dial-stdio",
    ]


@pytest.mark.parametrize("url", ["ssh://", "ssh://me:secret@staging"])
def test_a_bad_address_is_one_line(url: str) -> None:
    with pytest.raises(NoSwarm, match="expected ssh://USER@HOST:PORT, without a password") as refused:
        open_client(endpoint_of_host(url, {}))
    assert "secret" not in str(refused.value)


def test_an_unknown_context_is_reported_with_the_available_ones(tmp_path: Path) -> None:
    environment = context_with(tmp_path, "unix:///run/docker.sock", None)

    with pytest.raises(NoSwarm, match="docker has no context 'stagin': it has staging"):
        endpoint_of_context("stagin", environment)


def test_the_default_context_is_that_of_docker_host() -> None:
    assert endpoint_of_context("default", {}).url == "unix:///var/run/docker.sock"
    assert endpoint_of_context("default", {"DOCKER_HOST": "tcp://10.0.0.1:2375"}).machine == "10.0.0.1"
