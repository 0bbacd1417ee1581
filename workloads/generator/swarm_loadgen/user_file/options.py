"""Overrides the options that the plugin must control. Locust reads all others from its usual files and variables."""

from __future__ import annotations

import argparse
import sys
from typing import Any

from swarm_loadgen import patches
from swarm_loadgen.config import DEFAULT_USERS

_CONTROLLED = {
    "processes": None,
    "headful": False,
    "autostart": False,
    "autoquit": -1,
    "reset_stats": False,
    "expect_workers_max_wait": 0,
    "logfile": None,  # the plugin reads errors from the output
}
"""A command line cannot turn these off. `locust_command.py` sets the other controlled options."""


def control_options(parser: Any) -> None:
    """A listener of `init_command_line_parser`. Locust has no event between parsing its options and acting on them."""
    parse = parser.parse_args

    def parse_and_override(*arguments: Any, **keywords: Any) -> argparse.Namespace:
        options: argparse.Namespace = parse(*arguments, **keywords)
        vars(options).update(_CONTROLLED)
        options.master = "--master" in sys.argv
        options.worker = "--worker" in sys.argv
        options.num_users = options.num_users or DEFAULT_USERS
        options.spawn_rate = options.spawn_rate or options.num_users
        if options.worker:
            vars(options).update(csv_prefix=None, html_file=None, stats_history_enabled=False)
        return options

    patches.PARSE_OPTIONS.replace(lambda _: parse_and_override, on=parser)


def hold_last_stage(shape: Any) -> None:
    """The end of a load shape is its run time, which the plugin controls: the load must outlast the change."""
    stages = iter(shape.tick, None)
    last = None

    def tick() -> object:
        nonlocal last
        last = next(stages, last)
        return last

    patches.SHAPE_TICK.replace(lambda _: tick, on=shape)
