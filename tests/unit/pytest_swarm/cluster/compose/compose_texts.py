"""Resolves the text of a Compose file."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from pytest_swarm.cluster.compose.compose_files import Merged, resolve


def merged(folder: Path, text: str) -> Merged:
    """Write a compose file with this text into the folder, and resolve it."""
    (folder / "compose.yml").write_text(text)
    return resolve([folder / "compose.yml"], print)


def service(folder: Path, text: str) -> tuple[dict[str, Any], Merged]:
    """Return the definition of the service `web` for the swarm, and the whole merged file."""
    found = merged(folder, f"services: {{web: {{image: 'w:1', {text}}}, db: {{image: d}}}}")
    body: dict[str, Any] = found.configuration["services"]["web"]
    assert body.pop("image") == "w:1"
    return body, found
