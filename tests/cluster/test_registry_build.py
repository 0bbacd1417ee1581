"""Builds the node's base image from a registry on the loopback. Needs Debian, root, and a local engine."""

from __future__ import annotations

import contextlib
import http.server
import json
import os
import secrets
import shutil
import subprocess
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import docker
import pytest
from docker.errors import NotFound

from pytest_swarm.cluster.images import debian_base, node
from pytest_swarm.runtime.host.engine_client import connect_host
from pytest_swarm.runtime.host.ownership import LABEL
from pytest_swarm.runtime.host.short_lived import short_lived_container
from tests.cluster.registry import running_registry, unpack_registry

pytestmark = [pytest.mark.cluster, pytest.mark.weekly]

RATE_LIMIT = "You have reached your unauthenticated pull rate limit"
# The image brings its own package repository, so that the build needs no network.
OWN_REPOSITORY = """
set -e
export APT_CONFIG="$MMDEBSTRAP_APT_CONFIG"
mkdir -p "$1/srv/partial"
apt-get install --yes --download-only --no-install-recommends -o Dir::Cache::archives="$1/srv" $PACKAGES
cd "$1/srv" && dpkg-scanpackages . >Packages
echo 'deb [trusted=yes] file:/srv ./' >"$1/etc/apt/sources.list"
"""
Build = Callable[[str], str]


@pytest.fixture(scope="module")
def program(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return unpack_registry(tmp_path_factory.mktemp("registry"))


@contextlib.contextmanager
def registry(program: Path, folder: Path, **settings: object) -> Iterator[str]:
    """Run a registry, and yield the name that the base image has there."""
    with running_registry(program, folder, **settings) as address:
        yield f"{address}/debian:trixie"


@pytest.fixture
def build(swarm_host: docker.DockerClient, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Build]:
    """Builds from a base image, as on a machine without Debian's tools whose credential helpers are broken."""
    helper = tmp_path / "docker-credential-expired"
    helper.write_text("#!/bin/sh\nexit 1\n")
    helper.chmod(0o755)
    settings = {"credsStore": "uninstalled", "credHelpers": {"127.0.0.2:5000": "expired"}}
    (tmp_path / "config.json").write_text(json.dumps(settings))
    tag = f"registry-build-test:{secrets.token_hex(4)}"

    def build_from(base: str) -> str:
        monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
        monkeypatch.setenv("PATH", str(tmp_path))
        monkeypatch.setattr(node, "REGISTRY_BASE", base)
        with contextlib.closing(connect_host()) as client, node.as_image_error("cannot build"):
            node.ensure_base(client, node.layer_tags(client)._replace(base=tag), print)
        return tag

    yield build_from
    remove(swarm_host, tag)


def remove(host: docker.DockerClient, image: str) -> None:
    with contextlib.suppress(NotFound):
        host.images.remove(image)


def publish_debian(host: docker.DockerClient, image: str, folder: Path) -> None:
    """Push a minimal Debian, and leave no copy in the engine."""
    archive = folder / "debian.tar"
    command = ["mmdebstrap", "--variant=minbase", f"--customize-hook={OWN_REPOSITORY}", debian_base.SUITE, archive]
    environment = os.environ | {"PACKAGES": " ".join(node._packages())}
    subprocess.run([*command, *debian_base.host_mirrors()], env=environment, check=True, timeout=900)
    repository, _, tag = image.rpartition(":")
    host.api.import_image_from_file(str(archive), repository, tag, changes=[f"LABEL {LABEL}=node-image"])
    assert "errorDetail" not in host.images.push(image)
    host.images.remove(image)


def test_a_public_base_needs_no_credential_helper(
    request: pytest.FixtureRequest, swarm_host: docker.DockerClient, program: Path, build: Build, tmp_path: Path
) -> None:
    if not (shutil.which("mmdebstrap") and shutil.which("dpkg-scanpackages")):
        pytest.skip("the registry's image cannot be made: apt-get install mmdebstrap dpkg-dev")
    with registry(program, tmp_path) as base:
        request.addfinalizer(lambda: remove(swarm_host, base))
        publish_debian(swarm_host, base, tmp_path)

        built = build(base)

        with contextlib.closing(connect_host()) as client:
            assert node._registry_problem(client) == ""
    script = f"dockerd --version && nft --version && python{node.NODE_PYTHON} -c 'import ssl'"
    with short_lived_container(swarm_host, built, ["sh", "-c", script]) as container:
        container.start()
        assert container.wait(timeout=60)["StatusCode"] == 0, container.logs()


def test_a_refusal_is_quoted(program: Path, build: Build, tmp_path: Path) -> None:
    (tmp_path / "users").touch()
    login = {"htpasswd": {"realm": "test", "path": str(tmp_path / "users")}}

    with registry(program, tmp_path, auth=login) as base, pytest.raises(node.ImageError) as raised:
        build(base)

    raised.match(r"cannot be pulled \(.*no basic auth credentials\): run docker login")


class RateLimited(http.server.BaseHTTPRequestHandler):
    """Responds as Docker Hub does over its limit. Debian's registry has no limit."""

    def do_GET(self) -> None:
        self.send_response(200 if self.path == "/v2/" else 429)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(json.dumps({"errors": [{"code": "TOOMANYREQUESTS", "message": RATE_LIMIT}]}).encode())

    do_HEAD = do_GET

    def handle(self) -> None:
        if self.rfile.peek(1)[:1].isalpha():
            super().handle()
        else:  # the engine tries TLS first
            self.wfile.write(b"HTTP/1.0 400 Bad Request\r\n\r\n")


@pytest.fixture
def limited_base() -> Iterator[str]:
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), RateLimited) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"127.0.0.1:{server.server_port}/debian:trixie"
        server.shutdown()


def test_a_rate_limit_is_quoted(limited_base: str, build: Build) -> None:
    with pytest.raises(node.ImageError, match=rf"cannot be pulled \(.*{RATE_LIMIT}\): run docker login"):
        build(limited_base)


def test_a_failed_bootstrap_says_why_it_was_needed(limited_base: str, build: Build, tmp_path: Path) -> None:
    (tmp_path / "mmdebstrap").write_text("#!/bin/sh\necho 'E: no mirror' >&2; exit 1\n")
    (tmp_path / "mmdebstrap").chmod(0o755)

    with pytest.raises(node.ImageError, match=rf"{RATE_LIMIT}\), and mmdebstrap failed: E: no mirror"):
        build(limited_base)
