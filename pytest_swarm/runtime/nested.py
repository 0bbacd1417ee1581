"""Reads nested mappings, such as a Compose file or an object of the Engine API. Pure."""

from typing import Any


def lookup(body: Any, path: str) -> Any:
    """Return the value at a dotted path such as `deploy.mode`, or None."""
    for key in path.split("."):
        body = (body or {}).get(key)
    return body
