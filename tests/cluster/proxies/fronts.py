"""Proxies that use a configuration file and discover the service through DNS."""

from __future__ import annotations

import dataclasses

from pytest_swarm.analysis.causes.proxies import CADDY, HAPROXY, NGINX, Proxy

CONFIGURATION = "/front.conf"


@dataclasses.dataclass(frozen=True)
class ConfiguredProxy:
    """A proxy whose configuration has `%s` in place of its upstream settings, the default or the advised ones."""

    proxy: Proxy
    command: str
    configuration: str
    default_upstream: str


NGINX_CONFIGURATION = """\
daemon off; pid /tmp/nginx.pid; user www-data; events {}
http {
  access_log off; client_body_temp_path /tmp/body; proxy_temp_path /tmp/proxy; fastcgi_temp_path /tmp/fastcgi;
  uwsgi_temp_path /tmp/uwsgi; scgi_temp_path /tmp/scgi;
  server { listen 80; location / {
%s
  } }
}
"""
HAPROXY_CONFIGURATION = """\
defaults
  mode http
  timeout client 30s
  timeout server 30s
  timeout connect 5s
frontend all
  bind :80
  default_backend web
%s
"""
CONFIGURED_PROXIES = {
    "nginx": ConfiguredProxy(
        NGINX,
        f"/usr/sbin/nginx -e stderr -p / -c {CONFIGURATION}",
        NGINX_CONFIGURATION,
        "proxy_pass http://tasks.web:8080;",
    ),
    "caddy": ConfiguredProxy(
        CADDY,
        f"/caddy run --adapter caddyfile --config {CONFIGURATION}",
        "{\n  admin off\n  persist_config off\n}\n:80 {\n%s\n}\n",
        "reverse_proxy tasks.web:8080",
    ),
    "haproxy": ConfiguredProxy(
        HAPROXY,
        f"/usr/sbin/haproxy -db -f {CONFIGURATION}",
        HAPROXY_CONFIGURATION,
        "backend web\n  server web tasks.web:8080",
    ),
}
