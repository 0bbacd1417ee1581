"""Masks the path of a script or a stylesheet for a report."""

from __future__ import annotations

from swarm_loadgen.masking import Mask
from swarm_loadgen.placeholders import location_without_secrets
from swarm_loadgen.server_text import safe_path


def shown(path: str, mask: Mask) -> str:
    """Return an asset's path with its secrets masked."""
    folder, slash, name = path.rpartition("/")
    # A folder may be a token, as in a link that shares a page. The hash in a file's name is none.
    return safe_path(location_without_secrets(folder + slash) + name, mask)
