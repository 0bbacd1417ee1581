"""The command `swarmd`.

Startup order: arguments, settings, machine requirements, the lock, and only then the sockets. A rejected start
therefore never disturbs a running daemon.

The daemon's modules are imported lazily, so `--help` works without its libraries. Startup imports those that every node
needs for its API and membership. When a node becomes a manager, `node/components.py` imports the Raft store and the
manager. Four nodes that start together on a small machine spend most of that time here.
"""

import argparse
import gc
import logging
import os
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from orchestrator import __version__
from orchestrator.admin.subcommands import add_subcommands, fail, run_subcommand
from orchestrator.api.held_sockets import reject_all_queued_clients
from orchestrator.config import from_environment
from orchestrator.model.errors import ClusterError, InvalidArgument
from orchestrator.preflight import check_machine, lock_state

_EPILOG = """\
environment variables (defaults in parentheses):
  SWARM_ENGINE_SOCKET     Docker Engine socket (/run/engine/docker.sock)
  SWARM_API_SOCKET        API socket in addition to /var/run/docker.sock
  SWARM_STATE_DIRECTORY   persistent node state (/var/lib/swarm)
  SWARM_RUN_DIRECTORY     private sockets (/run/swarm)
  SWARM_METRICS_ADDR      address of the Prometheus metrics endpoint, such as 127.0.0.1:9324 (disabled)
  SWARM_SHUTDOWN_TIMEOUT  seconds that a machine shutdown waits for tasks to move to other nodes (75)
  SWARM_LOG_LEVEL         DEBUG, INFO, WARNING, ERROR or CRITICAL (INFO)

examples:
  swarmd check
  swarmd install
"""
_LOG_FORMAT = "time=%(asctime)s level=%(levelname)s logger=%(name)s %(message)s"
_STANDARD_RECORD_ATTRIBUTES = frozenset(vars(logging.makeLogRecord({}))) | {"message", "asctime", "taskName"}
"""The attributes that every log record has. All others come from `extra`."""


def build_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="swarmd",
        description="Adds a swarm mode that drains tasks during updates to this machine's Docker Engine.",
        epilog=_EPILOG,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("-v", "--version", action="version", version=f"swarmd version {__version__}")
    add_subcommands(parser)
    return parser


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the daemon, or the command that is given; returns the exit code. Exits with 2 for unknown arguments."""
    args = build_parser().parse_args(arguments)
    try:
        config = from_environment()
    except InvalidArgument as error:
        return fail(str(error), 2)
    if args.run is not None:
        return run_subcommand(config, args)
    try:
        check_machine()
    except ClusterError as error:
        # Clients that wait on a socket held by the service manager would otherwise wait forever.
        reject_all_queued_clients(config.inherited_sockets, f"swarmd failed to start: {error}")
        return fail(str(error))
    try:
        lock = lock_state(config.state_directory)
    except (ClusterError, OSError) as error:
        return fail(str(error))
    try:
        with loading():
            import uvloop

            from orchestrator.daemon import run
    except ModuleNotFoundError as error:
        return fail(f"the Python package {error.name} is missing: install pytest-swarm-rollout[node]")
    handler = logging.StreamHandler(sys.stderr)
    handler.setFormatter(LineFormatter())
    logging.basicConfig(level=config.log_level, handlers=[handler])
    # The CLI polls five times a second: an access log would flood the journal.
    logging.getLogger("aiohttp.access").setLevel(logging.WARNING)
    try:
        return uvloop.run(run(config))
    except (ClusterError, OSError, ValueError) as error:
        logging.getLogger(__name__).debug("traceback of the failure", exc_info=True)
        return fail(str(error))
    finally:
        os.close(lock)


@contextmanager
def loading() -> Iterator[None]:
    """Speed up the imports within this block by skipping work that the daemon does not need."""
    # Imported objects live until exit, so the garbage collector need not scan them, now or later.
    gc.disable()
    try:
        with _without_system_cas():
            yield
    finally:
        gc.freeze()
        gc.enable()


@contextmanager
def _without_system_cas() -> Iterator[None]:
    """Keep aiohttp from reading the system's certificate authorities, twice, for its default contexts.

    The daemon never uses those contexts: all its TLS connections trust only the swarm's CA.
    """
    name = "SSL_CERT_FILE"
    previous = os.environ.get(name)
    os.environ[name] = os.devnull
    try:
        yield
    finally:
        if previous is None:
            del os.environ[name]
        else:
            os.environ[name] = previous


class LineFormatter(logging.Formatter):
    """Formats a record as one line: time, level, logger, message, and extras as key=value. A traceback follows it."""

    def __init__(self) -> None:
        super().__init__(_LOG_FORMAT)

    def formatMessage(self, record: logging.LogRecord) -> str:
        extras = [
            f" {key}={_quoted(value)}" for key, value in vars(record).items() if key not in _STANDARD_RECORD_ATTRIBUTES
        ]
        return super().formatMessage(record) + "".join(extras)


def _quoted(value: object) -> str:
    text = str(value)
    return repr(text) if not text or any(character.isspace() for character in text) else text
