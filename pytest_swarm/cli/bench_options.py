"""The options of `swarm-rollout bench`."""

from __future__ import annotations

import argparse

from pytest_swarm.bench.images import OwnImages
from pytest_swarm.bench.selection import GROUPS, is_known, listing, select
from pytest_swarm.cli.arguments import (
    Commands,
    add_examples,
    add_option,
    add_options,
    argument,
    not_empty,
    options_from,
)
from pytest_swarm.cli.dialects import FlagDialect
from pytest_swarm.options import ENGINE_NAMES
from pytest_swarm.runtime.errors import message_of
from pytest_swarm.runtime.host.entry_point import UsageError
from pytest_swarm.runtime.progress import Progress

_MAX_PORT = 65535
_DESCRIPTION = (
    "Run rolling updates, scaling, DNS and a leader failover under load on swarmd and on Docker's swarm mode, and "
    "compare them in one table. The exit status is 1 if a scenario fails to run, exceeds the budget or regresses; "
    "without a budget, lost requests are only reported, but any finding of a random scenario is a failure."
)


def add_bench_command(commands: Commands) -> None:
    command = commands.add_parser(
        "bench", help="compare swarmd and Docker's swarm mode in the built-in scenarios", description=_DESCRIPTION
    )
    group = command.add_argument_group("scenarios")
    groups = ", ".join([*GROUPS, "random"])
    text = f"scenarios to run: names, patterns such as 'leader-*', or the groups {groups} (default: default)"
    group.add_argument(
        "--scenario",
        dest="scenarios",
        action="extend",
        type=argument(_scenario_names),
        metavar="NAME,...",
        help=text,
    )
    group.add_argument("--list", action="store_true", help="describe all scenarios, and run none")
    add_option(group, "repeat", text="number of runs of each scenario")
    add_option(group, "histories", text="number of scenarios in the group random")
    add_option(group, "first_seed")
    group.add_argument("--no-drain", action="store_true", help="turn off swarmd's draining, to see what it prevents")
    group = command.add_argument_group("your own images")
    text = "local image to run instead of the sample service; give it twice, the old version first"
    group.add_argument("--image", action="append", default=[], type=not_empty, metavar="IMAGE", help=text)
    text = "port on which the images serve HTTP (default: 8080, or the exposed one that speaks HTTP)"
    group.add_argument("--port", type=argument(_port), metavar="N", help=text)
    group.add_argument("--path", help="path of the requests (default: /)")
    group = command.add_argument_group("cluster")
    add_option(group, "engines", ",".join(ENGINE_NAMES.values()))
    for field in ("nodes", "managers", "docker_version", "docker_from"):
        add_option(group, field)
    group = command.add_argument_group("budget and reports")
    add_option(group, "report_dir", "bench-report", "folder for bench.json, report.html and Locust's reports")
    add_option(group, "loss_budget", text="limits for each run, such as lost=0,dns_wrong=0,failover=2s")
    add_options(group, "baseline")
    add_examples(
        command,
        "swarm-rollout bench",
        "swarm-rollout bench --engine swarmd --scenario article,dns --repeat 5 --loss-budget lost=0",
        "swarm-rollout bench --scenario random --histories 20 --seed 100",
        "swarm-rollout bench --scenario disturbed --image shop:1 --image shop:2 --port 8000 --path /orders",
    )
    command.set_defaults(run=_run, dialect=FlagDialect(command))


def _scenario_names(text: str) -> list[str]:
    names = [name.strip() for name in text.split(",")]
    if not all(map(is_known, names)):
        raise ValueError("expected names that --list shows, separated by commas")
    return names


def _port(text: str) -> int:
    if not (text.isdecimal() and 1 <= int(text) <= _MAX_PORT):
        raise ValueError(f"expected a port from 1 to {_MAX_PORT}")
    return int(text)


def _own_images(args: argparse.Namespace) -> OwnImages | None:
    """Return None for the sample service. Raises UsageError."""
    from pytest_swarm.analysis.load_settings.validation import check_path  # late, to keep --help fast

    if not args.image and args.port is None and args.path is None:
        return None
    if len(args.image) != 2:
        raise UsageError("your own service needs two images: pass --image OLD --image NEW")
    old, new = args.image
    path = "/" if args.path is None else args.path
    try:
        check_path(path)
    except ValueError as error:
        raise UsageError(message_of(error, args.dialect)) from None
    return OwnImages(old, new, args.port, path)


def _run(args: argparse.Namespace, progress: Progress) -> int:
    # Imported late, to keep --help fast.
    from pytest_swarm.bench.plan import Plan
    from pytest_swarm.cli.bench import bench
    from pytest_swarm.runtime.console import Console

    console = Console(progress)
    if args.list:
        console.result(listing())
        return 0
    words = args.scenarios or ["default"]
    options = options_from(args)
    plan = Plan(select(words, options), options, drains=not args.no_drain)
    if images := _own_images(args):
        plan = plan.on_images(images, named=words)
    return bench(plan, console, args.dialect)
