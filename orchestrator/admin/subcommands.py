"""The subcommands of `swarmd`. Their implementations are imported lazily, so `--help` works without them."""

import argparse
import os
import sys
from collections.abc import Callable
from pathlib import Path

from orchestrator.admin import signals
from orchestrator.config import Config
from orchestrator.model.errors import ClusterError


def add_subcommands(parser: argparse.ArgumentParser) -> None:
    """Add the subcommands. Without one, `run` is None, and the daemon starts."""
    parser.set_defaults(run=None)
    commands = parser.add_subparsers(title="commands", metavar="COMMAND")

    def command(
        name: str, text: str, run: Callable[[Config, argparse.Namespace], int], example_arguments: str = ""
    ) -> argparse.ArgumentParser:
        subparser = commands.add_parser(
            name,
            help=text,
            description=f"{text[0].upper()}{text[1:]}.",
            epilog=f"example:\n  swarmd {name} {example_arguments}".rstrip(),
            formatter_class=argparse.RawDescriptionHelpFormatter,
        )
        subparser.set_defaults(run=run)
        return subparser

    check_parser = command("check", "check that this machine meets the requirements for a node", _check, "192.168.7.1")
    check_parser.add_argument(
        "managers", metavar="MANAGER", nargs="*", help="address of a manager to test the connection to"
    )
    command("install", "install swarmd in front of this machine's Docker Engine; containers keep running", _install)
    uninstall_parser = command(
        "uninstall", "remove swarmd and restore plain Docker; containers keep running", _uninstall
    )
    uninstall_parser.add_argument(
        "-f",
        "--force",
        action="store_true",
        help="uninstall even if the node is in a swarm: stop its tasks and delete its swarm state",
    )
    backup_parser = command(
        "backup", "save the swarm state, including its keys, to a file (managers only)", _backup, "swarm.tar.gz"
    )
    backup_parser.add_argument("file", metavar="FILE", type=Path, help="backup file to write")
    restore_parser = command("restore", "restore a manager on this machine from a backup", _restore, "swarm.tar.gz")
    restore_parser.add_argument("file", metavar="FILE", type=Path, help="file that `swarmd backup` wrote")


def run_subcommand(config: Config, arguments: argparse.Namespace) -> int:
    """Run the command; returns the exit code."""
    if os.geteuid() != 0:
        return fail("only root can use this command")
    signals.exit_on_termination()
    try:
        return int(arguments.run(config, arguments))
    except OSError as error:
        # Format it like other Unix commands, without Python's "[Errno 2]".
        return fail(f"{error.filename}: {error.strerror}" if error.filename else str(error))
    except ClusterError as error:
        return fail(str(error))


def fail(reason: str, code: int = 1) -> int:
    sys.stderr.write(f"swarmd: {reason}\n")
    return code


def _check(config: Config, arguments: argparse.Namespace) -> int:
    from orchestrator.admin.check import run_checks

    findings = run_checks(config, arguments.managers)
    sys.stdout.writelines(f"{finding.line}\n" for finding in findings)
    return int(any(finding.has_failed for finding in findings))


def _install(config: Config, _: argparse.Namespace) -> int:
    from orchestrator.admin.install import install
    from orchestrator.node.membership_storage import MembershipStorage

    install(config)
    # After an upgrade the node is already a member, and needs no next step.
    is_member = MembershipStorage(config.state_directory).exists
    sys.stdout.write(f"swarmd is running{'' if is_member else '. Next, run docker swarm init or docker swarm join'}\n")
    return 0


def _uninstall(config: Config, arguments: argparse.Namespace) -> int:
    from orchestrator.admin.install import uninstall

    uninstall(config, force=arguments.force)
    sys.stdout.write("swarmd is uninstalled: the engine is plain Docker again\n")
    return 0


def _backup(config: Config, arguments: argparse.Namespace) -> int:
    from orchestrator.admin.backup import backup

    backup(config.state_directory, arguments.file)
    return 0


def _restore(config: Config, arguments: argparse.Namespace) -> int:
    from orchestrator.admin.backup import restore

    restore(config.state_directory, arguments.file)
    return 0
