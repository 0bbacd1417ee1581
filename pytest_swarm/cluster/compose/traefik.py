"""Reads Traefik's labels, and adapts them where a test cluster differs from the team's machines. Pure."""

from __future__ import annotations

import itertools
import re
from collections.abc import Mapping

from pytest_swarm.cluster.compose.capacity import is_global
from pytest_swarm.cluster.compose.translation import Body, note
from pytest_swarm.runtime.nested import lookup

_PORT = r"traefik\.(?:http\.services\.[^.]+\.loadbalancer\.server\.)?port"
_NETWORK = r"traefik\.(?:docker|swarm)\.network"
_VIRTUAL_IP = r"traefik\.(?:(?:docker|swarm)\.lbswarm|backend\.loadbalancer\.swarm)"
_HOST = re.compile(r"(?<!!)\bHost(?:\(\s*[`\"]|:\s*)(\w[\w.-]*)")
_FIRST_STAND_IN_PORT = 18080


def adapt_labels(stack: str, configuration: Body, declared: Mapping[str, Body], *, has_virtual_ips: bool) -> list[str]:
    """Modify the labels in place, and return notes. The `declared` services still have their `expose`."""
    services = configuration["services"]
    exposing = [name for name, body in services.items() if _label_exposed_port(name, body, declared.get(name, {}))]
    renamed = [name for name, body in services.items() if _rename_network(stack, configuration, body)]
    direct = [name for name, body in services.items() if not has_virtual_ips and _route_to_tasks(body)]
    return [
        *note("a swarm ignores expose:, so here Traefik's label loadbalancer.server.port replaces it in {}", exposing),
        *note(f"the stack is called {stack} here, so Traefik's network label is adapted in {{}}", renamed),
        *note("there are no virtual IPs for lbswarm here, so Traefik routes to the tasks of {}", direct),
        *note(
            "{} discovers containers, not swarm services, and so only the tasks of its own node: give Traefik "
            "--providers.swarm (before version 3: --providers.docker.swarmMode), and put its labels below deploy",
            [name for name, body in services.items() if _discovers_containers(body)],
        ),
    ]


def publish_routed_ports(services: Mapping[str, Body], previous: Mapping[str, Body]) -> list[str]:
    """Many stacks share one Traefik, which another file deploys. Give a load a way in, and return a note."""
    for name, body in services.items():
        is_web = any(port["target"] in (80, 443) for port in body.get("ports") or ())
        if is_web or "traefik" in f"{name} {body['image']}" or _reads_labels(body):
            return []
    taken = {
        port.get("published") for body in (*services.values(), *previous.values()) for port in body.get("ports", ())
    }
    free = (port for port in itertools.count(_FIRST_STAND_IN_PORT) if port not in taken)
    published = []
    for name, body in services.items():
        if (target := routed_port(body)) and not body.get("ports"):
            earlier = (previous.get(name, {}).get("ports") or [{}])[0]
            port = earlier.get("published") or next(free)
            body["ports"] = [{"mode": "ingress", "protocol": "tcp", "published": port, "target": target}]
            published.append(f"{name} on port {port}")
    template = "the stack has Traefik's labels but no Traefik, so it publishes {}: to test the proxy too, add its file"
    return note(template, published)


def on_one_engine(services: Mapping[str, Body]) -> set[str]:
    """Return a Traefik that sees only the containers of its own node, and the services that it must see."""
    proxies = {name for name, body in services.items() if _discovers_containers(body) and not is_global(body)}
    routed = {
        name for name, body in services.items() if is_routed({"labels": body.get("labels")}) and not is_global(body)
    }
    return proxies | routed if proxies and routed else set()


def routed_port(body: Body) -> int | None:
    """Return the port to which the labels send a service's requests."""
    return next(iter(labelled_ports(body)), None) if is_routed(body) else None


def labelled_ports(body: Body) -> list[int]:
    """Return the ports that the labels name, even if Traefik is disabled for the service."""
    of_container, of_service = _label_sets(body)
    return [int(port) for port in _matching(of_container | of_service, _PORT).values() if port.isdecimal()]


def is_routed(body: Body) -> bool:
    return bool(_routing_labels(body))


def site_of(body: Body) -> str:
    """Return the URL of the host in a service's rules, or "". A router without TLS often only redirects."""
    labels = _routing_labels(body)
    sites = []
    for key, rule in _matching(labels, r"traefik\.(?:http\.routers\.[^.]+|frontend)\.rule").items():
        if host := _HOST.search(rule):
            tls = _matching(labels, re.escape(key.rpartition(".")[0]) + r"\.tls(?:\..+)?")
            sites.append(f"{'https' if set(tls.values()) - {'false'} else 'http'}://{host[1]}/")
    return max(sites, key=lambda site: site.startswith("https:"), default="")


def _label_sets(body: Body) -> tuple[Body, Body]:
    return body.get("labels") or {}, lookup(body, "deploy.labels") or {}


def _matching(labels: Body, pattern: str) -> dict[str, str]:
    return {key: str(value) for key, value in labels.items() if re.fullmatch(pattern, key, re.IGNORECASE)}


def _routing_labels(body: Body) -> dict[str, str]:
    of_container, of_service = _label_sets(body)
    labels = _matching(of_container | of_service, r"traefik\.(?!tcp|udp).+")
    return {} if labels.get("traefik.enable", "").lower() == "false" else labels


def _label_exposed_port(name: str, body: Body, declared: Body) -> bool:
    """The Docker provider takes a container's lowest exposed port. The swarm provider always needs the label."""
    labels = _routing_labels({"labels": body.get("labels")})
    exposed = [str(port).removesuffix("/tcp").partition("-")[0] for port in declared.get("expose") or ()]
    ports = [int(port) for port in exposed if port.isdecimal()]
    is_http = _matching(labels, r"traefik\.http\..+")
    if not (ports and is_http) or _matching(labels, r".+\.server\.(?:port|url)"):
        return False
    defined = {key.split(".")[3] for key in _matching(labels, r"traefik\.http\.services\..+")}
    for service in sorted(defined) or [name.replace(".", "-")]:
        body["labels"][f"traefik.http.services.{service}.loadbalancer.server.port"] = str(min(ports))
    return True


def _rename_network(stack: str, configuration: Body, body: Body) -> bool:
    """The label has the network's full name, which begins with the name under which the team deploys the stack."""
    names = {}
    for key in body.get("networks") or ["default"]:
        network = (configuration.get("networks") or {}).get(key) or {}
        names[key] = network.get("name") or (key if network.get("external") else f"{stack}_{key}")
    is_renamed = False
    for labels in _label_sets(body):
        for label, value in _matching(labels, _NETWORK).items():
            meant = [name for key, name in names.items() if name == f"{stack}_{key}" and value.endswith(f"_{key}")]
            if meant and value not in names.values():
                labels[label] = max(meant, key=len)
                is_renamed = True
    return is_renamed


def _route_to_tasks(body: Body) -> bool:
    """With this label, Traefik drops a service that has no virtual IP."""
    _, labels = _label_sets(body)
    enabled = [key for key, value in _matching(labels, _VIRTUAL_IP).items() if value.lower() == "true"]
    labels.update(dict.fromkeys(enabled, "false"))
    return bool(enabled)


def _settings(body: Body) -> str:
    words = [word for key in ("entrypoint", "command", "environment") for word in body.get(key) or ()]
    return " ".join(words).lower().replace("_", ".")


def _reads_labels(body: Body) -> bool:
    return bool(re.search(r"providers\.(?:docker|swarm)", _settings(body)))


def _discovers_containers(body: Body) -> bool:
    return "providers.docker" in _settings(body) and "swarm" not in _settings(body)
