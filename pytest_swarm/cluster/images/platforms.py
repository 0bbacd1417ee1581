"""Inspects and saves the host's images. If the containerd store has only another CPU's, a request must name that."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import docker
    import requests
    from docker.models.images import Image

_CHUNK_BYTES = 1 << 20
_CONTAINERD_FIELD = "Descriptor"


def inspect_image(host: docker.DockerClient, name: str) -> Image:
    """Return the image with the layers and settings of the platform that the nodes would get. Raises APIError."""
    image = host.images.get(name)
    is_empty = _CONTAINERD_FIELD in image.attrs and not image.attrs.get("Architecture")
    if is_empty and (platform := _stored_platform(host, image.id)):
        # The response has the ID of the platform's manifest, under which the engine finds no image.
        image.attrs |= _get(host, f"{image.id}/json", platform=platform).json() | {"Id": image.id}
    return image


def image_key(image: Image) -> str:
    """Return the image's ID, followed by a hyphen and its platform in the containerd store, where all share one ID."""
    if _CONTAINERD_FIELD not in image.attrs:
        return str(image.id)
    return f"{image.id}-{image.attrs.get('Architecture', '')}{image.attrs.get('Variant', '')}"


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
