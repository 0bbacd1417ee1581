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
    logging: str = ""
    """What makes it log why a request failed."""
    own_503: str = "^text/html"
    """Matches the media type and the first words of its own 503, unlike most that it passes on."""
    without_checks: str = "turn off the proxy's own checks"
    """What keeps it from marking an upstream as failed."""
    resolves_each_connection: bool = False
    without_keep_alive: str = ""


_RESOLVE_AND_RETRY = "Resolve the tasks every second, and retry on another task when one does not respond:"
TRAEFIK = Proxy(
    "Traefik",
    "Traefik polls for tasks, by default every 15 s. Route to the service's virtual IP, which the swarm keeps current:",
    "",
    logging="--accesslog or --log.level=DEBUG",
    own_503=" (no available server|Service Unavailable)$",
    without_keep_alive="start it with `--serversTransport.maxIdleConnsPerHost=-1`",
    resolves_each_connection=True,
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
    logging="`error_log stderr;`",
    own_503="(?!)",
    without_checks="add `max_fails=0` to each `server` of its `upstream` block",
    without_keep_alive="remove `keepalive` from its `upstream` block, or set it to 0 since nginx 1.29.7",
)
NGINX_OTHER_PROTOCOL = "resolver 127.0.0.11 valid=1s;\nset $to {name}:{port};\n{protocol}_pass $to;"
CADDY = Proxy(
    "Caddy",
    _RESOLVE_AND_RETRY,
    "reverse_proxy {{\n  dynamic a tasks.{name} {port} {{\n    refresh 1s\n  }}\n"
    "  lb_try_duration 5s\n  transport http {{\n    dial_timeout 1s\n  }}\n}}",
    logging="its default log on stderr",
    own_503="^ $",
    without_checks="remove `fail_duration` and `health_uri` from its `reverse_proxy`",
    without_keep_alive="set `keepalive off` in the `transport http` of its `reverse_proxy`",
    resolves_each_connection=True,
)
HAPROXY = Proxy(
    "haproxy",
    _RESOLVE_AND_RETRY,
    "resolvers docker\n  nameserver dns 127.0.0.11:53\n  hold valid 1s\n  hold obsolete 0s\n  timeout resolve 1s\n"
    "backend {name}\n  timeout connect 1s\n  retries 3\n  option redispatch 1\n"
    "  server-template {name} 10 tasks.{name}:{port} check inter 1s resolvers docker init-addr none",
    logging="`log stdout format raw local0` and `option httplog`",
    without_checks="remove `check` and `observe` from its `server` lines",
    without_keep_alive="add `option http-server-close` to its `defaults`, with `mode http`",
)
VARNISH = Proxy(
    "Varnish",
    "Varnish resolves a backend's name only when it loads its VCL. Reload that while the old and the new task both run,"
    " or use a director of vmod_dynamic.",
    "",
    logging="varnishlog in its image",
    without_checks="remove `.probe` from its backend",
)
_VERSION = re.compile(r":v?(\d+)\.(\d+)\.?(\d*)")
_SWARM_LABELS_SINCE = (3, 2, 2)
_BY_KEYWORD = {
    "traefik": TRAEFIK,
    "nginx": NGINX,
    "openresty": NGINX,
    "caddy": CADDY,
    "haproxy": HAPROXY,
    "varnish": VARNISH,
}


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
