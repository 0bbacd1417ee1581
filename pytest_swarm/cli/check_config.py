"""The typed configuration of `check` and `advise`, validated before anything boots."""

from __future__ import annotations

import argparse
import dataclasses
from collections.abc import Mapping
from pathlib import Path

from pytest_swarm.cli.arguments import options_from
from pytest_swarm.cli.request_options import request_keywords
from pytest_swarm.host.entry_point import UsageError
from pytest_swarm.load.settings import BadLoad, LoadSettings, parse_settings
from pytest_swarm.measure.series import require_locustfile
from pytest_swarm.options import Options
from pytest_swarm.runtime.messages import KEYWORDS, Dialect
from pytest_swarm.stack.translation import BadStack


@dataclasses.dataclass(frozen=True)
class CheckConfig:
    """Which service to update to which image. `files` are Compose files; if empty, an existing swarm is used."""

    service: str
    image: str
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
    dialect: Dialect = KEYWORDS

    def require_replicas(self, replicas: int | None) -> None:
        """Raise BadStack if `hold` cannot work. `replicas` is None for a global service."""
        if self.hold and replicas is not None and replicas < 2:
            raise BadStack(f"--hold needs two replicas or more, and {self.service} has {replicas}: set deploy.replicas")


def check_config(args: argparse.Namespace) -> tuple[CheckConfig, Options]:
    """Return the configuration and the session options. Raises UsageError."""
    files = (*args.files, *args.compose_file)
    options = options_from(args, engines=(args.engine,), host=args.swarm_host)
    if options.is_existing and (files or options.reuse):
        given = files[0] if files else "--reuse"
        raise UsageError(f"{given} applies to a new cluster, but an existing swarm is named, too: remove one of them")
    if not files and not options.is_existing:
        raise UsageError("name a Compose file, or an existing swarm with --context NAME or --swarm-host URL")
    service, image = args.update
    return CheckConfig(
        service=service,
        image=image,
        workload=_workload(args),
        files=files,
        scheme_is_given=args.scheme is not None,
        through=_through(args),
        external_files=dict(args.secret + args.config),
        hold=args.hold,
        rollback=args.rollback,
        restore=args.restore,
        runs=args.runs,
        allow_downtime=args.allow_downtime or bool(files),
        dialect=args.dialect,
    ), options


def _workload(args: argparse.Namespace) -> LoadSettings:
    request = request_keywords(args)
    keywords = {"rate": args.rate, "targets": "all-nodes", **request}
    if args.locustfile is not None:
        # The file defines its own paths and expected statuses.
        request = {name: value for name, value in request.items() if name not in ("path", "expect")}
        keywords = {"locustfile": args.locustfile, "users": args.users, **request}
    try:
        workload = parse_settings(keywords)
        require_locustfile(workload)
    except BadLoad as error:
        raise UsageError(*error.args) from None
    return workload


def _through(args: argparse.Namespace) -> str:
    """Merge `--port` into `--through`: `--port N` is short for `--through :N`."""
    service, _, port = args.through.partition(":")
    if args.port is None:
        return str(args.through)
    if port and port != str(args.port):
        raise UsageError(f"--through is {args.through}, but --port is {args.port}: remove one of them")
    return f"{service}:{args.port}"
