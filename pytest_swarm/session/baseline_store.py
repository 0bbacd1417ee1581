"""Stores baselines as files: `.swarm/NAME.json` has the metrics of each valid run of a session."""

from __future__ import annotations

import json
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from pytest_swarm.analysis.baseline import Figures
from pytest_swarm.runtime.host.writable import write_atomically
from pytest_swarm.runtime.messages import KEYWORDS

# Increase it whenever a reader of the old format would misread the new one.
FORMAT = 2
"""Runs are keyed by the full node id of their test."""
SHORT_NAMES_FORMAT = 1
"""Runs are keyed by the node id without its folders, which may be ambiguous."""
_ALWAYS_MESH = "always_mesh"


class BadBaseline(Exception):
    """A baseline is missing or unreadable."""


class SavedBaseline(NamedTuple):
    runs: Mapping[str, Figures]
    format: int
    docker_version: str
    """The version of Docker in the nodes; empty if the baseline does not record one."""
    needs_ipvs_for_mesh: bool = False
    """Whether its runs on Docker were in host mode if the kernel had no IPVS, as before there was a stand-in."""


def save(
    storage: Path,
    name: str,
    engines: Sequence[str],
    runs: Mapping[str, Figures],
    docker_version: str = "",
    *,
    needs_ipvs_for_mesh: bool = False,
) -> Path:
    """Write a baseline and return its path. An earlier one of the same name is replaced."""
    path = storage / f"{name}.json"
    path.parent.mkdir(parents=True, exist_ok=True)
    content: dict[str, Any] = {"format": FORMAT, "created": time.time(), "engines": list(engines), "runs": dict(runs)}
    if docker_version:
        content["docker_version"] = docker_version
    if "docker" in engines and not needs_ipvs_for_mesh:
        content[_ALWAYS_MESH] = True
    write_atomically(path, json.dumps(content, indent=2) + "\n")
    return path


def load(storage: Path, name: str) -> Mapping[str, Figures]:
    """Read the runs of a baseline. Raises BadBaseline."""
    return read(storage, name).runs


def read(storage: Path, name: str, prefix: str = KEYWORDS.option_prefix) -> SavedBaseline:
    """Read a baseline. Raises BadBaseline."""
    path = storage / f"{name}.json"
    try:
        # From bytes, json detects UTF-16 and a byte order mark, which editors on Windows write.
        content = json.loads(path.read_bytes())
    except FileNotFoundError:
        names = ", ".join(sorted(file.stem for file in storage.glob("*.json"))) or "none"
        raise BadBaseline(f"there is no {path}; available: {names}; save one with {prefix}save={name}") from None
    except (OSError, ValueError) as error:
        raise BadBaseline(f"{path} cannot be read: {error}") from None
    known = isinstance(content, dict) and content.get("format") in (SHORT_NAMES_FORMAT, FORMAT)
    if not known or not _are_runs(content.get("runs")):
        raise BadBaseline(
            f"{path} is not a baseline that this version can read: save it again with {prefix}save={name}"
        )
    engines = content.get("engines")
    has_docker = isinstance(engines, list) and "docker" in engines
    docker_version = str(content.get("docker_version") or "")
    needs_ipvs_for_mesh = has_docker and not content.get(_ALWAYS_MESH)
    return SavedBaseline(content["runs"], content["format"], docker_version, needs_ipvs_for_mesh)


def _are_runs(runs: Any) -> bool:
    return isinstance(runs, dict) and all(
        isinstance(figures, dict) and all(value is None or isinstance(value, int | float) for value in figures.values())
        for figures in runs.values()
    )
