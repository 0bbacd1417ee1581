"""A watch from its announcement to its reports."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator
from pathlib import Path

import pytest

from pytest_swarm import gate
from pytest_swarm.commands.command import WrongCommandLine
from pytest_swarm.host.sentence import sentence_of
from pytest_swarm.host.writable import obstacle
from pytest_swarm.load.sending import HELD
from pytest_swarm.load.traffic import InvalidRun, LoadFailed
from pytest_swarm.options import Options
from pytest_swarm.report import command_lines
from pytest_swarm.report.junit import figures_in, properties_of, write_junit
from pytest_swarm.session import Session, results_directory
from pytest_swarm.steps.waiting import DeadlineExceeded
from pytest_swarm.watch import pace
from pytest_swarm.watch.command import CannotRun, require_command, shown
from pytest_swarm.watch.console import Console
from pytest_swarm.watch.endpoint import NoSuchHost, unused_proxy
from pytest_swarm.watch.readiness import path_at
from pytest_swarm.watch.run import WatchRun, scenario_of
from pytest_swarm.watch.supervisor import supervising
from pytest_swarm.watch.undo import NAME_THE_VERSION
from pytest_swarm.watch.undo_command import names_no_version, require_shell_command
from pytest_swarm.watch.verdict import (
    KEPT,
    LOST,
    UNPROVEN,
    CommandEnd,
    in_its_words,
    lines_of,
    lines_of_changes,
    status_of,
)
from pytest_swarm.watch.watch import Redirected, Watched, watching


def watch(watched: Watched, options: Options, junit: Path | None, console: Console) -> int:
    """Watch an update and report; returns the exit status. Raises WrongCommandLine before anything was done."""
    session = Session(options, console.progress)
    try:
        gate.require_folders(session)
        gate.load_baseline(session)
    except pytest.UsageError as error:
        raise WrongCommandLine(str(error).replace("--swarm-", "--")) from None
    if junit is not None and (problem := obstacle(junit.parent)):
        raise WrongCommandLine(f"--junitxml is {str(junit)!r}: {problem}")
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
        raise WrongCommandLine(str(error)) from None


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
    rate = f"{watched.rate:g}" if watched.rate else f"{pace.FIRST_RATE:g} to {pace.HIGHEST_RATE:g}"
    place = settings.destination
    where = f" at {place.host}:{place.port}" if place is not None and place.is_elsewhere else ""
    held = f"; {HELD} WebSockets to {watched.websocket.partition('?')[0]}" if watched.websocket else ""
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
    status = status_of(run, end, has_regressed=gate.has_regressed(session))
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
            status = _complain(console, sentence_of(errors), status or LOST)
    return status


def _junit_lines(path: Path, run: WatchRun, failure: str) -> Iterator[str]:
    write_junit(path, run, failure)
    yield f"written: {path}"


def _complain(console: Console, message: str, status: int) -> int:
    console.stop_being_quiet()
    console.alert(" ".join(message.split()))
    return status
