"""The typed configurations of `check`, `advise` and `skew`, validated before anything boots."""

from __future__ import annotations

import argparse
import dataclasses
from pathlib import Path
from typing import Any, Literal

from pytest_swarm.analysis.load_settings.settings import BadLoad, LoadSettings, parse_settings
from pytest_swarm.analysis.load_settings.workers import NOT_ON_LOCAL_CLUSTER
from pytest_swarm.checks.release.plan import Choices
from pytest_swarm.checks.release.probes.replay.recording import Sources
from pytest_swarm.checks.release.stages.compose.deployment import ComposeConfig
from pytest_swarm.cli.arguments import options_from
from pytest_swarm.cli.release.replay_options import choices_from, sources_from
from pytest_swarm.cli.request_options import request_keywords
from pytest_swarm.cluster.compose.payloads import Given
from pytest_swarm.cluster.compose.selection import Selection
from pytest_swarm.cluster.compose.translation import BadStack
from pytest_swarm.measure.series import require_locustfile
from pytest_swarm.options import Options
from pytest_swarm.runtime.host.entry_point import UsageError
from pytest_swarm.stack.release_plan import ReleaseRequest, parse_command
from pytest_swarm.stack.selected import names_in

_DEFAULT_RATE = 20.0


@dataclasses.dataclass(frozen=True)
class DeploymentConfig:
    """What to release on a swarm, and under which load. Without Compose `files`, an existing swarm is used."""

    release: ReleaseRequest
    workload: LoadSettings
    files: tuple[Path, ...]
    scheme_is_given: bool
    through: str
    """SERVICE, SERVICE:PORT or :PORT; by default, a service that publishes a port receives the requests."""
    external_files: Given
    """The contents of external secrets and configs, by name."""
    hold: float
    restore: bool
    stack: str
    """On an existing swarm, the stack that the release is limited to."""
    start_timeout: float | None
    seeds: tuple[tuple[str, ...], ...] = dataclasses.field(repr=False)
    selection: Selection
    from_ref: str | None
    """The git ref of the old version; `files` are then those of the new one."""
    sources: Sources | None
    """What to record and replay, if anything."""

    def require_replicas(self, service: str, replicas: int | None) -> None:
        """Raise BadStack if `hold` cannot work. `replicas` is None for a global service."""
        if self.hold and replicas is not None and replicas < 2:
            raise BadStack(f"--hold needs two replicas or more, and {service} has {replicas}: set deploy.replicas")


@dataclasses.dataclass(frozen=True)
class CheckConfig(DeploymentConfig):
    choices: Choices
    given_rate: float | None


@dataclasses.dataclass(frozen=True)
class AdviseConfig(DeploymentConfig):
    runs: int
    """The number of runs that the best policy must pass."""
    allow_downtime: bool


@dataclasses.dataclass(frozen=True)
class SkewConfig:
    stack: ComposeConfig
    sources: Sources
    choices: Choices
    exits_first: bool


def config_of(command: str, args: argparse.Namespace) -> tuple[CheckConfig | AdviseConfig | SkewConfig, Options]:
    """Return the configuration and the session options. Raises UsageError."""
    try:
        if command == "skew":
            return skew_config(args)
        return advise_config(args) if command == "advise" else check_config(args)
    except (BadLoad, BadStack) as error:
        raise UsageError(*error.args) from None


def check_config(args: argparse.Namespace) -> tuple[CheckConfig, Options]:
    deployment, options = _deployment(args)
    workload = deployment.workload
    sources = sources_from(args, workload, is_disposable=bool(deployment.files))
    choices = choices_from(args, is_disposable=bool(deployment.files))
    longest_request = parse_settings({"longest_request": args.longest_request}).longest_request
    on_overload: Literal["lower", "stop"] = "lower" if args.rate is None else "stop"
    workload = dataclasses.replace(workload, on_overload=on_overload, longest_request=longest_request)
    shared: dict[str, Any] = vars(deployment) | {"workload": workload, "sources": sources}
    config = CheckConfig(**shared, choices=choices, given_rate=args.rate)
    return config, options


def advise_config(args: argparse.Namespace) -> tuple[AdviseConfig, Options]:
    """The runs are compared, so an overload does not change their load."""
    deployment, options = _deployment(args)
    if len(deployment.release.updates) > 1:
        raise UsageError("advise finds the update policy of one service: give --update once")
    allow_downtime = args.allow_downtime or bool(deployment.files)
    return AdviseConfig(**vars(deployment), runs=args.runs, allow_downtime=allow_downtime), options


def skew_config(args: argparse.Namespace) -> tuple[SkewConfig, Options]:
    """`skew` sends no load of its own choosing."""
    release = _release(args)
    workload = parse_settings({"rate": _DEFAULT_RATE, **request_keywords(args)})
    if (sources := sources_from(args, workload, is_disposable=True)) is None:
        raise UsageError("name what to test with: --run 'pytest tests/e2e', --explore or --visit PATH")
    if args.run_in and not sources.command:
        raise UsageError("--run-in needs the test command: add --run COMMAND")
    stack = ComposeConfig(
        tuple(args.files),
        release,
        workload,
        args.through,
        args.start_timeout,
        run_in=args.run_in,
        needs_entrance=not sources.command or bool(args.through),
        seeds=tuple(map(_seed, args.seed)),
        selection=Selection(names_in(args.profile), names_in(args.services), names_in(args.without)),
        from_ref=args.from_ref or "",
    )
    config = SkewConfig(stack, sources, choices_from(args, is_disposable=True), args.exitfirst)
    return config, options_from(args, engines=())


def _deployment(args: argparse.Namespace) -> tuple[DeploymentConfig, Options]:
    files = (*args.files, *args.compose_file)
    options = options_from(args, engines=args.engine and (args.engine,), host=args.swarm_host)
    flags = {"--reuse": options.reuse, "--docker-version": args.docker_version, "--start-timeout": args.start_timeout}
    flags |= {"--seed": args.seed, "--profile": args.profile, "--without": args.without}
    flags |= {"--docker-from": options.docker_from, "--allow-host-port": options.allow_host_port}
    if options.is_existing and (given := next(iter([*files, *filter(flags.get, flags)]), None)):
        raise UsageError(f"{given} applies to a new cluster, but an existing swarm is named, too: remove one of them")
    if not files and not options.is_existing:
        raise UsageError("name a Compose file, or an existing swarm with --context NAME or --swarm-host URL")
    if options.is_existing and (args.to or args.from_ref):
        name = "--to" if args.to else "--from"
        raise UsageError(f"{name} applies to a new cluster: on an existing swarm, use --image or --update")
    if args.stack and not options.is_existing:
        raise UsageError("--stack applies to an existing swarm: remove it, or name one with --context NAME")
    release = _release(args)
    workload = _workload(args)
    if workload.remote_workers and not options.is_existing:
        raise UsageError(NOT_ON_LOCAL_CLUSTER)
    return DeploymentConfig(
        release=release,
        workload=workload,
        files=files,
        scheme_is_given=args.scheme is not None,
        through=_through(args),
        external_files={"secrets": dict(args.config + args.secret), "configs": dict(args.secret + args.config)},
        hold=args.hold,
        restore=args.restore,
        stack=args.stack,
        start_timeout=args.start_timeout,
        seeds=tuple(map(_seed, args.seed)),
        selection=Selection(profiles=names_in(args.profile), without=names_in(args.without)),
        from_ref=args.from_ref,
        sources=None,
    ), options


def _seed(command: str) -> tuple[str, ...]:
    if not (words := parse_command(command, "seed")):
        raise UsageError("--seed is empty: give a command, such as 'python manage.py loaddata demo'")
    return words


def _release(args: argparse.Namespace) -> ReleaseRequest:
    updates: dict[str, str] = {}
    for service, image in args.update:
        if (other := updates.setdefault(service, image)) != image:
            raise UsageError(f"--update gives {service} both {other} and {image}: remove one of them")
    if not (updates or args.image or args.to or args.from_ref):
        raise UsageError(
            "name the new version with --image IMAGE, --update SERVICE=IMAGE or --to FILE, or use --from REF"
        )
    if args.to and args.from_ref:
        raise UsageError("with --from, the new version is the working tree: remove --to or --from")
    command = parse_command(args.migrate or ())
    if args.migrate is not None and not command:
        raise UsageError("--migrate is empty: give the command that migrates, such as 'python manage.py migrate'")
    return ReleaseRequest(tuple(args.image), updates, tuple(args.to), command, args.service)


def _workload(args: argparse.Namespace) -> LoadSettings:
    request = {**request_keywords(args), "read_timeout": args.read_timeout, "before": args.before}
    keywords = {"rate": _DEFAULT_RATE if args.rate is None else args.rate, "targets": "all-nodes", **request}
    if args.locustfile is not None:
        keywords = {"locustfile": args.locustfile, "users": args.users, "sweep": args.sweep, **request}
        keywords |= {"crawl": args.crawl, "exclude_paths": args.exclude_paths}
    require_locustfile(workload := parse_settings(keywords))
    return workload


def _through(args: argparse.Namespace) -> str:
    """Merge `--port` into `--through`: `--port N` is short for `--through :N`."""
    service, _, port = args.through.partition(":")
    if args.port is None:
        return str(args.through)
    if port and port != str(args.port):
        raise UsageError(f"--through is {args.through}, but --port is {args.port}: remove one of them")
    return f"{service}:{args.port}"
