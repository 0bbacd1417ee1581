"""The options of a session. Each field declares its option once, for pytest and for the commands. Pure."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal, TypeVar, cast

from pytest_swarm.analysis.budget import ANY, Budget
from pytest_swarm.analysis.metrics import HIDDEN_KEY
from pytest_swarm.runtime.values import BadArgument, read_seconds

if TYPE_CHECKING:
    from pytest_swarm.analysis.baseline import Tolerance

Keep = Literal["never", "on-failure", "always"]
ENGINES = ("orchestrator", "docker")
"""The orchestrators, as JSON, baselines, labels and test IDs store them."""
ENGINE_NAMES = {"orchestrator": "swarmd", "docker": "docker"}
"""Their names in options and in the terminal."""
ENGINE_TITLES = {"orchestrator": "swarmd", "docker": "Docker"}
"""Their names in sentences and tables."""
DOCKER_VERSIONS = ("26", "28")
"""The major versions of Docker that the nodes can run."""
DEFAULT_DOCKER = DOCKER_VERSIONS[0]
KEEP_CHOICES = ("never", "on-failure", "always")
MAX_HISTORIES = 10_000
_ON = ("true", "1", "yes", "on")
_OFF = ("false", "0", "no", "off")
T = TypeVar("T")


def positive(text: str) -> int:
    """Parse an integer of at least 1. Like the other parsers, it raises ValueError with what it expects."""
    try:
        number = int(text)
    except ValueError:
        number = 0
    if number < 1:
        raise ValueError("expected a whole number of at least 1")
    return number


def _seed(text: str) -> int:
    if not (text.isascii() and text.isdecimal()):
        raise ValueError("expected a whole number of at least 0")
    return int(text)


def _histories(text: str) -> int:
    if positive(text) > MAX_HISTORIES:
        raise ValueError(f"expected at most {MAX_HISTORIES}")
    return int(text)


def _seconds(text: str) -> float:
    try:
        return read_seconds("", text)
    except BadArgument:
        raise ValueError("expected a duration such as 90s or 10m") from None


def plain_name(text: str) -> str:
    """Parse a name that can be part of file and container names."""
    if not re.fullmatch(r"\w[\w.-]*", text):
        raise ValueError("expected a name of letters, digits, '_', '-' and '.'")
    return text


def boolean(text: str) -> bool:
    if text.lower() not in (*_ON, *_OFF):
        raise ValueError(f"expected one of {', '.join((*_ON, *_OFF))}")
    return text.lower() in _ON


def _keep(text: str) -> Keep:
    if text not in KEEP_CHOICES:
        raise ValueError(f"expected one of {', '.join(KEEP_CHOICES)}")
    return cast(Keep, text)


def _fail_on(text: str) -> str:
    if text not in ("any", "harm"):
        raise ValueError("expected one of any, harm")
    return text


def docker_major(text: str) -> str:
    """Parse the major version of Docker in the nodes."""
    if text not in DOCKER_VERSIONS:
        raise ValueError(f"expected one of {', '.join(DOCKER_VERSIONS)}")
    return text


def stored_engine(name: str) -> str:
    """Return the stored value for an orchestrator's name. Options accept both."""
    return "orchestrator" if name == "swarmd" else name


def _ports(text: str) -> tuple[int, ...]:
    parts = [part.strip() for part in text.split(",")]
    if not all(part.isdecimal() and 0 < int(part) < 2**16 for part in parts):
        raise ValueError("expected ports from 1 to 65535, separated by commas")
    return tuple(sorted(set(map(int, parts))))


def _engines(text: str) -> tuple[str, ...]:
    names = tuple(stored_engine(name.strip()) for name in text.split(","))
    if not set(names) <= set(ENGINES) or len(set(names)) < len(names):
        raise ValueError(f"expected one of {', '.join(ENGINE_NAMES.values())}, or several separated by commas")
    return names


def _tolerances(text: str) -> Mapping[str, Tolerance]:
    from pytest_swarm.analysis.baseline import parse_tolerances

    return parse_tolerances(text)


@dataclasses.dataclass(frozen=True)
class Declaration:
    """The option for a field of Options. Without a `metavar`, it is a switch."""

    field: str
    parse: Callable[[str], Any]
    metavar: str
    help: str
    default_text: str = ""
    name: str = ""
    """The name after `--swarm-`, or after `--` in a command."""
    group: str = ""
    """The option group, such as `cluster`. A command that calls `add_options` with it gets this option."""

    @property
    def flag(self) -> str:
        return f"--swarm-{self.name}"

    @property
    def key(self) -> str:
        return f"swarm_{self.name.replace('-', '_')}"

    @property
    def variable(self) -> str:
        return self.key.upper()


def _option(default: T, parse: Callable[[str], T], metavar: str, text: str, shown: str = "", **more: str) -> T:
    declared = {"parse": parse, "metavar": metavar, "help": text, "default_text": shown, **more}
    return dataclasses.field(default_factory=lambda: default, metadata=declared)


@dataclasses.dataclass(frozen=True)
class Options:
    """The resolved options of a pytest session or a command."""

    nodes: int = _option(4, positive, "N", "number of cluster nodes", "4", group="cluster")
    managers: int = _option(3, positive, "N", "number of nodes that are managers", "3, or 1 with under 3 nodes")
    engines: tuple[str, ...] = _option(
        ENGINES[:1],
        _engines,
        "NAME,...",
        "orchestrator that you deploy with: swarmd, docker (Docker's swarm mode), or both",
        "swarmd, which also fails for losses that only Docker would have",
        name="engine",
    )
    docker_version: str = _option(
        DEFAULT_DOCKER,
        docker_major,
        "MAJOR",
        f"version of Docker in the nodes: {' or '.join(DOCKER_VERSIONS)}",
        DEFAULT_DOCKER,
        group="cluster",
    )
    docker_from: str | None = _option(
        None, str, "PATH|IMAGE", "folder, archive or local image with your own Docker for the nodes", group="cluster"
    )
    allow_host_port: tuple[int, ...] = _option(
        (), _ports, "PORT,...", "ports of the host that tasks may connect to, as for a mock server", group="cluster"
    )
    keep: Keep = _option(
        "never",
        _keep,
        "WHEN",
        "when to keep the cluster for inspection: never, on-failure or always; swarm-rollout clean removes it",
        "never",
        group="cluster",
    )
    limit_factor: int = _option(
        1, positive, "N", "factor for the limits of the sweeps, and of reading logs and databases", "1", group="cluster"
    )
    repeat: int = _option(1, positive, "N", "number of times to run each test that uses the cluster", "1")
    histories: int = _option(3, _histories, "N", "number of histories that each search runs", "3")
    first_seed: int = _option(0, _seed, "N", "seed of the first history; the others follow it", "0", name="seed")
    shrink_time: float = _option(
        600.0, _seconds, "DURATION", "time limit for shrinking each cause that a search finds; 0 turns that off", "10m"
    )
    search_fail_on: str = _option(
        "harm",
        _fail_on,
        "WHAT",
        "what fails a search: harm to users, or any finding, which includes the orchestrator's harmless faults",
        "harm",
    )
    search_time: float = _option(
        0.0, _seconds, "DURATION", "time after pytest's start from which searches skip their histories", "no limit"
    )
    report_dir: Path | None = _option(None, Path, "DIR", "folder for report.html and summary.json", group="report")
    loss_budget: Budget = _option(
        Budget(),
        Budget.parse,
        "KEY=LIMIT,...",
        "further limits and accepted harm, such as p99=2s,downtime.db=10s,rows_lost.sessions=any",
        group="report",
    )
    fail_unproven: bool = _option(
        True, boolean, "", "fail a test whose load did not test the change; with the value false, it only warns", "true"
    )
    skip_without_docker: bool = _option(False, boolean, "", "skip the cluster tests if no Docker Engine is available")
    no_shutdown_check: bool = _option(
        False, boolean, "", "do not stop a task of the new version under load to test its graceful shutdown"
    )
    save: str | None = _option(None, plain_name, "NAME", "save passing results as this baseline", group="baseline")
    compare: str | None = _option(None, plain_name, "NAME", "compare the results with this baseline", group="baseline")
    compare_fail: Mapping[str, Tolerance] = _option(
        {},
        _tolerances,
        "FIGURE:RISE,...",
        "fail if a metric exceeds the baseline by more than this, such as lost:0,p99:10%",
        group="baseline",
    )
    storage: Path = _option(Path(".swarm"), Path, "DIR", "folder for baselines", ".swarm", group="baseline")
    reuse: str | None = _option(
        None, plain_name, "NAME", "use the named cluster (boot it if necessary), and keep it", group="cluster"
    )
    context: str | None = _option(None, str, "NAME", "Docker context of an existing swarm to test", group="cluster")
    host: str | None = _option(None, str, "URL", "manager of an existing swarm to test: a unix, tcp or ssh URL")
    target: str | None = _option(
        None, str, "HOST", "host that receives the requests for an existing swarm", "its nodes", group="cluster"
    )
    allow_faults: bool = _option(
        False, boolean, "", "let tests drain nodes and kill tasks of an existing swarm; nodes are restored afterwards"
    )
    with_registry_auth: bool = _option(
        False, boolean, "", "send this machine's registry credentials to an existing swarm's nodes", group="cluster"
    )
    nodes_given: bool = False
    """Whether the user chose `nodes`."""
    engine_given: bool = False
    """Whether the user chose `engines`."""
    existing_by: str = ""
    """The flag, variable or ini key that named the existing swarm."""

    @property
    def seeds(self) -> range:
        return range(self.first_seed, self.first_seed + self.histories)

    @property
    def budget(self) -> Budget:
        """`loss_budget`, in which a user who has chosen the orchestrator accepts what only another one would lose."""
        return self.loss_budget.with_defaults({HIDDEN_KEY: ANY}) if self.engine_given else self.loss_budget

    @property
    def is_existing(self) -> bool:
        """Whether the session runs on an existing swarm."""
        return bool(self.context or self.host)


DECLARATIONS = tuple(
    Declaration(field.name, **{"name": field.name.replace("_", "-"), **field.metadata})
    for field in dataclasses.fields(Options)
    if field.metadata
)


def default_managers(nodes: int) -> int:
    """Return the default number of managers. Raft with two managers tolerates no more failures than with one."""
    return 3 if nodes >= 3 else 1


def build_options(values: Mapping[str, Any], origins: Mapping[str, str], prefix: str) -> Options:
    """Return the options with these values, by field. Raises ValueError for values that contradict each other.

    `origins` says where each value came from, and `prefix` is that of the front end's flags, such as `--swarm-`.
    """
    options = Options(**values)
    managers = values.get("managers", default_managers(options.nodes))
    if managers > options.nodes:
        raise ValueError(
            f"{origins['managers']} is {managers}, but there are only {options.nodes} nodes: "
            f"raise {prefix}nodes or lower {prefix}managers"
        )
    if options.compare_fail and options.compare is None:
        raise ValueError(f"{origins['compare_fail']} needs a baseline: add {prefix}compare=NAME")
    if options.reuse is not None and values.get("keep", "always") != "always":
        raise ValueError(
            f"{origins['keep']} is {options.keep!r}, but {origins['reuse']} keeps the cluster: remove one of them"
        )
    if options.docker_from and "docker_version" in values:
        raise ValueError(f"{origins['docker_version']} and {origins['docker_from']} both select Docker: remove one")
    if options.context and options.host:
        raise ValueError(f"{origins['context']} and {origins['host']} name two swarms: remove one of them")
    existing_by = origins.get("context") or origins.get("host") or ""
    return dataclasses.replace(
        options,
        managers=managers,
        nodes_given="nodes" in values,
        engine_given="engines" in values,
        existing_by=existing_by,
    )
