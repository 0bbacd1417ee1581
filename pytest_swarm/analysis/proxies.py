"""The proxies that people put in front, and what keeps each from asking tasks that are gone. Pure.

A proxy that looks tasks up by itself learns of an update late. One that asks for the service's own address leaves that
to the swarm, which knows at once.
"""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Iterable, Set


@dataclasses.dataclass(frozen=True)
class Proxy:
    """A kind of proxy; in its lines, `{name}` and `{port}` are those of the service."""

    title: str
    advice: str
    lines: str


TRAEFIK = Proxy(
    "Traefik",
    "It asks for new tasks every 15 s only. Let it send to the service's own address; the swarm knows the tasks:",
    'deploy:\n{endpoint}  labels:\n    {label}: "true"',
)
NGINX = Proxy(
    "nginx",
    "It looks a name up once, when it starts. With the name in a variable it does so again and again:",
    # With a variable, nginx leaves the path and the service's redirects as they are.
    "resolver 127.0.0.11 valid=1s;\nset $to http://{name}:{port};\n"
    "# Only if the URL in proxy_pass had a path, as in `location /api/ {{ proxy_pass http://{name}:{port}/; }}`:\n"
    "# rewrite ^/api/(.*)$ /$1 break;\n"
    "# proxy_redirect http://$proxy_host/ /api/;\n"
    "proxy_redirect http://$proxy_host/ /;\n"
    "proxy_pass $to;",
)
NGINX_FASTCGI = dataclasses.replace(
    NGINX, lines="resolver 127.0.0.11 valid=1s;\nset $to {name}:{port};\nfastcgi_pass $to;"
)
CADDY = Proxy(
    "Caddy",
    "Let it look the tasks up every second, and try another one when one does not answer:",
    "reverse_proxy {{\n  dynamic a tasks.{name} {port} {{\n    refresh 1s\n  }}\n"
    "  lb_try_duration 5s\n  transport http {{\n    dial_timeout 1s\n  }}\n}}",
)
HAPROXY = Proxy(
    "haproxy",
    "Let it look the tasks up every second, and try another one when one does not answer:",
    "resolvers docker\n  nameserver dns 127.0.0.11:53\n  hold valid 1s\n  hold obsolete 0s\n  timeout resolve 1s\n"
    "backend {name}\n  timeout connect 1s\n  option redispatch 1\n"
    "  server-template {name} 10 tasks.{name}:{port} check inter 1s resolvers docker init-addr none",
)
_VERSION = re.compile(r":v?(\d+)\.(\d+)\.?(\d*)")
_TRAEFIK_KNOWS_SWARM = (3, 2, 2)
_MARKS = {"traefik": TRAEFIK, "nginx": NGINX, "openresty": NGINX, "caddy": CADDY, "haproxy": HAPROXY}


def recognise(image: str, banners: Iterable[str]) -> Proxy | None:
    """Which proxy it is, by the name of its image, else by the headers Server and Via of its answers."""
    name = image.partition("@")[0].rpartition("/")[2]
    for said in (name, *banners):
        for mark, proxy in _MARKS.items():
            if mark in said.lower():
                return proxy
    return None


def version_of(image: str) -> tuple[int, ...]:
    """The version that the tag of an image names; empty if it names none, or only a part of it."""
    found = _VERSION.search(image.partition("@")[0].rpartition("/")[2])
    return tuple(int(part or 0) for part in found.groups()) if found else ()


def traefik_label(version: tuple[int, ...], labels: Set[str]) -> str:
    """The name that this Traefik reads.

    It has read `traefik.swarm.*` since 3.2.2. Since then it also refuses a service that has labels of both kinds.
    """
    if version and version[0] == 1:
        return "traefik.backend.loadbalancer.swarm"
    kinds = {label.lower().split(".")[1] for label in labels if label.lower().startswith("traefik.")}
    knows_swarm = version >= _TRAEFIK_KNOWS_SWARM if version else "swarm" in kinds
    return f"traefik.{'swarm' if knows_swarm and 'docker' not in kinds else 'docker'}.lbswarm"
