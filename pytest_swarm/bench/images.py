"""A user's own two images, which a benchmark can run instead of the sample service. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from typing import Any

OLD_NAME = "bench:old"
NEW_NAME = "bench:new"
"""The names of the images in the nodes. The user's may be IDs or digests, which cannot be used as tags."""


@dataclasses.dataclass(frozen=True)
class OwnImages:
    """Two images of the local engine, and the request that both serve."""

    old: str
    new: str
    port: int | None = None
    """The container's port; None lets the deploy detect it."""
    path: str = "/"
    has_healthcheck: bool = False
    """Whether the new image has a HEALTHCHECK."""

    @property
    def repository(self) -> str:
        """The new image's name without its tag, so that a baseline also applies to the next release."""
        folder, slash, name = self.new.partition("@")[0].rpartition("/")
        return folder + slash + name.partition(":")[0]


def defines_healthcheck(image: Mapping[str, Any]) -> bool:
    """Whether the JSON of `docker image inspect` has a healthcheck that is not turned off."""
    healthcheck = (image.get("Config") or {}).get("Healthcheck") or {}
    return (healthcheck.get("Test") or ["NONE"]) != ["NONE"]
