"""`swarm-rollout check` and `advise`: what an update of one's own application loses."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING

from pytest_swarm.analysis.budget import Budget, parse_seconds
from pytest_swarm.cli.arguments import argument, count
from pytest_swarm.cli.request_options import add_request_arguments, request_keywords
from pytest_swarm.host.engine_client import meant_swarm
from pytest_swarm.host.entry_point import UsageError, with_engine
from pytest_swarm.options import ENGINES, KEEP_CHOICES, Options, default_managers, plain_name
from pytest_swarm.runtime.progress import Progress

if TYPE_CHECKING:
    import docker

    from pytest_swarm.cli.check import Place, Wanted

_name, _budget = argument(plain_name), argument(Budget.parse, quotes=False)
_USAGE = "%(prog)s [options] FILE... --update SERVICE=IMAGE"


def add_stack_commands(areas: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Declare both."""
    check = areas.add_parser(
        "check",
        help="say what an update of your stack loses",
        usage=_USAGE,
        description="Deploy a compose file on a cluster of its own, update a service under load, say what was lost. "
        "The exit status is 0 if the update kept to its budget, 1 if not, and 6 if the run does not show it.",
    )
    _add_stack_arguments(check)
    add = check.add_argument
    add("--hold", type=_time, default=0.0, metavar="TIME", help="let both versions serve side by side for so long")
    add("--rollback", action="store_true", help="then go back to the old image, under the same load")
    check.set_defaults(run=_run, runs=0, allow_downtime=False)
    advise = areas.add_parser(
        "advise",
        help="find the fastest update of your stack that loses nothing",
        usage=_USAGE,
        description="Try update policies, and print the fastest that loses nothing. A service of a swarm that runs "
        "gets its old policy and image back.",
    )
    _add_stack_arguments(advise)
    advise.add_argument("--runs", type=count, default=3, metavar="N", help="how often the best has to do it again")
    advise.add_argument(
        "--allow-downtime",
        action="store_true",
        help="on a swarm that runs already, also try stop-first with all tasks at once, which takes the service down",
    )
    # What it leaves behind would be the policy that it tried last.
    advise.set_defaults(run=_run, restore=True, hold=0.0, rollback=False)


def _add_stack_arguments(command: argparse.ArgumentParser) -> None:
    """Declare what both take."""
    add = command.add_argument
    add("files", nargs="*", metavar="FILE", type=Path, help="the compose file, or several to merge")
    # As `docker stack deploy` names them.
    add("-c", "--compose-file", action="append", default=[], metavar="FILE", type=Path, help="the same")
    for kind in ("secret", "config"):
        add(
            f"--{kind}",
            action="append",
            default=[],
            type=_file_for,
            metavar="NAME=FILE",
            help=f"what the external {kind} NAME has in it",
        )
    add("--update", required=True, type=_change, metavar="SERVICE=IMAGE", help="what to update, and to which image")
    add(
        "--through", metavar="SERVICE[:PORT]", default="", help="where the requests go (default: what publishes a port)"
    )
    add("--port", type=count, metavar="N", help="the published port that gets them (default: the one that speaks HTTP)")
    add_request_arguments(command)
    add("--rate", type=float, default=20.0, metavar="N", help="requests a second (default: %(default)g)")
    add("--locustfile", type=Path, metavar="FILE", help="a Locust file of your own instead")
    add("--users", type=count, default=10, metavar="N", help="of the locustfile (default: 10)")
    add("--loss-budget", type=_budget, default="lost=0", metavar="KEY=LIMIT,...", help="(default: lost=0)")
    add("--report-dir", type=Path, default=Path("swarm-report"), metavar="DIR", help="(default: swarm-report)")
    add("--nodes", type=count, default=4, metavar="N", help="of the cluster (default: %(default)s)")
    add("--engine", choices=ENGINES, default=ENGINES[0], help="what runs it (default: %(default)s)")
    add("--keep", choices=KEEP_CHOICES, help="the cluster (default: never)")
    add("--reuse", type=_name, metavar="NAME", help="the cluster of this name: booted by the first that asks, and kept")
    add("--context", default="", metavar="NAME", help="a swarm that runs, by its context of docker's")
    add("--swarm-host", default="", metavar="URL", help="the same by its address: unix, tcp or ssh")
    add("--target", default="", metavar="HOST", help="where that swarm answers (default: at its nodes)")
    add("--with-registry-auth", action="store_true", help="give its nodes this machine's login for the image")
    add("--restore", action="store_true", help="restore the service's image on that swarm afterwards")
    add("--durations", action="store_true", help="say in the end how long each step took")


def _run(options: argparse.Namespace, progress: Progress) -> int:
    """Judge an update where it was asked for. A swarm that runs needs no engine here."""
    options.files = [*options.files, *options.compose_file]
    names_a_swarm = options.context or options.swarm_host
    if options.files and names_a_swarm:
        raise UsageError(f"{options.files[0]} is for a cluster of its own, and you name a swarm too: leave one out")
    if not options.files and not names_a_swarm:
        raise UsageError("name a compose file, or a swarm that runs: --context NAME or --swarm-host URL")
    if options.reuse and names_a_swarm:
        raise UsageError("--reuse is for a cluster of its own, and you name a swarm too: leave one out")
    if options.reuse and options.keep not in (None, "always"):
        raise UsageError(f"--keep is {options.keep}, and --reuse keeps the cluster: leave one out")
    run = _on_existing if names_a_swarm else _on_new_cluster
    try:
        return run(options, progress)
    finally:
        if options.durations:
            progress.clear()
            sys.stdout.writelines(f"{step}\n" for step in progress.durations.steps)


def _on_existing(options: argparse.Namespace, progress: Progress) -> int:
    # Its libraries take a moment to load.
    from pytest_swarm.cli.existing_service import existing
    from pytest_swarm.providers.existing import connect

    wanted, load, session = _wanted(options)
    auth = options.with_registry_auth
    with connect(options.context, options.swarm_host, options.target, progress, with_registry_auth=auth) as swarm:
        return _judge(existing(swarm, wanted, load, session, restore=options.restore), wanted, options, progress)


@with_engine
def _on_new_cluster(host: docker.DockerClient, options: argparse.Namespace, progress: Progress) -> int:
    from pytest_swarm.cli.check import deployed

    if note := meant_swarm(host):
        progress.clear()
        sys.stderr.write(f"note: {note}\n")
    wanted, load, session = _wanted(options)
    return _judge(deployed(host, wanted, load, session, progress), wanted, options, progress)


def _judge(place: Place, wanted: Wanted, options: argparse.Namespace, progress: Progress) -> int:
    from pytest_swarm.cli.advise import advise
    from pytest_swarm.cli.check import check

    return advise(place, wanted, progress, options.runs) if options.runs else check(place, wanted)


def _wanted(options: argparse.Namespace) -> tuple[Wanted, dict[str, object], Options]:
    """What is checked, the keywords of the load, and the options of the session."""
    from pytest_swarm.cli.check import Wanted

    nodes = options.nodes
    session = Options(
        nodes=nodes,
        managers=default_managers(nodes),
        engines=(options.engine,),
        keep=options.keep or "never",
        repeat=1,
        report_dir=options.report_dir,
        reuse=options.reuse,
    )
    service, image = options.update
    wanted = Wanted(
        tuple(options.files),
        service,
        image,
        _through(options),
        options.loss_budget,
        dict(options.secret + options.config),
        hold=options.hold,
        goes_back=options.rollback,
        tries_policies=bool(options.runs),
        allows_downtime=options.allow_downtime or bool(options.files),
    )
    request = request_keywords(options)
    load: dict[str, object] = {"rate": options.rate, "targets": "all-nodes", **request}
    if options.locustfile is not None:
        # The file says itself what it asks for and what is good.
        request = {name: value for name, value in request.items() if name not in ("path", "expect")}
        load = {"locustfile": options.locustfile, "users": options.users, **request}
    _require_load(load)
    return wanted, load, session


def _require_load(load: Mapping[str, object]) -> None:
    """Refuse what makes no load before anything is booted for it."""
    from pytest_swarm.cli.check_verdict import as_options
    from pytest_swarm.load.settings import BadLoad, parse_settings

    try:
        file = parse_settings(load).locustfile
    except BadLoad as error:
        raise UsageError(as_options(str(error))) from None
    if file is not None and not file.is_file():
        raise UsageError(f"there is no locustfile {file.absolute()}")


def _through(options: argparse.Namespace) -> str:
    """Whose port gets the requests, and which: `--port` is a shorter word for a part of `--through`."""
    service, _, port = options.through.partition(":")
    if options.port is None:
        return str(options.through)
    if port and port != str(options.port):
        raise UsageError(f"--through is {options.through} and --port {options.port}: leave one out")
    return f"{service}:{options.port}"


def _change(text: str) -> tuple[str, str]:
    service, _, image = text.partition("=")
    if not (service and image):
        raise argparse.ArgumentTypeError(f"{text!r} is not SERVICE=IMAGE, such as web=shop:2")
    return service, image


def _file_for(text: str) -> tuple[str, Path]:
    name, _, file = text.partition("=")
    if not (name and file):
        raise argparse.ArgumentTypeError(f"{text!r} is not NAME=FILE, such as db_password=./test-password")
    return name, Path(file).expanduser()


def _time(text: str) -> float:
    try:
        return parse_seconds(text)
    except ValueError:
        raise argparse.ArgumentTypeError(f"expected a time such as 30s, not {text!r}") from None
