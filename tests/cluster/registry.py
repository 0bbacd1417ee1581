"""Debian's registry on the loopback, and a way to publish images in it that the engine has never seen."""

from __future__ import annotations

import contextlib
import gzip
import hashlib
import json
import shutil
import socket
import subprocess
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import pytest
import requests

from tests.support.until import wait_until

_OCI = "application/vnd.oci.image"
_SECONDS = 60


def unpack_registry(folder: Path) -> Path:
    """Return the registry's program. It is only unpacked, because installing it would start a service."""
    if not shutil.which("apt-get"):
        pytest.skip("the registry is a Debian package, and apt-get is missing")
    script = "apt-get download docker-registry && dpkg-deb --extract docker-registry_*.deb ."
    subprocess.run(["sh", "-c", script], cwd=folder, check=True, timeout=120)
    return folder / "usr/bin/docker-registry"


@contextlib.contextmanager
def running_registry(program: Path, folder: Path, **settings: object) -> Iterator[str]:
    """Yield the registry's address."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    storage = {"filesystem": {"rootdirectory": str(folder / "storage")}}
    config = folder / "registry.yml"
    config.write_text(json.dumps({"version": "0.1", "storage": storage, "http": {"addr": address}, **settings}))
    log = folder / "registry.log"
    with log.open("w") as output, subprocess.Popen([program, "serve", config], stdout=output, stderr=output) as server:
        try:
            wait_until(lambda: "listening on" in log.read_text())
            yield address
        finally:
            server.kill()


def _digest(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


class Repository:
    """Its images have one `layer`, a tar archive, and differ in their settings."""

    def __init__(self, address: str, path: str, layer: bytes) -> None:
        self.name = f"{address}/{path}"
        self.layer = layer
        self._url = f"http://{address}/v2/{path}"
        self._packed = self._blob(gzip.compress(layer, 1), "layer.v1.tar+gzip")

    def config(self, architecture: str, settings: Mapping[str, Any]) -> bytes:
        layers = {"type": "layers", "diff_ids": [_digest(self.layer)]}
        return json.dumps({"architecture": architecture, "os": "linux", "config": settings, "rootfs": layers}).encode()

    def publish(self, tag: str, platforms: Mapping[str, Mapping[str, Any]]) -> str:
        """Publish an index with these settings for each architecture, and return its digest."""
        manifests = []
        for architecture, settings in platforms.items():
            config = self._blob(self.config(architecture, settings), "config.v1+json")
            manifest = self._manifest("manifest", {"config": config, "layers": [self._packed]})
            manifests.append(manifest | {"platform": {"architecture": architecture, "os": "linux"}})
        return str(self._manifest("index", {"manifests": manifests}, tag)["digest"])

    def _blob(self, content: bytes, kind: str) -> dict[str, Any]:
        location = requests.post(f"{self._url}/blobs/uploads/", timeout=_SECONDS).headers["Location"]
        requests.put(location, content, params={"digest": _digest(content)}, timeout=_SECONDS).raise_for_status()
        return {"mediaType": f"{_OCI}.{kind}", "digest": _digest(content), "size": len(content)}

    def _manifest(self, kind: str, parts: Mapping[str, Any], tag: str = "") -> dict[str, Any]:
        media_type = f"{_OCI}.{kind}.v1+json"
        content = json.dumps({"schemaVersion": 2, "mediaType": media_type, **parts}).encode()
        url = f"{self._url}/manifests/{tag or _digest(content)}"
        requests.put(url, content, headers={"Content-Type": media_type}, timeout=_SECONDS).raise_for_status()
        return {"mediaType": media_type, "digest": _digest(content), "size": len(content)}
