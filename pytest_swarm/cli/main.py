"""`swarm-rollout`, also as `python -m pytest_swarm`: everything that needs no test.

    swarm-rollout check compose.yml --update web=shop:2
    swarm-rollout watch https://staging.example.com/ -- kamal deploy
    swarm-rollout cluster create
    eval "$(swarm-rollout cluster env swarm)"
    docker node ls
    swarm-rollout clean

`check` says what an update of an application loses, and `watch` what any command that deploys does. The clusters of
`cluster` are those of the plugin:
`pytest --swarm-reuse=NAME` runs its tests on one of them.
"""

from __future__ import annotations

import argparse
import importlib.metadata
import sys

from pytest_swarm.cli.clean import add_clean_command
from pytest_swarm.cli.cluster_commands import DEFAULT_NAME, add_cluster_commands
from pytest_swarm.cli.stack_commands import add_stack_commands
from pytest_swarm.cli.watch import add_watch_command
from pytest_swarm.host.entry_point import INTERRUPTED, USAGE, Command, CommandError, run_command
from pytest_swarm.runtime.progress import Progress

__all__ = ["DEFAULT_NAME", "INTERRUPTED", "CommandError", "main"]


def main(arguments: list[str] | None = None) -> int:
    """Run one command; returns the exit status."""
    parser = _parser()
    words = sys.argv[1:] if arguments is None else arguments
    if not words:
        parser.print_help(sys.stderr)
        return USAGE
    options = parser.parse_args(words, argparse.Namespace(is_divided="--" in words))
    progress = Progress.on_standard_error()
    run: Command = options.run
    return run_command(lambda: run(options, progress), progress)


def _version() -> str:
    try:
        return importlib.metadata.version("pytest-swarm-rollout")
    except importlib.metadata.PackageNotFoundError:
        return "from a checkout that is not installed"


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="swarm-rollout", description="What a rolling update loses.")
    parser.add_argument("--version", action="version", version=f"%(prog)s {_version()}")
    areas = parser.add_subparsers(title="commands", metavar="COMMAND", required=True)
    add_stack_commands(areas)
    add_watch_command(areas)
    add_cluster_commands(areas)
    add_clean_command(areas)
    return parser
