"""The typed configuration of `check` and `advise`, validated before anything boots."""

from __future__ import annotations

import argparse
import dataclasses
from collections.abc import Mapping
from pathlib import Path

from pytest_swarm.analysis.load_settings.settings import BadLoad, LoadSettings, parse_settings
from pytest_swarm.analysis.load_settings.workers import NOT_ON_LOCAL_CLUSTER
from pytest_swarm.cli.arguments import options_from
from pytest_swarm.cli.release.replay_options import choices_from, sources_from
from pytest_swarm.cli.request_options import request_keywords
from pytest_swarm.cluster.compose.selection import Selection
from pytest_swarm.cluster.compose.translation import BadStack
from pytest_swarm.measure.series import require_locustfile
from pytest_swarm.options import Options
from pytest_swarm.release.skew.core.plan import Choices
from pytest_swarm.release.skew.replay.recording import Sources
from pytest_swarm.release.stack.release_plan import ReleaseRequest, parse_command
from pytest_swarm.runtime.host.entry_point import UsageError
from pytest_swarm.runtime.messages import KEYWORDS, Dialect

_DEFAULT_RATE = 20.0


@dataclasses.dataclass(frozen=True)
class CheckConfig:
    """What to release, and under which load. `files` are Compose files; if empty, an existing swarm is used."""

    release: ReleaseRequest
    workload: LoadSettings
    files: tuple[Path, ...] = ()
    scheme_is_given: bool = False
    through: str = ""
    """SERVICE, SERVICE:PORT or :PORT; by default, a service that publishes a port receives the requests."""
    external_files: Mapping[str, Path] = dataclasses.field(default_factory=dict)
    """The contents of external secrets and configs, by name."""
    hold: float = 0.0
    rollback: bool = False
    restore: bool = False
    runs: int = 0
    """The number of runs that the best policy must pass in `advise`; 0 in `check`."""
    allow_downtime: bool = True
    stack: str = ""
    """On an existing swarm, the stack that the release is limited to."""
    dialect: Dialect = KEYWORDS
    sources: Sources | None = None
    """What to record and replay, if anything."""
    choices: Choices = dataclasses.field(default_factory=Choices)
    from_ref: str = ""
    """The git ref of the old version; `files` are then those of the new one."""
    selection: Selection = dataclasses.field(default_factory=Selection)
    seeds: tuple[tuple[str, ...], ...] = dataclasses.field(default=(), repr=False)
    given_rate: float | None = None
    start_timeout: float | None = None
    run_in: str = ""
    exits_first: bool = False

    def require_replicas(self, service: str, replicas: int | None) -> None:
        """Raise BadStack if `hold` cannot work. `replicas` is None for a global service."""
        if self.hold and replicas is not None and replicas < 2:
            raise BadStack(f"--hold needs two replicas or more, and {service} has {replicas}: set deploy.replicas")


def check_config(args: argparse.Namespace) -> tuple[CheckConfig, Options]:
    """Return the configuration and the session options. Raises UsageError."""
    files = (*args.files, *args.compose_file)
    options = options_from(args, engines=(args.engine,), host=args.swarm_host)
    flags = {"--reuse": options.reuse, "--docker-version": args.docker_version, "--start-timeout": args.start_timeout}
    if options.is_existing and (given := next(iter([*files, *filter(flags.get, flags)]), None)):
        raise UsageError(f"{given} applies to a new cluster, but an existing swarm is named, too: remove one of them")
    if not files and not options.is_existing:
        raise UsageError("name a Compose file, or an existing swarm with --context NAME or --swarm-host URL")
    if options.is_existing and (args.to or args.from_ref):
        name = "--to" if args.to else "--from"
        raise UsageError(f"{name} applies to a new cluster: on an existing swarm, use --image or --update")
    if args.stack and not options.is_existing:
        raise UsageError("--stack applies to an existing swarm: remove it, or name one with --context NAME")
    release, workload = _release(args), _workload(args)
    if workload.remote_workers and not options.is_existing:
        raise UsageError(NOT_ON_LOCAL_CLUSTER)
    return CheckConfig(
        release=release,
        workload=workload,
        files=files,
        scheme_is_given=args.scheme is not None,
        through=_through(args),
        external_files=dict(args.secret + args.config),
        hold=args.hold,
        rollback=args.rollback,
        restore=args.restore,
        runs=args.runs,
        allow_downtime=args.allow_downtime or bool(files),
        stack=args.stack,
        dialect=args.dialect,
        sources=None if args.runs else sources_from(args, workload, is_disposable=bool(files)),
        choices=Choices() if args.runs else choices_from(args, is_disposable=bool(files)),
        from_ref=args.from_ref or "",
        given_rate=args.rate,
        start_timeout=args.start_timeout,
    ), options


def skew_config(args: argparse.Namespace) -> tuple[CheckConfig, Options]:
    """Return the configuration of `skew`, which sends no load of its own choosing. Raises UsageError."""
    release = _release(args)
    try:
        workload = parse_settings({"rate": _DEFAULT_RATE, **request_keywords(args)})
    except BadLoad as error:
        raise UsageError(*error.args) from None
    if (sources := sources_from(args, workload, is_disposable=True)) is None:
        raise UsageError("name what to test with: --run 'pytest tests/e2e', --explore or --visit PATH")
    if args.run_in and not sources.command:
        raise UsageError("--run-in needs the test command: add --run COMMAND")
    config = CheckConfig(
        run_in=args.run_in,
        release=release,
        workload=workload,
        files=tuple(args.files),
        selection=Selection(_names(args.profile), _names(args.services), _names(args.without)),
        seeds=tuple(map(_seed, args.seed)),
        through=args.through,
        exits_first=args.exitfirst,
        dialect=args.dialect,
        sources=sources,
        choices=choices_from(args, is_disposable=True),
        from_ref=args.from_ref or "",
        start_timeout=args.start_timeout,
    )
    return config, options_from(args, engines=())


def _names(values: list[str]) -> tuple[str, ...]:
    return tuple(name for each in values for name in each.replace(",", " ").split())


def _seed(command: str) -> tuple[str, ...]:
    try:
        words = parse_command(command, "seed")
    except BadStack as error:
        raise UsageError(*error.args) from None
    if not words:
        raise UsageError("--seed is empty: give a command, such as 'python manage.py loaddata demo'")
    return words


def _release(args: argparse.Namespace) -> ReleaseRequest:
    updates: dict[str, str] = {}
    for service, image in args.update:
        if (other := updates.setdefault(service, image)) != image:
            raise UsageError(f"--update gives {service} both {other} and {image}: remove one of them")
    if args.runs and len(updates) > 1:
        raise UsageError("advise finds the update policy of one service: give --update once")
    if not (updates or args.image or args.to or args.from_ref):
        raise UsageError(
            "name the new version with --image IMAGE, --update SERVICE=IMAGE or --to FILE, or use --from REF"
        )
    if args.to and args.from_ref:
        raise UsageError("with --from, the new version is the working tree: remove --to or --from")
    try:
        command = parse_command(args.migrate or ())
    except BadStack as error:
        raise UsageError(*error.args) from None
    if args.migrate is not None and not command:
        raise UsageError("--migrate is empty: give the command that migrates, such as 'python manage.py migrate'")
    return ReleaseRequest(tuple(args.image), updates, tuple(args.to), command, args.service)


def _workload(args: argparse.Namespace) -> LoadSettings:
    request = request_keywords(args)
    keywords = {"rate": _DEFAULT_RATE if args.rate is None else args.rate, "targets": "all-nodes", **request}
    if args.locustfile is not None:
        # The file defines its own paths and expected statuses.
        request = {name: value for name, value in request.items() if name not in ("path", "expect")}
        keywords = {"locustfile": args.locustfile, "users": args.users, **request}
    try:
        workload = parse_settings(keywords)
        require_locustfile(workload)
    except BadLoad as error:
        raise UsageError(*error.args) from None
    if args.runs:  # `advise` compares its runs, so they need the same load
        return workload
    return dataclasses.replace(workload, on_overload="lower" if args.rate is None else "stop")


def _through(args: argparse.Namespace) -> str:
    """Merge `--port` into `--through`: `--port N` is short for `--through :N`."""
    service, _, port = args.through.partition(":")
    if args.port is None:
        return str(args.through)
    if port and port != str(args.port):
        raise UsageError(f"--through is {args.through}, but --port is {args.port}: remove one of them")
    return f"{service}:{args.port}"
