"""Pins the environment variables that select the Docker Engine, so that one run uses one engine.

testcontainers overwrites DOCKER_HOST whenever a team's fixture defines a container. pytest pins the variables as it
starts, and any other process when it first reads them.
"""

from __future__ import annotations

import functools
import os
from collections.abc import Callable

_NAMES = frozenset({"DOCKER_HOST", "DOCKER_CONTEXT", "DOCKER_TLS", "DOCKER_TLS_VERIFY", "DOCKER_CERT_PATH"})


class Pin:
    """The values that the variables had when they were first read."""

    @functools.cached_property
    def _values(self) -> dict[str, str]:
        return {name: value for name, value in os.environ.items() if name in _NAMES}

    def environment(self) -> dict[str, str]:
        """Return the current environment, with the pinned values."""
        others = {name: value for name, value in os.environ.items() if name not in _NAMES}
        return others | self._values


_PINS = [Pin()]
"""The last one applies: a test may run pytest in its own process."""


def current_pin() -> Pin:
    return _PINS[-1]


def pinned_environment() -> dict[str, str]:
    """Return the current environment, with the pinned values."""
    return current_pin().environment()


def pin() -> Callable[[], None]:
    """Pin the variables now, and return a function that restores the previous values."""
    restore = unpin()
    pinned_environment()
    return restore


def unpin() -> Callable[[], None]:
    """Let the next read pin the variables again, and return a function that restores the previous values."""
    _PINS.append(Pin())
    return functools.partial(_PINS.remove, current_pin())
