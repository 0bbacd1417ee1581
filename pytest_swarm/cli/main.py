"""The entry point of `swarm-rollout` and `python -m pytest_swarm`."""

from __future__ import annotations

import argparse
import os
import sys
from pathlib import Path

import pytest_swarm
from pytest_swarm.cli.arguments import add_examples
from pytest_swarm.cli.bench_options import add_bench_command
from pytest_swarm.cli.clean import add_clean_command
from pytest_swarm.cli.cluster_commands import add_cluster_commands
from pytest_swarm.cli.diagnose import add_diagnose_command
from pytest_swarm.cli.release.stack_options import add_stack_commands
from pytest_swarm.cli.watch_options import add_watch_command
from pytest_swarm.cli.worker import add_worker_command
from pytest_swarm.runtime.host.entry_point import USAGE, run_command
from pytest_swarm.runtime.host.error_format import format_error
from pytest_swarm.runtime.messages import KEYWORDS
from pytest_swarm.runtime.progress import Progress

_NO_RESULT = "the command ended without a result: see its output"


def main(arguments: list[str] | None = None) -> int:
    """Run one command, and return its exit status."""
    parser = _parser()
    arguments = sys.argv[1:] if arguments is None else arguments
    if not arguments:
        parser.print_help(sys.stderr)
        return USAGE
    # An invalid command line or a kill must not leave the file of an earlier run.
    _write_junit_error(_junit_path(arguments), arguments[0], _NO_RESULT)
    args = parser.parse_args(arguments, argparse.Namespace(has_separator="--" in arguments, dialect=KEYWORDS))
    progress = Progress.on_standard_error()

    def run() -> int:
        try:
            if "no_settings" in args:
                from pytest_swarm.cli.release.settings import apply_settings  # imported late, to keep --help fast

                apply_settings(args, args.skew_parser, arguments)
                _write_junit_error(args.junitxml, arguments[0], _NO_RESULT)
            return int(args.run(args, progress))
        except BaseException as error:
            message = format_error(error, dialect=args.dialect)
            path = getattr(args, "junitxml", None)
            _write_junit_error(path, arguments[0], message or f"the command ended with {type(error).__name__}")
            raise

    return run_command(run, progress, dialect=args.dialect)


def _junit_path(arguments: list[str]) -> Path | None:
    """Return the file that --junitxml names, however invalid the other arguments are."""
    parser = argparse.ArgumentParser(add_help=False)
    parser.add_argument("--junitxml", type=Path, nargs="?")
    path: Path | None = parser.parse_known_args(arguments)[0].junitxml
    return path


def _write_junit_error(path: Path | None, command: str, message: str) -> None:
    # A pipe or a device would receive two documents.
    if path and (os.path.isfile(path) or not os.path.exists(path)):
        from pytest_swarm.report.junit import write_junit_error  # imported late, to keep --help fast

        write_junit_error(path, command, message)


def _parser() -> argparse.ArgumentParser:
    description = "Measure how many requests a rolling update or any other deploy loses."
    parser = argparse.ArgumentParser(prog="swarm-rollout", description=description)
    version = getattr(pytest_swarm, "__version__", "from a checkout that is not installed")
    parser.add_argument("--version", action="version", version=f"%(prog)s {version}")
    add_examples(
        parser,
        "swarm-rollout bench",
        "swarm-rollout check compose.yml --image shop:2",
        "swarm-rollout watch http://localhost:8080/ -- ./deploy.sh",
    )
    commands = parser.add_subparsers(title="commands", metavar="COMMAND", required=True)
    add_bench_command(commands)
    add_watch_command(commands)
    add_stack_commands(commands)
    for name, what in (("skew", "settings"), ("check", "accepted problems")):
        text = f"ignore the {what} in swarm-rollout.toml or pyproject.toml"
        commands.choices[name].add_argument("--no-settings", action="store_true", help=text)
        commands.choices[name].set_defaults(accept=(), skew_parser=commands.choices["skew"])
    add_diagnose_command(commands)
    add_worker_command(commands)
    add_cluster_commands(commands)
    add_clean_command(commands)
    return parser
