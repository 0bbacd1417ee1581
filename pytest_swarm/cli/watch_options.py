"""The command line of `swarm-rollout watch`."""

from __future__ import annotations

import argparse

from pytest_swarm.cli.arguments import Commands, add_examples, add_report_options, duration, not_empty
from pytest_swarm.cli.dialects import UrlDialect
from pytest_swarm.cli.release.replay_options import add_replay_options
from pytest_swarm.cli.request_options import add_request_options
from pytest_swarm.runtime.progress import Progress


def add_watch_command(commands: Commands) -> None:
    watch = commands.add_parser(
        "watch",
        help="measure the requests that any deploy command loses",
        usage="%(prog)s [options] URL... -- COMMAND...",
        description="Send requests to a URL while a command deploys, and report the lost requests. Neither Docker nor "
        "a cluster is needed. Exit status: 0 if the run stayed within its budget, 1 if not, 6 if the run is invalid "
        "(the measurement failed) or unproven (it did not test the deploy). If the command fails, its status is used.",
    )
    add_examples(
        watch,
        "swarm-rollout watch http://localhost:8080/ -- ./deploy.sh",
        "swarm-rollout watch http://localhost:8080/ --loss-budget p99=1s -- kamal deploy",
    )
    watch.add_argument("url", metavar="URL", help="URL to send requests to; further URLs are like --visit")
    # Everything after its first word belongs to the command.
    watch.add_argument("command", nargs=argparse.PARSER, metavar="COMMAND", help="deploy command, after --")
    add_request_options(watch, has_url=True)
    add_replay_options(watch)
    add = watch.add_argument_group("load").add_argument
    add("--rate", type=float, metavar="N", help="requests per second (default: 20 to 250, depending on the latency)")
    add("--after", type=duration, metavar="TIME", help="how long to send requests after the command (default: 5s)")
    add("--timeout", type=duration, metavar="TIME", help="request timeout (default: 10s)")
    add("--websocket", type=not_empty, metavar="PATH", help="also keep WebSockets open at this path, such as /cable")
    add("--websocket-message", metavar="TEXT", help="message that each WebSocket sends after it connects")
    add("--websocket-heartbeat", metavar="TEXT", help="message that each WebSocket sends every 5 s")
    add = add_report_options(watch).add_argument
    add("--undo", type=not_empty, metavar="COMMAND", help="shell command that rolls back if the budget is exceeded")
    add("-q", "--quiet", action="store_true", help="if the run passes, print only the verdict and what changed")
    watch.set_defaults(run=_run, dialect=UrlDialect(watch))


def _run(args: argparse.Namespace, progress: Progress) -> int:
    # Imported late, to keep --help fast.
    from pytest_swarm.cli.watch import watch

    return watch(args, progress)
