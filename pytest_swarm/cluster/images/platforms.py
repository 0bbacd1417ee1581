"""Reads an image that the containerd store has only for another CPU: each request must then name the platform."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import docker
    import requests

_CHUNK_BYTES = 1 << 20


def inspect_image(host: docker.DockerClient, name: str) -> dict[str, Any]:
    details: dict[str, Any] = host.images.get(name).attrs
    if not details.get("Architecture") and (platform := _stored_platform(host, name)):
        details = _get(host, f"{name}/json", platform=platform).json()
    return details


def saved_image(host: docker.DockerClient, image_id: str) -> Iterator[bytes]:
    """Stream the archive of `docker save`. Raises APIError."""
    from docker.errors import NotFound

    try:
        yield from host.api.get_image(image_id)
    except NotFound:
        if not (platform := _stored_platform(host, image_id)):
            raise
        with _get(host, f"{image_id}/get", platform=platform) as response:
            yield from response.iter_content(_CHUNK_BYTES)


def _stored_platform(host: docker.DockerClient, name: str) -> str:
    """Empty if the engine does not list an image's manifests, as before Docker 28."""
    manifests = _get(host, f"{name}/json", manifests="1").json().get("Manifests") or ()
    stored = (manifest for manifest in manifests if manifest["Kind"] == "image" and manifest["Available"])
    return next((json.dumps(manifest["ImageData"]["Platform"]) for manifest in stored), "")


def _get(host: docker.DockerClient, path: str, **parameters: str) -> requests.Response:
    api = host.api
    url = f"{api.base_url}/v{api.api_version}/images/{path}"
    response: requests.Response = api.get(url, params=parameters, stream=True, timeout=api.timeout)
    api._raise_for_status(response)
    return response
