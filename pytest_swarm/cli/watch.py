"""`swarm-rollout watch`: its arguments, and what becomes of them."""

from __future__ import annotations

import argparse
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

from pytest_swarm.analysis.baseline import parse_tolerances
from pytest_swarm.analysis.budget import Budget, parse_seconds
from pytest_swarm.cli.request_options import add_request_arguments, request_keywords
from pytest_swarm.host.entry_point import UsageError
from pytest_swarm.options import Options
from pytest_swarm.runtime.progress import Progress

Value = TypeVar("Value")


def add_watch_command(areas: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Declare it."""
    watch = areas.add_parser(
        "watch",
        help="say what any deploy loses, whoever deploys",
        usage="%(prog)s [options] URL -- COMMAND...",
        description="Send requests to a URL while a command updates what is behind it, and say what was lost. Neither "
        "Docker nor a cluster is needed. The exit status is the command's own if it failed, else 0 if the budget was "
        "kept, 1 if not, and 6 if the run does not show it.",
    )
    add = watch.add_argument
    add("url", metavar="URL", help="what your users ask for")
    # Whatever follows its first word is the command's own.
    add("command", nargs=argparse.PARSER, metavar="COMMAND", help="what deploys, after --")
    add_request_arguments(watch, has_url=True)
    add("--rate", type=_rate, metavar="N", help="requests a second (default: 20 to 250, by how fast the URL answers)")
    add("--after", type=_time, default=5.0, metavar="TIME", help="how long requests go on after it (default: 5s)")
    add(
        "--timeout",
        type=_time,
        default=10.0,
        metavar="TIME",
        help="after which an answer is lost (default: 10s)",
    )
    add("--websocket", metavar="PATH", help="hold WebSockets to this path of the URL's host, such as /cable")
    add("--websocket-message", metavar="TEXT", help="what each WebSocket sends first")
    add("--websocket-heartbeat", metavar="TEXT", help="what each sends every 5 s, where its server expects that")
    add("--loss-budget", type=_read(Budget.parse), default="lost=0", metavar="KEY=LIMIT,...", help="(default: lost=0)")
    add("--undo", type=_undo, metavar="COMMAND", help="what a shell runs as soon as the budget breaks")
    add("--report-dir", type=Path, default=Path("swarm-report"), metavar="DIR", help="(default: swarm-report)")
    add("--junitxml", type=Path, metavar="FILE", help="write the result as JUnit does")
    add("-q", "--quiet", action="store_true", help="if the run passes, print only the verdict and what changed")
    add("--save", metavar="NAME", help="save the figures of a passing run as a baseline of this name")
    add("--compare", metavar="NAME", help="compare with the baseline of this name")
    add(
        "--compare-fail",
        type=_read(parse_tolerances),
        default={},
        metavar="FIGURE:RISE,...",
        help="how much more than the baseline is too much, such as lost:0,p99:10%%",
    )
    add("--storage", type=Path, default=Path(".swarm"), metavar="DIR", help="of the baselines (default: .swarm)")
    watch.set_defaults(run=_watch)


def _watch(options: argparse.Namespace, progress: Progress) -> int:
    # What it needs takes a moment to load.
    from pytest_swarm.cli.console import Console
    from pytest_swarm.cli.watch_session import watch
    from pytest_swarm.cli.watch_verdict import in_its_words
    from pytest_swarm.load import rate_selection
    from pytest_swarm.load.settings import BadLoad, parse_settings
    from pytest_swarm.load.validation import check_path
    from pytest_swarm.measure.url_target import Watched
    from swarm_loadgen.config import SAFE_METHODS

    command = _command(options)
    if options.compare_fail and options.compare is None:
        raise UsageError("--compare-fail needs a baseline: add --compare NAME")
    timeouts = dict.fromkeys(("connect_timeout", "read_timeout"), options.timeout)
    fixed = {"rate": rate_selection.FIRST_RATE, "late_after": _LATE_SECONDS, **timeouts}
    try:
        settings = parse_settings({**fixed, **request_keywords(options)})
    except BadLoad as error:
        raise UsageError(in_its_words(str(error))) from None
    if options.websocket is not None:
        try:
            check_path(options.websocket)
        except ValueError as error:
            raise UsageError(str(error).replace("path is", "--websocket is")) from None
    elif options.websocket_message or options.websocket_heartbeat:
        raise UsageError("--websocket-message and --websocket-heartbeat need --websocket PATH")
    rate = options.rate
    if rate is None and (settings.until is not None or settings.body_seconds):
        rate = rate_selection.STREAM_RATE
    elif rate is None and settings.method not in SAFE_METHODS:
        # What changes something there is not sent more often than it has to be.
        rate = rate_selection.FIRST_RATE
    watched = Watched(
        settings,
        command,
        rate,
        options.after,
        options.loss_budget,
        websocket=options.websocket or "",
        websocket_message=options.websocket_message or "",
        websocket_heartbeat=options.websocket_heartbeat or "",
        undo=options.undo or "",
    )
    session = Options(
        nodes=0,
        managers=0,
        engines=(),
        keep="never",
        repeat=1,
        report_dir=options.report_dir,
        save=options.save,
        compare=options.compare,
        compare_fail=options.compare_fail,
        storage=options.storage,
    )
    return watch(watched, session, options.junitxml, Console(progress, is_quiet=options.quiet))


def _command(options: argparse.Namespace) -> list[str]:
    """What deploys. Without the -- nobody can tell whose the options are."""
    words: list[str] = options.command[options.command[0] == "--" :]
    if not options.is_divided and any(word.startswith("-") for word in words):
        raise UsageError(f"write -- before the command that deploys: swarm-rollout watch URL -- {words[0]} ...")
    return words


_LEAST_SECONDS = 0.5
_LATE_SECONDS = 10.0
"""A machine that builds an image meanwhile may be late with a request. It is sent all the same."""


def _rate(text: str) -> float:
    try:
        rate = float(text)
    except ValueError:
        rate = 0.0
    if not 1 <= rate <= 1000:
        raise argparse.ArgumentTypeError(f"expected 1 to 1000 requests a second, not {text!r}")
    return rate


def _time(text: str) -> float:
    """Read a time in which at least a few requests are sent."""
    try:
        seconds = parse_seconds(text)
    except ValueError:
        seconds = 0.0
    if seconds < _LEAST_SECONDS:
        raise argparse.ArgumentTypeError(f"expected a time from 500ms on, such as 10s, not {text!r}")
    return seconds


def _undo(text: str) -> str:
    """Refuse an empty one: whoever gives it a variable that is not set has no way out."""
    if not text.strip():
        raise argparse.ArgumentTypeError("expected a command such as ./back.sh, not an empty text")
    return text


def _read(reader: Callable[[str], Value]) -> Callable[[str], Value]:
    """Let argparse say what is wrong with a value."""

    def read(text: str) -> Value:
        try:
            return reader(text)
        except ValueError as error:
            raise argparse.ArgumentTypeError(str(error)) from None

    return read
