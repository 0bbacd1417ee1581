"""Builds the load generator's configuration from the settings of a load."""

from __future__ import annotations

import importlib.metadata

from pytest_swarm.analysis.load_settings.routes import distinct_routes
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.analysis.load_settings.url import read_url
from pytest_swarm.analysis.load_settings.workers import read_workers
from pytest_swarm.load.node_targets import FILE_NAME
from swarm_loadgen.config import (
    ClosedLoad,
    Config,
    HeldClients,
    OpenLoad,
    PublishedPorts,
    ReadBack,
    Route,
    UrlClients,
    UserLocustfile,
)

STOP_FILE = "stop"
END_FILE = "change-ended"


def builtin_workload(settings: LoadSettings, url_clients: UrlClients | None = None) -> ClosedLoad | OpenLoad:
    if settings.rate is None:
        return ClosedLoad(settings.users, settings.failure_pause, settings.first_source_port)
    return OpenLoad(settings.rate, settings.late_after, settings.assets, url_clients)


def user_workload(
    settings: LoadSettings, path: str, target: str, *, ports: PublishedPorts | None = None
) -> UserLocustfile:
    """Describe the user's Locust file. `path` is as the generator sees it, and `target` is HOST:PORT."""
    tags = ["--tags", *settings.tags] if settings.tags else []
    excluded = ["--exclude-tags", *settings.exclude_tags] if settings.exclude_tags else []
    return UserLocustfile(
        path=path,
        users=None if "users" in settings.left_to_file else settings.users,
        host=f"{settings.scheme}://{target}",
        arguments=[*settings.options, *tags, *excluded],
        ports=ports or PublishedPorts(),
        url=_as_host(settings.url) if settings.url else "",
        headers=settings.headers,
        insecure=settings.insecure,
        accepted=settings.accepted,
    )


def _as_host(url: str) -> str:
    """Locust appends each request's path to its host."""
    parts = read_url(url)
    return f"{parts.scheme}://{parts.host_header}{parts.path.partition('?')[0].rstrip('/')}"


def build_config(
    settings: LoadSettings,
    workload: ClosedLoad | OpenLoad | UserLocustfile,
    run_id: str,
    control: str,
    files: str,
    results: str,
) -> Config:
    """Build the configuration. `files` and `results` are folders as the generator sees them."""
    request = settings.request.with_user_agent(_user_agent())
    numbers = distinct_routes(settings.routes)
    return Config(
        workload=workload,
        route=Route(
            settings.method, settings.path, request, settings.body_bytes, settings.body_seconds, settings.path_name
        ),
        run_id=run_id,
        results=results,
        targets_file=f"{files}/{FILE_NAME}",
        stop_file=f"{files}/{STOP_FILE}",
        control=control,
        requests=settings.requests,
        deadline=settings.deadline,
        connect_timeout=settings.connect_timeout,
        read_timeout=settings.read_timeout,
        keep_alive=settings.keep_alive,
        cookies=settings.cookies,
        routes=[route.as_route(request) for route in numbers],
        order=[numbers[route] for route in settings.routes],
        masked=list(settings.masked),
        read_back=_read_back(settings, files),
        held=HeldClients(settings.websocket, settings.websocket_message, settings.websocket_heartbeat, settings.stream),
        workers=read_workers(settings.workers, settings.remote_workers, settings.master_address),
    )


def _read_back(settings: LoadSettings, files: str) -> ReadBack | None:
    if settings.read_back is None:
        return None
    contains = settings.read_back_contains or ""
    return ReadBack(settings.read_back, contains, settings.read_back_timeout, f"{files}/{END_FILE}")


def _user_agent() -> str:
    try:
        return f"swarm-rollout/{importlib.metadata.version('pytest-swarm-rollout')}"
    except importlib.metadata.PackageNotFoundError:
        return "swarm-rollout"
