"""The configuration and environment of a service, as input for diagnosis and advice. Pure."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Callable, Mapping, Sequence
from http import HTTPStatus

from pytest_swarm.analysis.causes.exceptions import RequestException
from pytest_swarm.analysis.causes.fixes import Advice, Form, stop_grace_period, stop_signal
from pytest_swarm.analysis.causes.healthchecks import Command
from pytest_swarm.analysis.causes.proxies import TRAEFIK, Proxy
from pytest_swarm.analysis.causes.proxy_config import Routing
from pytest_swarm.analysis.causes.upstream_errors import UpstreamError
from pytest_swarm.analysis.reachability import GATEWAY_STATUSES
from pytest_swarm.analysis.task_lifetimes import DEFAULT_STOP_SIGNAL
from pytest_swarm.analysis.volumes import EmptyVolume
from swarm_loadgen.record import HTTP_ERROR, ClientRecord

SHELLS = ("sh", "ash", "dash", "bash", "ksh", "zsh")
"""A shell does not forward signals to the command that it waits for."""
INITS = ("tini", "docker-init", "dumb-init")
"""An init process forwards every signal to its child."""
_MIN_REQUEST_SECONDS = 5


@dataclasses.dataclass(frozen=True)
class KnownServer:
    """A server that exits immediately on SIGTERM, and the signal that shuts it down gracefully."""

    title: str
    signal: str
    setting: str = ""
    """The configuration that a graceful shutdown needs; `{seconds}` is the time for in-flight requests."""


PHP_FPM = KnownServer(
    "PHP-FPM", "SIGQUIT", "`process_control_timeout = {seconds}s` under [global] in its configuration"
)
_APACHE = KnownServer("Apache", "SIGWINCH")
_SERVERS = {
    "nginx": KnownServer("nginx", "SIGQUIT"),
    "openresty": KnownServer("nginx", "SIGQUIT"),
    "php-fpm": PHP_FPM,
    "apache2": _APACHE,
    "httpd": _APACHE,
    "haproxy": KnownServer("haproxy", "SIGUSR1"),
    "unicorn": KnownServer("unicorn", "SIGQUIT"),
    "lighttpd": KnownServer("lighttpd", "SIGINT"),
}
_PROGRAM = re.compile(
    rf"({'|'.join(_SERVERS)})(-?\d[\d.]*)?([-.](foreground|debug|angel|prefork|worker|event))?", re.ASCII
)
"""Matches versions, variants and wrappers that forward signals, but not metrics exporters."""


def server_named(program: str) -> KnownServer | None:
    """Identify a server by its executable, such as `php-fpm8.2` or `apache2-foreground`."""
    found = _PROGRAM.fullmatch(program)
    return _SERVERS[found[1]] if found else None


@dataclasses.dataclass(frozen=True)
class TaskFacts:
    """How one task was checked and stopped. Its version may differ in all of this from the one that runs at the end."""

    image: str = ""
    signal: str = DEFAULT_STOP_SIGNAL
    grace_seconds: float = 10.0
    server: KnownServer | None = None
    is_behind_shell: bool = False
    """Whether the main process is a shell, which does not forward the signal."""
    exit_code: int | None = None
    """None if the task was deleted before its exit was observed."""
    healthcheck: tuple[str, ...] = dataclasses.field(default=(), repr=False)
    entrypoint: tuple[str, ...] = dataclasses.field(default=(), repr=False)
    """What a wrapper must start. Setting an entrypoint discards the image's CMD, but not the service's."""
    version: int = 0
    """Equal for tasks whose containers have the same specification."""
    addresses: frozenset[str] = frozenset()
    ports: frozenset[int] = frozenset()
    """Those on which its version listened when its first task was withdrawn; empty if that is unknown."""

    def advice(self, request_seconds: int) -> Advice:
        """Return what this task is known to need for a graceful shutdown. The text is empty if nothing is known."""
        server = self.server
        if self.is_behind_shell:
            return f"A shell starts the service and does not forward {self.signal}: use `exec` there.", []
        if server is None or (server.signal == self.signal and not server.setting):
            return "", []
        text = f"{server.title} shuts down gracefully only on {server.signal}"
        settings = [] if server.signal == self.signal else [stop_signal(server.signal)]
        if server.setting:
            seconds = max(request_seconds, _MIN_REQUEST_SECONDS)
            text += f", with {server.setting.format(seconds=seconds)}"
            if seconds >= self.grace_seconds:
                settings.append(stop_grace_period(seconds + _MIN_REQUEST_SECONDS))
        return text + (":" if settings else "."), settings


def newest_of(tasks: Mapping[str, TaskFacts]) -> TaskFacts:
    """Return the version that appeared last. After a rollback, that is still the one to fix."""
    versions = {task.version: task for task in tasks.values()}
    return next(reversed(versions.values()), TaskFacts())


@dataclasses.dataclass(frozen=True)
class StaleAddress:
    """One service kept connecting to a stopped task of another. Times are seconds since the epoch."""

    caller: str
    callee: str
    since: float
    """When the task was withdrawn."""
    until: float
    """The last connection attempt that got no response."""


@dataclasses.dataclass(frozen=True)
class ServiceFacts:
    replicas: int
    order: str
    has_healthcheck: bool
    parallelism: int = 1
    """How many tasks an update replaces at a time; 0 = all."""
    target_port: int = 80
    is_proxied: bool = False
    proxy: Proxy | None = None
    proxy_version: tuple[int, ...] = ()
    routing: Routing = dataclasses.field(default_factory=Routing)
    has_stale_upstreams: bool = False
    """Whether the proxy still used stale upstreams at the end, so that its responses prove nothing about new tasks."""
    name: str = "web"
    """The service's DNS name on its networks."""
    full_name: str = ""
    """Its name in the swarm, which starts with that of its stack."""
    form: Form = Form.COMPOSE
    is_for_compose_up: bool = False
    """Whether its Compose file has no setting that only a swarm reads."""
    listens: bool = True
    """Whether all tasks were listening when the load ended, as far as is known."""
    ports: frozenset[int] = frozenset()
    """Those on which they listened."""
    harm_of_second_task: str = ""
    """Why it must never run twice, as a clause after its name."""
    changed_settings: tuple[str, ...] = ()
    """The Compose keys whose change replaced its tasks."""
    deploy_changes: tuple[str, ...] | None = None
    """Which of `replicas`, `update_config`, `endpoint` and `labels` differ between the versions; None if unknown."""
    has_new_schema: bool = False
    """Whether the schema of one of its stack's databases changed during the load."""
    labels: frozenset[str] = frozenset()
    """The keys of the service's labels, which proxies read."""
    is_dnsrr: bool = False
    """Whether the service uses DNS round robin instead of a virtual IP."""
    awaits_listening: bool = False
    """Whether the orchestrator routes to a task only once it is listening."""
    shares_data: bool = False
    """Whether two tasks may write to the same volume."""
    empty_volumes: tuple[EmptyVolume, ...] = ()
    has_host_ports: bool = False
    """Whether ports are published in host mode, so that two tasks on a node would conflict."""
    check: Command | None = None
    """A healthcheck that passed in a running task; empty if none passed, None if none was tried."""
    speaks_http: bool = True
    has_session: bool = False
    """Whether the requests carry a session."""
    stops: Mapping[str, TaskFacts] = dataclasses.field(default_factory=dict)
    """The tasks that ran during the load, by id."""
    killed_tasks: frozenset[str] = frozenset()
    """The ids of those that the test has killed."""
    stale_addresses: Sequence[StaleAddress] = ()
    """The stopped tasks of this service to which a caller kept connecting."""
    is_measured: bool = True
    is_entrance: bool = False
    """Whether the load's requests go to this service, unless they name the port of another."""
    own_ports: frozenset[int] = frozenset()
    """The published ports at which a Locust file reaches it without the entrance."""
    is_proxy: bool = False
    """Whether it is a known proxy in front of other services."""
    caller: str = ""
    is_reached_by_caller: bool = False
    """Whether that has connected to the address of every task that runs at the end."""
    is_lost_to_caller: bool = False
    """Whether all of that caller's connections to it led to tasks that have stopped."""
    callees: frozenset[str] = frozenset()
    """The services to which its tasks were seen to connect."""
    upstream_errors: Sequence[UpstreamError] = dataclasses.field(default=(), repr=False)
    """What its caller logged about this service or an unnamed one, in the order of time."""
    log: Sequence[tuple[float, str]] = dataclasses.field(default=(), repr=False)
    exceptions: Mapping[str, RequestException] = dataclasses.field(default_factory=dict, repr=False)
    """What the measured service logged for its error responses, by request id."""
    redact: Callable[[str], str] = str
    """Masks the secrets in a log line or a command."""
    container_labels: Mapping[str, str] = dataclasses.field(default_factory=dict, repr=False)
    rollback_order: str = ""
    """Empty unless the service was rolled back."""
    was_replaced: bool = False
    """Whether it had no task in service for a while, although none had failed."""
    is_removed: bool = False
    runs_without_shell: bool = False
    """Whether the tasks at the end were seen to have a main process that is no shell."""
    has_shell: bool = False
    was_tried_in_old_version: bool = False
    served_path: str = "/"
    """A path that succeeded under the load."""

    @property
    def newest(self) -> TaskFacts:
        return newest_of(self.stops)

    @property
    def has_one_version(self) -> bool:
        return len({task.version for task in self.stops.values()}) == 1

    def logging_tasks(self, record: ClientRecord) -> frozenset[str]:
        """Return the ids of the tasks that may have logged the request's exception; none without one."""
        exception = self.exceptions.get(record.request_id)
        return exception.tasks if exception else frozenset()

    def can_print(self, words: Sequence[str]) -> bool:
        """A masked command would not work when it is pasted."""
        return all(self.redact(word) == word for word in words)

    def may_lack_route(self, record: ClientRecord) -> bool:
        """Traefik returns this while a service has no task. So does any Go server for an unknown path."""
        return self.proxy is TRAEFIK and record.shape is not None and record.shape.first_words == "404 page not found"

    def is_from_proxy(self, record: ClientRecord) -> bool:
        """Whether the proxy itself returned this error, for lack of a response."""
        shape = record.shape
        if self.proxy and shape and record.status == HTTPStatus.SERVICE_UNAVAILABLE:
            return re.search(self.proxy.own_503, f"{shape.media_type} {shape.first_words}") is not None
        return self.is_proxied and record.status in GATEWAY_STATUSES

    def is_own_server_error(self, record: ClientRecord) -> bool:
        return (record.status or 0) >= HTTPStatus.INTERNAL_SERVER_ERROR and not self.is_from_proxy(record)

    def may_log_exception(self, record: ClientRecord) -> bool:
        """A handler that fails after it has sent its status, as that of a stream does, still responds with 200."""
        is_bad_success = record.request_class == HTTP_ERROR and record.status == HTTPStatus.OK
        return is_bad_success or self.is_own_server_error(record)

    @property
    def is_replaced_at_once(self) -> bool:
        """Whether an update replaces all tasks together. A global service has 0 `replicas`."""
        return not self.parallelism or 0 < self.replicas <= self.parallelism
