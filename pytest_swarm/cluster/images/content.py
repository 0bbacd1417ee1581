"""What an image contains, in a form that is equal in all engines. Its ID differs between them."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from typing import Any, NamedTuple

from pytest_swarm.cluster.images.live_links import placeholder_id

_SETTINGS = ("Cmd", "Entrypoint", "Env", "User", "WorkingDir")
"""Not the ports and the healthcheck, which engines of different versions report differently."""


@dataclasses.dataclass(frozen=True)
class Content:
    layers: tuple[str, ...]
    architecture: str
    settings: tuple[object, ...] = dataclasses.field(repr=False)  # a variable may be a secret

    @classmethod
    def of(cls, image: Mapping[str, Any]) -> Content:
        """Read an inspected image."""
        settings = tuple((image.get("Config") or {}).get(name) or None for name in _SETTINGS)
        return cls(tuple(image["RootFS"].get("Layers") or ()), image.get("Architecture", ""), settings)

    def matches(self, other: Content) -> bool:
        """Whether both are the same image. A node that links to another node's layers lists placeholders for them."""
        return other in (self, self._linked()) or other._linked() == self

    def _linked(self) -> Content:
        return dataclasses.replace(self, layers=tuple(map(placeholder_id, self.layers)))


Contents = tuple[Content, ...]
"""Empty if unknown. There are several if each node has built the image itself."""


class ResolvedImage(NamedTuple):
    """What a name meant when a test used it."""

    name: str
    """The name for a service's specification."""
    contents: Contents = ()
