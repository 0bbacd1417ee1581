"""Known reverse proxies, and the configuration that keeps each from using stale upstreams. Pure.

A proxy that discovers tasks itself learns of an update late. The service's virtual IP is updated at once.
"""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Iterable, Set


@dataclasses.dataclass(frozen=True)
class Proxy:
    """`lines` is a configuration template, in which `{name}` and `{port}` refer to the service."""

    title: str
    advice: str
    lines: str


_RESOLVE_AND_RETRY = "Resolve the tasks every second, and retry on another task when one does not respond:"
TRAEFIK = Proxy(
    "Traefik",
    "Traefik polls for tasks only every 15 s. Route to the service's virtual IP, which the swarm keeps current:",
    'deploy:\n{endpoint}  labels:\n    {label}: "true"',
)
NGINX = Proxy(
    "nginx",
    "nginx resolves a name only at startup. Put the name in a variable to make nginx re-resolve it:",
    # With a variable, nginx rewrites neither the path nor the service's redirects.
    "resolver 127.0.0.11 valid=1s;\nset $to http://{name}:{port};\nproxy_pass $to;\n"
    "# Only if the URL in proxy_pass had a path, as in `location /api/ {{ proxy_pass http://{name}:{port}/; }}`:\n"
    "# rewrite ^/api/(.*)$ /$1 break;\n"
    "# proxy_redirect http://$proxy_host/ /api/;\n"
    "proxy_redirect http://$proxy_host/ /;",
)
NGINX_FASTCGI = dataclasses.replace(
    NGINX, lines="resolver 127.0.0.11 valid=1s;\nset $to {name}:{port};\nfastcgi_pass $to;"
)
CADDY = Proxy(
    "Caddy",
    _RESOLVE_AND_RETRY,
    "reverse_proxy {{\n  dynamic a tasks.{name} {port} {{\n    refresh 1s\n  }}\n"
    "  lb_try_duration 5s\n  transport http {{\n    dial_timeout 1s\n  }}\n}}",
)
HAPROXY = Proxy(
    "haproxy",
    _RESOLVE_AND_RETRY,
    "resolvers docker\n  nameserver dns 127.0.0.11:53\n  hold valid 1s\n  hold obsolete 0s\n  timeout resolve 1s\n"
    "backend {name}\n  timeout connect 1s\n  option redispatch 1\n"
    "  server-template {name} 10 tasks.{name}:{port} check inter 1s resolvers docker init-addr none",
)
_VERSION = re.compile(r":v?(\d+)\.(\d+)\.?(\d*)")
_SWARM_LABELS_SINCE = (3, 2, 2)
_BY_KEYWORD = {"traefik": TRAEFIK, "nginx": NGINX, "openresty": NGINX, "caddy": CADDY, "haproxy": HAPROXY}


def recognise(image: str, banners: Iterable[str]) -> Proxy | None:
    """Identify a proxy by its image name, or else by its program, or the Server and Via headers of its responses."""
    name = image.partition("@")[0].rpartition("/")[2]
    texts = (text.lower() for text in (name, *banners))
    return next((proxy for text in texts for keyword, proxy in _BY_KEYWORD.items() if keyword in text), None)


def version_of(image: str) -> tuple[int, ...]:
    """Return the version in an image tag; empty unless the tag has a major and a minor version."""
    found = _VERSION.search(image.partition("@")[0].rpartition("/")[2])
    return tuple(int(part or 0) for part in found.groups()) if found else ()


def traefik_label(version: tuple[int, ...], labels: Set[str]) -> str:
    """Return the label for this version. Since 3.2.2, Traefik reads `traefik.swarm.*` and rejects mixed prefixes."""
    if version and version[0] == 1:
        return "traefik.backend.loadbalancer.swarm"
    prefixes = {label.lower().split(".")[1] for label in labels if label.lower().startswith("traefik.")}
    has_swarm_labels = version >= _SWARM_LABELS_SINCE if version else "swarm" in prefixes
    return f"traefik.{'swarm' if has_swarm_labels and 'docker' not in prefixes else 'docker'}.lbswarm"
