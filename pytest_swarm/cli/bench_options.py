"""The options of `swarm-rollout bench`."""

from __future__ import annotations

import argparse

from pytest_swarm.bench.scenarios import DEFAULT, SCENARIOS
from pytest_swarm.cli.arguments import Commands, add_examples, add_option, add_options, argument, options_from
from pytest_swarm.cli.dialects import FlagDialect
from pytest_swarm.options import ENGINE_NAMES
from pytest_swarm.runtime.progress import Progress

_DESCRIPTION = (
    "Run rolling updates, scaling, DNS and a leader failover under load on swarmd and on Docker's swarm mode, and "
    "compare them in one table. The exit status is 1 if a scenario fails to run, exceeds the budget or regresses; "
    "without a budget, lost requests are only reported."
)


def add_bench_command(commands: Commands) -> None:
    command = commands.add_parser(
        "bench", help="compare swarmd and Docker's swarm mode in the built-in scenarios", description=_DESCRIPTION
    )
    group = command.add_argument_group("scenarios")
    group.add_argument(
        "--scenario",
        dest="scenarios",
        action="extend",
        type=argument(_scenario_names),
        metavar="NAME,...",
        help=f"scenarios to run (default: {','.join(DEFAULT)})",
    )
    group.add_argument("--list", action="store_true", help="describe all scenarios, and run none")
    add_option(group, "repeat", text="number of runs of each scenario")
    group.add_argument("--no-drain", action="store_true", help="turn off swarmd's draining, to see what it prevents")
    group = command.add_argument_group("cluster")
    add_option(group, "engines", ",".join(ENGINE_NAMES.values()))
    for field in ("nodes", "managers", "docker_version"):
        add_option(group, field)
    group = command.add_argument_group("budget and reports")
    add_option(group, "report_dir", "bench-report", "folder for bench.json, report.html and Locust's reports")
    add_option(group, "loss_budget", text="limits for each run, such as lost=0,dns_wrong=0,failover=2s")
    add_options(group, "baseline")
    add_examples(
        command,
        "swarm-rollout bench",
        "swarm-rollout bench --engine swarmd --scenario article,dns --repeat 5 --loss-budget lost=0",
    )
    command.set_defaults(run=_run, dialect=FlagDialect(command))


def _scenario_names(text: str) -> list[str]:
    names = [name.strip() for name in text.split(",")]
    if not SCENARIOS.keys() >= set(names):
        raise ValueError("expected names that --list shows, separated by commas")
    return names


def _run(args: argparse.Namespace, progress: Progress) -> int:
    # Imported late, to keep --help fast.
    from pytest_swarm.bench.plan import Plan
    from pytest_swarm.cli.bench import bench
    from pytest_swarm.runtime.console import Console

    console = Console(progress)
    if args.list:
        width = max(map(len, SCENARIOS))
        console.result(f"{name:{width}}  {scenario.description}" for name, scenario in SCENARIOS.items())
        return 0
    options = options_from(args)
    scenarios = {name: SCENARIOS[name] for name in args.scenarios or DEFAULT}
    return bench(Plan(scenarios, options, drains=not args.no_drain), console, args.dialect)
