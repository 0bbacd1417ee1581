"""The entry point of `swarm-rollout` and `python -m pytest_swarm`."""

from __future__ import annotations

import argparse
import importlib.metadata
import sys

from pytest_swarm.cli.clean import add_clean_command
from pytest_swarm.cli.cluster_commands import add_cluster_commands
from pytest_swarm.cli.stack_options import add_stack_commands
from pytest_swarm.cli.watch_options import add_watch_command
from pytest_swarm.host.entry_point import USAGE, run_command
from pytest_swarm.runtime.messages import KEYWORDS
from pytest_swarm.runtime.progress import Progress


def main(arguments: list[str] | None = None) -> int:
    """Run one command, and return its exit status."""
    parser = _parser()
    arguments = sys.argv[1:] if arguments is None else arguments
    if not arguments:
        parser.print_help(sys.stderr)
        return USAGE
    args = parser.parse_args(arguments, argparse.Namespace(has_separator="--" in arguments, dialect=KEYWORDS))
    progress = Progress.on_standard_error()
    return run_command(lambda: args.run(args, progress), progress, dialect=args.dialect)


def _version() -> str:
    try:
        return importlib.metadata.version("pytest-swarm-rollout")
    except importlib.metadata.PackageNotFoundError:
        return "from a checkout that is not installed"


def _parser() -> argparse.ArgumentParser:
    description = "Measure how many requests a rolling update or any other deploy loses."
    parser = argparse.ArgumentParser(prog="swarm-rollout", description=description)
    parser.add_argument("--version", action="version", version=f"%(prog)s {_version()}")
    commands = parser.add_subparsers(title="commands", metavar="COMMAND", required=True)
    add_watch_command(commands)
    add_stack_commands(commands)
    add_cluster_commands(commands)
    add_clean_command(commands)
    return parser
