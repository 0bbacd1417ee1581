"""Reads from a proxy's configuration how it finds the tasks of a service. Pure."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Collection, Mapping

from pytest_swarm.analysis.causes.proxies import CADDY, HAPROXY, NGINX, TRAEFIK, Proxy
from pytest_swarm.analysis.causes.upstream_errors import Failure, UpstreamError

_COMMENT = re.compile(r"(?:^|\s)#.*")
_TRAEFIK_POLL_SECONDS = 15.0
_UNITS = {"ms": 0.001, "s": 1.0, "m": 60.0}
_REFRESH = {
    NGINX: r"\bvalid=",
    CADDY: r"\brefresh\s+",
    HAPROXY: r"\btimeout\s+resolve\s+",
    TRAEFIK: r"refreshseconds\W+",
}
_BLOCKS = {
    NGINX: r"\b(?:upstream|location)\s[^{};]*\{(?:[^{}]|\{[^{}]*\})*\}",
    CADDY: r"\breverse_proxy\b.*\{\n(?:[^{}]|\{[^{}]*\})*\}|\breverse_proxy\b.*",
    HAPROXY: r"(?ms)^\s*(?:backend|listen)\s.*?(?=^\s*(?:backend|listen|frontend|defaults|resolvers \S+$)\b|\Z)",
}
"""The parts of a configuration that are about one upstream."""
_GROUP = re.compile(r"\s*(?:upstream|backend|listen)\s+([\w.-]+)")
_CHECKS = {
    NGINX: r"\bserver\s+[^\s{;]+(?![^;]*max_fails=0)[\s;]|_pass\s+[^$;]*tasks\.",
    CADDY: r"\b(?:fail_duration|health_\w+|unhealthy_\w+)\b",
    HAPROXY: r"\s(?:check|observe)\b",
}


@dataclasses.dataclass(frozen=True)
class Routing:
    """How a proxy reaches one service."""

    finds_tasks: bool | None = None
    """Whether it looks up the tasks, instead of the service's name; None if that is unknown."""
    refresh_seconds: float = 0.0
    """How often it does so; 0 if that is unknown."""
    provider: str = ""
    """Traefik's source of the route: `swarm`, `docker` or `file`."""
    has_usual_fix: bool = False
    """Whether it already has the settings of `Proxy.lines`."""
    protocol: str = ""
    """`fastcgi`, `uwsgi` or `grpc`, if nginx uses that instead of HTTP."""
    has_checks: bool | None = None
    """Whether it may mark the service as failed; None if that is unknown."""
    groups: frozenset[str] = frozenset()
    """nginx's upstream blocks or HAProxy's backends that have the service."""


def routing_of(
    proxy: Proxy | None,
    config: str,
    names: Collection[str],
    labels: Mapping[str, str],
    container_labels: Mapping[str, str],
) -> Routing:
    """`config` has the proxy's arguments, variables and files. `names` and the labels are those of the service."""
    config = _COMMENT.sub("", config)
    name = rf"(?:{'|'.join(map(re.escape, names))})(?![\w-])"
    config, groups = _without_other_upstreams(proxy, config, name)
    refresh = _refresh_seconds(proxy, config)
    if proxy is TRAEFIK and (own := _traefik_labels(labels)):
        keys = (".lbswarm", ".loadbalancer.swarm")
        uses_virtual_ip = any(key.endswith(keys) and value == "true" for key, value in own.items())
        return Routing(not uses_virtual_ip, refresh or _TRAEFIK_POLL_SECONDS, "swarm", uses_virtual_ip)
    # Only the Docker provider reads the labels of containers.
    if proxy is TRAEFIK and (own := _traefik_labels(container_labels)):
        return Routing(finds_tasks=True, provider="docker", has_usual_fix=any(".retry." in key for key in own))
    finds_tasks = None
    if re.search(rf"\btasks\.{name}", config):
        finds_tasks = True
    elif proxy is not None and re.search(rf"(?<![\w.-]){name}", config):
        finds_tasks = False
    protocol = re.search(r"\b(fastcgi|uwsgi|grpc)_pass\s", config)
    return Routing(
        finds_tasks=finds_tasks,
        groups=groups,
        has_checks=bool(re.search(_CHECKS[proxy], config)) if proxy in _CHECKS and finds_tasks is not None else None,
        refresh_seconds=refresh,
        provider="file" if proxy is TRAEFIK and finds_tasks is not None else "",
        has_usual_fix=0 < refresh <= 1 and _has_other_settings(proxy, config, name),
        protocol=protocol[1] if protocol and "proxy_pass" not in config else "",
    )


def _without_other_upstreams(proxy: Proxy | None, config: str, name: str) -> tuple[str, frozenset[str]]:
    """Return the global settings with the service's blocks, and the names of those. A variable may hide its name."""
    blocks = re.findall(_BLOCKS[proxy], config) if proxy in _BLOCKS else []
    own = [block for block in blocks if re.search(rf"(?<![\w-]){name}", block)] or blocks
    groups = frozenset(found[1] for found in map(_GROUP.match, own) if found)
    for block in blocks:
        if block not in own and groups.isdisjoint(re.findall(r"_pass\s+(?:\w+://)?([\w.-]+)", block)):
            config = config.replace(block, "", 1)
    return config, groups


def _traefik_labels(labels: Mapping[str, str]) -> dict[str, str]:
    return {key.lower(): value.lower() for key, value in labels.items() if key.lower().startswith("traefik.")}


def _refresh_seconds(proxy: Proxy | None, config: str) -> float:
    if proxy not in _REFRESH:
        return 0.0
    found = re.findall(rf"{_REFRESH[proxy]}(\d+)(ms|s|m|)\b", config.lower())
    default = "ms" if proxy is HAPROXY else "s"
    return max((int(number) * _UNITS[unit or default] for number, unit in found), default=0.0)


def _has_other_settings(proxy: Proxy | None, config: str, name: str) -> bool:
    """Whether the rest of the usual fix is there, besides a lookup every second."""
    if proxy is NGINX:
        return (
            re.search(rf"""\bset\s+\$\w+\s+["']?(?:\w+://)?{name}|\sserver\s+{name}[^;]*\sresolve""", config)
            is not None
        )
    return "lb_try_duration" in config or "option redispatch" in config


def may_concern(error: UpstreamError, routing: Routing, *, is_proxy: bool, is_only_callee: bool) -> bool:
    """Whether a caller's line without an address can be about the service with this routing."""
    if error.group:
        return error.group in routing.groups
    is_ruled_out = error.failure is Failure.NO_UPSTREAM and routing.has_checks is False
    return is_only_callee or (is_proxy and not is_ruled_out)
