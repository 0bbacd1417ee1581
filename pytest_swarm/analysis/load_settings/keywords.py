"""The keywords of `load()`, `watch()` and `check_shutdown()`, and the types by which they are read. Pure."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Annotated, Any, Literal, TypedDict, cast

from pytest_swarm.analysis.load_settings.workers import MAX_WORKERS
from pytest_swarm.runtime.arguments import read
from pytest_swarm.runtime.values import (
    BadArgument,
    Duration,
    Port,
    integer_between,
    read_choice,
    read_path,
    unexpected,
)
from swarm_loadgen.config import Method

Targets = Literal["one-node", "all-nodes", "task-nodes"] | tuple[str, ...]
TARGET_CHOICES = ("one-node", "all-nodes", "task-nodes")
Scheme = Literal["http", "https"]
Statuses = int | str | Iterable[int]


def _read_targets(name: str, value: object) -> Targets:
    """Any other text is the name of a node."""
    if isinstance(value, str):
        with contextlib.suppress(BadArgument):
            return cast(Targets, read_choice(name, value, TARGET_CHOICES))
    names: tuple[str, ...] = read(name, value, Sequence[str])
    if not names:
        raise unexpected(name, value, f"node names, or one of {', '.join(TARGET_CHOICES)}")
    return names


class RequestOptions(TypedDict, total=False):
    """The keywords of `load()` that describe one request."""

    path: str
    url: str
    port: int
    scheme: Scheme
    method: Method
    headers: Mapping[str, str]
    body: str | bytes
    json: Any
    expect: Statuses
    read_timeout: Duration
    longest_request: Duration


class SharedOptions(TypedDict, total=False):
    """The keywords of both `load()` and `watch()`."""

    rate: float | None
    method: Method
    headers: Mapping[str, str]
    body: str | bytes | None
    json: Any
    body_bytes: Annotated[int, integer_between(0, 2**31)]
    body_seconds: Duration
    connect_timeout: Duration
    read_timeout: Duration
    cookies: bool
    assets: bool
    connect_to: str | Sequence[str]
    insecure: bool
    cacert: str | Path | None
    expect: Statuses | Mapping[str, object]  # mypy infers `object` for a mix of statuses and tuples
    contains: str | None
    until: str | None
    status_only: bool
    read_back: str | None
    read_back_contains: str | None
    read_back_timeout: Duration
    websocket: str | None
    websocket_message: str | None
    websocket_heartbeat: str | None
    workers: Annotated[int, integer_between(0, MAX_WORKERS)]
    remote_workers: Annotated[int, integer_between(0, MAX_WORKERS)]
    master_address: str | None


class LoadOptions(SharedOptions, total=False):
    """The keywords of `load()`, whose docstring explains them."""

    users: Annotated[int, integer_between(1, 100_000)]
    requests: Annotated[int, integer_between(1, 10**9)] | None
    duration: Duration | None
    late_after: Duration
    deadline: Duration
    failure_pause: Duration
    minimum_rate: float
    targets: Annotated[Targets | Sequence[str], _read_targets]
    url: str | None
    scheme: Scheme
    port: Port | None
    path: str
    first_source_port: Port | None
    longest_request: Duration | None
    keep_alive: bool
    stream: str | None
    locustfile: Annotated[str | Path, read_path] | None
    env: Mapping[str, str | float] | Sequence[str]
    options: str | Sequence[str]
    tags: Sequence[str]
    exclude_tags: Sequence[str]
    before: Duration
    sweep: bool
    crawl: bool
    exclude_paths: Sequence[str]
