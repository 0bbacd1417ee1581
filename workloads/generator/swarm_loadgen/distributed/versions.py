"""Identifies the code that a process runs. The requests of workers with different code would not be comparable."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping
from pathlib import Path

import swarm_loadgen


def versions(user_file: str) -> dict[str, str]:
    """Return hashes of the load generator and of the user's Locust file, if there is one."""
    sources = sorted(Path(swarm_loadgen.__file__).parent.rglob("*.py"))
    return {"generator": _hash(sources), "locustfile": _hash([Path(user_file)]) if user_file else ""}


def mismatch(master: Mapping[str, str], worker: Mapping[str, str]) -> str:
    """Return why a worker cannot join, and what to do; empty if it can."""
    if worker.get("generator") != master["generator"]:
        return "the master has another version of pytest-swarm-rollout: install the same on both machines"
    if worker.get("locustfile") == master["locustfile"]:
        return ""
    if not master["locustfile"]:
        return "the load has no Locust file: start the worker without --locustfile"
    return "the worker lacks the load's Locust file: pass an identical copy with --locustfile"


def _hash(files: Iterable[Path]) -> str:
    return hashlib.sha256(b"".join(file.read_bytes() for file in files)).hexdigest()
