"""The User-Agent of our requests. The load generator is told it, since its container lacks this package."""

from __future__ import annotations

import importlib.metadata


def _user_agent() -> str:
    try:
        return f"swarm-rollout/{importlib.metadata.version('pytest-swarm-rollout')}"
    except importlib.metadata.PackageNotFoundError:
        return "swarm-rollout"


USER_AGENT = _user_agent()
