"""What is known of a service beside its requests, for the causes of its losses and the advice against them. Pure."""

from __future__ import annotations

import dataclasses
import re

from pytest_swarm.analysis.healthchecks import Command
from pytest_swarm.analysis.proxies import Proxy

SHELLS = ("sh", "ash", "dash", "bash", "ksh", "zsh")
"""A shell that waits for a command passes no signal on to it."""
INITS = ("tini", "docker-init", "dumb-init")
"""They pass every signal on to the process that they start."""


@dataclasses.dataclass(frozen=True)
class Server:
    """A server that ends at once at SIGTERM, and the signal at which it finishes its requests first."""

    title: str
    signal: str
    setting: str = ""
    """What it needs for that in its own configuration; `{seconds}` is the time that its requests take."""


PHP_FPM = Server("PHP-FPM", "SIGQUIT", "`process_control_timeout = {seconds}s` under [global] in its configuration")
_APACHE = Server("Apache", "SIGWINCH")
_NAMES = {
    "nginx": Server("nginx", "SIGQUIT"),
    "openresty": Server("nginx", "SIGQUIT"),
    "php-fpm": PHP_FPM,
    "apache2": _APACHE,
    "httpd": _APACHE,
    "haproxy": Server("haproxy", "SIGUSR1"),
    "lighttpd": Server("lighttpd", "SIGINT"),
}
_PROGRAM = re.compile(
    rf"({'|'.join(_NAMES)})(-?\d[\d.]*)?([-.](foreground|debug|angel|prefork|worker|event))?", re.ASCII
)
"""With a version, and as a variant or a wrapper that passes signals on. Exporters of metrics have longer names."""


def server_named(program: str) -> Server | None:
    """The server whose program this is, such as `php-fpm8.2` or `apache2-foreground`."""
    found = _PROGRAM.fullmatch(program)
    return _NAMES[found[1]] if found else None


@dataclasses.dataclass(frozen=True)
class ServiceFacts:
    """What is known of the service beside its requests."""

    replicas: int
    order: str
    has_healthcheck: bool
    parallelism: int = 1
    """How many tasks an update replaces at a time; 0 = all."""
    target_port: int = 80
    is_proxied: bool = False
    proxy: Proxy | None = None
    """What is in front, if it is known."""
    proxy_version: tuple[int, ...] = ()
    """Its version, if that is known."""
    clings: bool = False
    """Whether that still sent to ended tasks at the end: what was answered there says nothing of the new ones."""
    name: str = "web"
    """What others on its networks call it."""
    grace_seconds: float = 10.0
    """How long a task may take to stop."""
    listens: bool = True
    """Whether all its tasks listened when the load had ended, as far as is known."""
    labels: frozenset[str] = frozenset()
    """The names of the service's own, which proxies read."""
    is_dnsrr: bool = False
    """Whether it has no address of its own, only those of its tasks."""
    awaits_listening: bool = False
    """Whether the orchestrator sends nothing to a task before it listens."""
    shares_data: bool = False
    """Whether two tasks may write to the same volume."""
    has_host_ports: bool = False
    """Whether its ports are those of the nodes, where two tasks cannot have the same."""
    check: Command | None = None
    """A healthcheck that a running task has passed; empty if it passed none, None if none was tried."""
    stop_signal: str = "SIGTERM"
    server: Server | None = None
    """What its tasks run, if it is a known one."""
    has_session: bool = False
    """Whether the requests have a session, which a version may not know."""
    is_behind_shell: bool = False
    """Whether the first process of its containers is a shell that passes no signal on."""

    @property
    def is_replaced_at_once(self) -> bool:
        """Whether an update replaces all tasks together. A global service has no number of replicas."""
        return not self.parallelism or 0 < self.replicas <= self.parallelism

    @property
    def speaks_http(self) -> bool:
        """PHP-FPM speaks FastCGI."""
        return self.server is not PHP_FPM
