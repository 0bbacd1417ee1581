"""Runs `check`, `advise` or `skew`, and reports a release that did not take place."""

from __future__ import annotations

import argparse

from pytest_swarm.cli.release.advise import advise
from pytest_swarm.cli.release.check import check
from pytest_swarm.cli.release.check_config import AdviseConfig, CheckConfig, SkewConfig, config_of
from pytest_swarm.cli.release.deployment import on_new_cluster
from pytest_swarm.cli.release.existing_service import on_existing_swarm
from pytest_swarm.cli.release.skew import skew
from pytest_swarm.cli.reporting import Reporter
from pytest_swarm.options import Options
from pytest_swarm.runtime.console import Console
from pytest_swarm.runtime.host.report_lock import exclusive
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.stack.changes import NothingToRelease
from pytest_swarm.stack.stack import NotStarted


def run(command: str, args: argparse.Namespace, progress: Progress) -> int:
    """Return the exit status."""
    config, options = config_of(command, args)
    with exclusive(options.report_dir, "--report-dir"):
        name = "skew" if command == "skew" else "check"
        reporter = Reporter(name, options, Console(progress), args.junitxml, args.dialect)
        try:
            return _run(config, options, reporter)
        finally:
            if args.durations:
                reporter.console.result(map(str, progress.durations.steps))


def _run(config: CheckConfig | AdviseConfig | SkewConfig, options: Options, reporter: Reporter) -> int:
    deploy = on_existing_swarm if options.is_existing else on_new_cluster
    try:
        if isinstance(config, SkewConfig):
            return skew(config, reporter)
        if isinstance(config, AdviseConfig):
            return advise(deploy(config, reporter), config, reporter)
        return check(deploy(config, reporter), config, reporter)
    except NotStarted as error:
        return reporter.write(reporter.unproven(str(error)))
    except NothingToRelease as found:
        return reporter.write(reporter.nothing_to_release(found))
