"""The keywords that `deploy` and `update` share, and how they change a specification. Pure."""

from __future__ import annotations

import copy
import dataclasses
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Annotated, Any, Literal, TypeAlias, TypedDict

from pytest_swarm.runtime.arguments import Command, annotations_of, read, read_keywords
from pytest_swarm.runtime.nested import lookup
from pytest_swarm.runtime.values import Duration, Port, invalid, read_number, read_text, unexpected

Order = Literal["stop-first", "start-first"]
Spec = dict[str, Any]

NANOSECONDS = 1_000_000_000
_CONTAINER = "TaskTemplate.ContainerSpec"
_FIELDS = {
    "command": f"{_CONTAINER}.Command",
    "args": f"{_CONTAINER}.Args",
    "env": f"{_CONTAINER}.Env",
    "healthcheck": f"{_CONTAINER}.Healthcheck",
    "stop_signal": f"{_CONTAINER}.StopSignal",
    "stop_grace_period": f"{_CONTAINER}.StopGracePeriod",
    "init": f"{_CONTAINER}.Init",
    "user": f"{_CONTAINER}.User",
    "labels": "Labels",
    "networks": "TaskTemplate.Networks",
    "constraints": "TaskTemplate.Placement.Constraints",
    "order": "UpdateConfig.Order",
    "parallelism": "UpdateConfig.Parallelism",
    "delay": "UpdateConfig.Delay",
    "monitor": "UpdateConfig.Monitor",
    "failure_action": "UpdateConfig.FailureAction",
    "max_failure_ratio": "UpdateConfig.MaxFailureRatio",
    "rollback_order": "RollbackConfig.Order",
    "rollback_parallelism": "RollbackConfig.Parallelism",
    "rollback_delay": "RollbackConfig.Delay",
    "rollback_monitor": "RollbackConfig.Monitor",
    "rollback_failure_action": "RollbackConfig.FailureAction",
    "rollback_max_failure_ratio": "RollbackConfig.MaxFailureRatio",
}
"""The field of the specification that each keyword sets."""
COMPOSE_FIELDS = {
    "volumes": f"{_CONTAINER}.Mounts",
    "secrets": f"{_CONTAINER}.Secrets",
    "configs": f"{_CONTAINER}.Configs",
    "cpus": "TaskTemplate.Resources.Limits.NanoCPUs",
    "mem_limit": "TaskTemplate.Resources.Limits.MemoryBytes",
    "pids_limit": "TaskTemplate.Resources.Limits.Pids",
    "mem_reservation": "TaskTemplate.Resources.Reservations.MemoryBytes",
}
"""The same for the keywords whose values are translated as those of a Compose file are."""
_DURATIONS = ("stop_grace_period", "delay", "monitor", "rollback_delay", "rollback_monitor")
_POLICIES = ("UpdateConfig", "RollbackConfig")
_HEALTHCHECK_KINDS = ("CMD", "CMD-SHELL", "NONE")
_SIGNAL = re.compile(r"(?:SIG)?([A-Z][A-Z0-9+-]{1,9})|([0-9]{1,2})")
_PORTS = re.compile(r"([0-9]{1,5})(?::([0-9]{1,5}))?(?:/tcp)?")


def _read_test(name: str, value: object) -> list[str]:
    if isinstance(value, str):
        return ["CMD-SHELL", read_text(name, value)]
    words = list(read(name, value, Sequence[str]))
    return words if not words or words[0] in _HEALTHCHECK_KINDS else ["CMD", *words]


@dataclasses.dataclass(frozen=True)
class Healthcheck:
    """A container's healthcheck. A task that has one counts as running, and gets requests, only once it is healthy.

    Args:
        test: A shell command, or a list such as `["CMD", "curl", "-f", URL]`. It must exit with 0.
        interval: The time between two checks (default: 1 s).
        timeout: How long one check may take (default: 5 s).
        retries: How many checks in a row must fail until the task is unhealthy (default: 3).
        start_period: How long after the task's start failed checks do not count.

    Examples:
        ```python
        from pytest_swarm import Healthcheck


        def test_the_service_becomes_healthy(swarm):
            listens = ["CMD", "python3", "-c", "import socket; socket.socket().connect(('127.0.0.1', 8080))"]
            web = swarm.deploy("app:1", replicas=1, healthcheck=Healthcheck(listens, start_period="30s"))
            assert len(web.nodes()) == 1
        ```
    """

    test: Annotated[str | Sequence[str], _read_test]
    interval: Duration = 1.0
    timeout: Duration = 5.0
    retries: int = 3
    start_period: Duration = 0.0

    def __post_init__(self) -> None:
        for name, value in read_keywords("Healthcheck", vars(self), annotations_of(Healthcheck)).items():
            object.__setattr__(self, name, value)


def _read_healthcheck(name: str, value: object) -> Healthcheck:
    if isinstance(value, Healthcheck):
        return value
    if not isinstance(value, Mapping):
        return Healthcheck(_read_test(name, value))
    if "test" not in value:
        raise invalid(name, "has no test: expected {{'test': 'curl -f localhost', 'interval': '5s'}}")
    return Healthcheck(**read_keywords(name, value, annotations_of(Healthcheck)))


def _read_signal(name: str, value: object) -> str:
    """Accept "SIGQUIT", "quit", 3 and `signal.SIGQUIT`."""
    found = _SIGNAL.fullmatch(read_text(name, getattr(value, "name", value)).upper())
    if found is None:
        raise unexpected(name, value, "a signal such as 'SIGQUIT'")
    return found[2] or f"SIG{found[1]}"


def _read_ratio(name: str, value: object) -> float:
    ratio = read_number(name, value)
    if not 0 <= ratio <= 1:
        raise unexpected(name, value, "a number from 0 to 1")
    return ratio


def _read_ports(name: str, value: object) -> dict[int, int]:
    if isinstance(value, Mapping):
        return dict(read(name, value, Mapping[Port, Port]))
    ports = {}
    for text in read(name, value, Sequence[str]):
        found = _PORTS.fullmatch(text)
        if found is None:
            raise unexpected(name, text, "TCP ports such as 8080, '80:8080' or {80: 8080}")
        ports[found[1]] = found[2] or found[1]
    return _read_ports(name, ports)


Ports: TypeAlias = Annotated[Mapping[int, int] | int | str | Sequence[int | str], _read_ports]
_Check: TypeAlias = Annotated[Healthcheck | str | Sequence[str] | Mapping[str, Any], _read_healthcheck]
_Names: TypeAlias = Annotated[str | Sequence[str], lambda name, value: read(name, value, Sequence[str])]
_Texts: TypeAlias = Annotated[
    Mapping[str, str | float | None] | Sequence[str], lambda name, value: read(name, value, Mapping[str, str | None])
]
_Volume: TypeAlias = str | Mapping[str, Any]
_Volumes: TypeAlias = Annotated[_Volume | Sequence[_Volume], lambda name, value: read(name, value, Sequence[_Volume])]
_Text: TypeAlias = Annotated[str | int, read_text]
_Ratio: TypeAlias = Annotated[float, _read_ratio]


class ServiceOptions(TypedDict, total=False):
    """The keywords that `Cluster.deploy` and `Service.update` share. The docstring of `deploy` explains them."""

    command: Command | None
    args: Command | None
    env: _Texts | None
    secrets: Mapping[str, str | Path | None] | None
    configs: Mapping[str, str | Path | None] | None
    volumes: _Volumes | None
    networks: _Names | None
    healthcheck: _Check | None
    stop_signal: Annotated[str | int, _read_signal] | None
    stop_grace_period: Duration | None
    init: bool | None
    user: _Text | None
    cpus: float | None
    mem_limit: _Text | None
    mem_reservation: _Text | None
    pids_limit: int | None
    labels: _Texts | None
    constraints: _Names | None
    order: Order
    parallelism: int
    delay: Duration
    monitor: Duration | None
    failure_action: Literal["pause", "continue", "rollback"]
    max_failure_ratio: _Ratio
    rollback_order: Order
    rollback_parallelism: int
    rollback_delay: Duration
    rollback_monitor: Duration | None
    rollback_failure_action: Literal["pause", "continue"]
    rollback_max_failure_ratio: _Ratio


def read_options(method: str, keywords: Mapping[str, object], own: Sequence[str]) -> dict[str, Any]:
    """Read the settings of a service. `own` are the method's other keywords, for suggestions. Raises BadArgument."""
    options = read_keywords(method, keywords, {**annotations_of(ServiceOptions), **dict.fromkeys(own, Any)})
    for name in options.get("env") or ():
        if not name or "=" in name:
            raise invalid("env", "has an empty name, or one with '=': expected {{'POOL': '5'}}")
    if (options.get("cpus") or 0) < 0:
        raise unexpected("cpus", options["cpus"], "a number above 0")
    return options


def with_options(spec: Mapping[str, Any], options: Mapping[str, Any], translated: Mapping[str, Any]) -> Spec:
    """Return the specification with these settings. It takes those of COMPOSE_FIELDS from the `translated` one."""
    changed = copy.deepcopy(dict(spec))
    for name, value in options.items():
        path = _FIELDS.get(name) or COMPOSE_FIELDS[name]
        if value is None:
            field = None
        elif name in ("secrets", "configs"):
            kept = [file for file in lookup(spec, path) or () if file["File"]["Name"] not in value]
            files = [*kept, *(lookup(translated, path) or ())]
            field = sorted(files, key=lambda file: file["File"]["Name"])
        elif name in COMPOSE_FIELDS:
            field = lookup(translated, path)
        else:
            field = _field_value(name, value, lookup(spec, path))
        _set_field(changed, path, field)
    return changed


def nanoseconds(seconds: float) -> int:
    return round(seconds * NANOSECONDS)


def _field_value(name: str, value: Any, old: Any) -> Any:
    if name in _DURATIONS:
        return nanoseconds(value)
    if name == "env":
        variables = dict(variable.partition("=")[::2] for variable in old or ())
        return [f"{key}={text}" for key, text in _merged(variables, value).items()]
    if name == "labels":
        return _merged(old or {}, value)
    if name == "networks":
        return [{"Target": network} for network in value] or None
    if name == "healthcheck":
        return {
            "Test": list(value.test),
            "Interval": nanoseconds(value.interval),
            "Timeout": nanoseconds(value.timeout),
            "Retries": value.retries,
            "StartPeriod": nanoseconds(value.start_period),
        }
    return list(value) if isinstance(value, tuple) else value


def _merged(old: Mapping[str, str], changes: Mapping[str, str | None]) -> dict[str, str]:
    return {key: value for key, value in {**old, **changes}.items() if value is not None}


def _set_field(spec: Spec, path: str, value: object) -> None:
    """Set the field at a dotted path, or remove it if the value is None."""
    *parents, last = path.split(".")
    if value is None:
        parent = lookup(spec, ".".join(parents)) if parents else spec
        (parent or {}).pop(last, None)
        return
    for key in parents:
        if spec.get(key) is None:
            # Without a policy, a swarm replaces one task at a time; with one that lacks a parallelism, all at once.
            spec[key] = {"Parallelism": 1} if key in _POLICIES else {}
        spec = spec[key]
    spec[last] = value
