"""Tells the greenlets of a sweep from those of the load, with which they share a process."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable
from typing import Any

import gevent

from swarm_loadgen.targets import Target

_KEY = "swarm_sweep"


@dataclasses.dataclass
class SweepContext:
    """`on_request` replaces Locust's listeners. `target` replaces the entrance."""

    on_request: Callable[..., None]
    target: Target | None = None
    sleep_length: Callable[[float], float] = float
    is_confined: bool = False
    """Whether the other published ports are closed to it."""


def current_sweep() -> SweepContext | None:
    shared = getattr(gevent.getcurrent(), "spawn_tree_locals", None) or {}
    return shared.get(_KEY)


def spawn_in(context: SweepContext, function: Callable[[], Any]) -> gevent.Greenlet[Any, Any]:
    """The greenlets that the function spawns inherit the context."""
    greenlet = gevent.Greenlet(function)
    greenlet.spawn_tree_locals = {_KEY: context}
    greenlet.start()
    return greenlet
