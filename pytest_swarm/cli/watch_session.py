"""A watch from its announcement to its reports."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator
from pathlib import Path

import pytest

from pytest_swarm.analysis.undo import NAME_THE_VERSION
from pytest_swarm.analysis.url_findings import WatchRun, scenario_of
from pytest_swarm.cli.console import Console
from pytest_swarm.cli.watch_verdict import (
    KEPT,
    LOST,
    UNPROVEN,
    CommandEnd,
    in_its_words,
    lines_of,
    lines_of_changes,
    status_of,
)
from pytest_swarm.host.entry_point import UsageError
from pytest_swarm.host.error_format import format_error
from pytest_swarm.host.writable import write_problem
from pytest_swarm.load import rate_selection
from pytest_swarm.load.generator import InvalidRun, LoadFailed
from pytest_swarm.load.host_target import NoSuchHost, unused_proxy
from pytest_swarm.load.preconditions import path_at
from pytest_swarm.measure.deploy_process import CannotRun, require_command, shown
from pytest_swarm.measure.supervisor import supervising
from pytest_swarm.measure.undo_command import names_no_version, require_shell_command
from pytest_swarm.measure.url_target import Redirected, Watched, watching
from pytest_swarm.options import Options
from pytest_swarm.plugin import workers
from pytest_swarm.report.junit import figures_in, properties_of, write_junit
from pytest_swarm.runtime.waiting import DeadlineExceeded
from pytest_swarm.session.reports import command_lines
from pytest_swarm.session.session import Session, results_directory
from swarm_loadgen.config import HELD_CLIENTS


def watch(watched: Watched, options: Options, junit: Path | None, console: Console) -> int:
    """Watch an update and report; returns the exit status. Raises UsageError before anything was done."""
    session = Session(options, console.progress)
    try:
        workers.require_folders(session)
        workers.load_baseline(session)
    except pytest.UsageError as error:
        raise UsageError(str(error).replace("--swarm-", "--")) from None
    if junit is not None and (problem := write_problem(junit.parent)):
        raise UsageError(f"--junitxml is {str(junit)!r}: {problem}")
    try:
        require_command(watched.command)
        if watched.undo:
            require_shell_command(watched.undo)
        _announce(watched, console)
        try:
            return _attempt(watched, session, junit, console)
        except Redirected as redirect:
            return _attempt(_following(redirect, watched, console), session, junit, console)
    except Redirected as redirect:
        return _complain(console, _only_leads(redirect, watched), UNPROVEN)
    except CannotRun as error:
        return _complain(console, str(error), error.status)
    except NoSuchHost as error:
        raise UsageError(str(error)) from None


def _announce(watched: Watched, console: Console) -> None:
    console.note(_announcement(watched))
    place = watched.settings.destination
    if place is not None and (variable := unused_proxy(watched.settings.scheme, place.host)):
        console.note(f"note: {variable} is not used: requests go straight to {place.host}")
    if names_no_version(watched.undo):
        console.alert(
            "warning: if the budget breaks before the deploy has replaced anything, an undo that goes back one release "
            f"replaces the good one: {NAME_THE_VERSION}"
        )


def _attempt(watched: Watched, session: Session, junit: Path | None, console: Console) -> int:
    assert session.options.report_dir is not None
    results = results_directory(session.options.report_dir.resolve(), scenario_of(watched.address), "load1")
    with watching(watched, results, console) as load:
        try:
            load.prepare()
        except (InvalidRun, LoadFailed, DeadlineExceeded) as error:
            return _complain(console, _not_run(in_its_words(str(error)), watched), UNPROVEN)
        except KeyboardInterrupt as error:
            error.add_note(_not_run("", watched))
            raise
        with supervising(watched, load, console) as supervisor:
            return _report(session, *supervisor.run(), junit, console)


def _following(redirect: Redirected, watched: Watched, console: Console) -> Watched:
    """Ask for the page that the URL leads to, as browsers do. Raises Redirected again if it is somewhere else."""
    path = path_at(watched.settings, redirect.address)
    if not path:
        raise redirect
    console.note(f"note: {watched.settings.shown_path} leads to {path}: that is asked for")
    return dataclasses.replace(watched, settings=dataclasses.replace(watched.settings, path=path))


def _only_leads(redirect: Redirected, watched: Watched) -> str:
    if redirect.address == watched.address:
        return _not_run(f"{watched.address} only leads to itself: use --cookies, or another URL", watched)
    complaint = (
        f"{watched.address} only leads to {redirect.address}: use that URL, or --expect 300-399 if redirects are right"
    )
    return _not_run(complaint, watched)


def _not_run(complaint: str, watched: Watched) -> str:
    return f"{complaint}; `{shown(watched.command)}` was NOT run".removeprefix("; ")


def _announcement(watched: Watched) -> str:
    """What will be sent, to whom and for how long."""
    settings = watched.settings
    rate = f"{watched.rate:g}" if watched.rate else f"{rate_selection.FIRST_RATE:g} to {rate_selection.HIGHEST_RATE:g}"
    place = settings.destination
    where = f" at {place.host}:{place.port}" if place is not None and place.is_elsewhere else ""
    held = f"; {HELD_CLIENTS} WebSockets to {watched.websocket.partition('?')[0]}" if watched.websocket else ""
    held += "; the files that the page names" if settings.assets else ""
    return (
        f"{settings.method} {watched.address}{where} {rate} times a second, until {watched.after:g} s after the "
        f"command{held}; nobody else is asked"
    )


def _report(session: Session, run: WatchRun, end: CommandEnd, junit: Path | None, console: Console) -> int:
    """Write the verdict first, then each report that can be written."""
    session.runs.append(run)
    for name, figures in figures_in(properties_of([run])).items():
        session.figures[f"{run.scenario} {name}"] = figures
    status = status_of(run, end, has_regressed=workers.has_regressed(session))
    session.has_failed = status != KEPT
    if session.has_failed:
        console.stop_being_quiet()
    lines = lines_of(run, end)
    console.result([lines[0], *lines_of_changes(run)] if console.is_quiet else lines)
    reports = [command_lines(session)]
    if junit is not None:
        reports.insert(0, _junit_lines(junit, run, "\n".join(lines) if status else ""))
    for report in reports:
        try:
            console.result(line for line in report if not console.is_quiet)
        except* OSError as errors:
            status = _complain(console, format_error(errors), status or LOST)
    return status


def _junit_lines(path: Path, run: WatchRun, failure: str) -> Iterator[str]:
    write_junit(path, run, failure)
    yield f"written: {path}"


def _complain(console: Console, message: str, status: int) -> int:
    console.stop_being_quiet()
    console.alert(" ".join(message.split()))
    return status
