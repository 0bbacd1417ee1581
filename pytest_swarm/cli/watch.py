"""`swarm-rollout watch`: measures a URL while a command deploys."""

from __future__ import annotations

import argparse
import contextlib
import dataclasses
import functools
from collections.abc import Callable

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.load_settings.settings import BadLoad, LoadSettings
from pytest_swarm.checks.release.plan import Choices
from pytest_swarm.checks.release.probes.replay.comparison import record_of
from pytest_swarm.checks.release.probes.replay.recording import NothingRecorded
from pytest_swarm.checks.release.schedules.side_by_side.entry import prepare_check
from pytest_swarm.checks.release.schedules.side_by_side.steps import SkewRun
from pytest_swarm.checks.release.stages.backend import UrlBackend
from pytest_swarm.checks.release.stages.stages import Stages
from pytest_swarm.cli.arguments import options_from
from pytest_swarm.cli.release.replay_options import sources_from
from pytest_swarm.cli.reporting import UNPROVEN, Reporter, exit_status
from pytest_swarm.cli.request_options import request_keywords
from pytest_swarm.load.generator import InvalidRun, LoadFailed
from pytest_swarm.load.host_target import NoSuchHost, unused_proxy
from pytest_swarm.measure.measurement import Measurement
from pytest_swarm.measure.process import CannotRun, display_name, require_command
from pytest_swarm.measure.result import ChangeOutcome
from pytest_swarm.runtime.console import Console
from pytest_swarm.runtime.errors import message_of
from pytest_swarm.runtime.host.entry_point import UsageError
from pytest_swarm.runtime.host.report_lock import exclusive
from pytest_swarm.runtime.messages import Message
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.runtime.waiting import DeadlineExceeded
from pytest_swarm.stack.client.messages import Request
from pytest_swarm.watch import preconditions, rate_selection, undo_command
from pytest_swarm.watch.deploy_command import DeployCommand
from pytest_swarm.watch.url_target import UrlTarget
from pytest_swarm.watch.url_workload import WatchOptions, address_of, fixed_rate, url_workload
from pytest_swarm.watch.verdict import NAME_THE_VERSION
from swarm_loadgen.config import HELD_CLIENTS
from swarm_loadgen.masking import Mask

_MAX_REDIRECTS = 5


def watch(args: argparse.Namespace, progress: Progress) -> int:
    """Run the command under load, report, and return the exit status."""
    while args.command[0].startswith(("http://", "https://")) and len(args.command) > 1:
        args.visit.append(args.command.pop(0))
        if args.command[0].startswith("-") and args.command[0] != "--":
            raise UsageError("write the options before the URLs: swarm-rollout watch OPTIONS URL URL -- COMMAND")
    command = _deploy_command(args)
    undo = args.undo or ""
    session_options = options_from(args, engines=())
    given = {field.name: getattr(args, field.name) for field in dataclasses.fields(WatchOptions)}
    try:
        options = WatchOptions(**{name: value for name, value in given.items() if value is not None})
        held = {name: getattr(args, name) for name in ("websocket", "websocket_message", "websocket_heartbeat")}
        workload = url_workload(request_keywords(args) | held, options)
    except BadLoad as error:
        raise UsageError(*error.args) from None
    sources = sources_from(args, workload, is_disposable=False)
    console = Console(progress, is_quiet=args.quiet)
    deploy = DeployCommand(command, undo, console)
    not_run = f"`{display_name(command)}` was NOT run"
    with contextlib.closing(deploy), contextlib.ExitStack() as cleanup:
        cleanup.enter_context(exclusive(session_options.report_dir, "--report-dir"))
        reporter = Reporter("watch", session_options, console, args.junitxml, args.dialect)
        try:
            require_command(command)
            if undo:
                undo_command.require_shell_command(undo)
            change: Callable[[UrlTarget], ChangeOutcome] = deploy
            if sources is not None:
                _require_own_origin(stages := Stages(UrlBackend(workload)), workload)
                skew, control = prepare_check(stages, sources, workload, options.rate, Choices(), progress)
                workload = control.workload
                options = dataclasses.replace(options, rate=workload.rate)
                change = functools.partial(_deploy_and_replay, deploy, skew)
            target = cleanup.enter_context(contextlib.closing(UrlTarget(options, console)))
            _announce(workload, options, undo, console)
            measured = reporter.configure(f"watch::{address_of(workload)}")
            result = Measurement(target, workload, measured, reporter.checks_for(workload)).run(change)
        except CannotRun as error:
            return reporter.fail(str(error), error.status)
        except NoSuchHost as error:
            raise UsageError(str(error)) from None
        except (InvalidRun, LoadFailed, DeadlineExceeded, NothingRecorded) as error:
            if deploy.has_started:
                raise
            return reporter.fail(f"{message_of(error, args.dialect)}; {not_run}", UNPROVEN)
        except KeyboardInterrupt as error:
            if not deploy.has_started:
                error.add_note(not_run)
            raise
        return reporter.write(reporter.record(result, exit_status(result, if_invalid=UNPROVEN)))


def _require_own_origin(stages: Stages, workload: LoadSettings) -> None:
    """Raise InvalidRun if the URL redirects to another origin: a recording would measure only the redirect."""
    headers = workload.request.with_user_agent("swarm-rollout").headers
    hop = workload
    for _ in range(_MAX_REDIRECTS if workload.method == "GET" else 0):
        response = stages.live().send(Request("GET", hop.path, headers=tuple(headers.items())))
        location = preconditions.redirect_target([record_of(response, Mask.of_request(headers, None, hop.path))], hop)
        if preconditions.leaves_origin(hop, location):
            raise InvalidRun(Message(preconditions.REDIRECTS, url=address_of(workload), location=location))
        if not (path := preconditions.path_at(hop, location)):
            return
        hop = dataclasses.replace(hop, path=path)


def _deploy_and_replay(deploy: DeployCommand, skew: SkewRun, target: UrlTarget) -> ChangeOutcome:
    """Only the deploy decides which version responds, so the replay runs once, after it."""
    outcome = deploy(target)
    if outcome.was_interrupted or outcome.exit_status:
        return outcome
    with contextlib.suppress(NoSuchHost):
        if not deploy.run_until_signal(functools.partial(skew.run_once, is_rolled_back=bool(outcome.undo))):
            return dataclasses.replace(outcome, was_interrupted=True)
    return dataclasses.replace(outcome, audits=Audits(replay=skew.audits().replay))


def _deploy_command(args: argparse.Namespace) -> list[str]:
    command: list[str] = args.command[1:] if args.command[0] == "--" else args.command
    if not args.has_separator and any(word.startswith("-") for word in command):
        raise UsageError(f"write -- before the deploy command: swarm-rollout watch URL -- {command[0]} ...")
    return command


def _announce(workload: LoadSettings, options: WatchOptions, undo: str, console: Console) -> None:
    """Print what will be sent where, and warn about what may surprise the user."""
    fixed = fixed_rate(workload, options)
    destination = workload.destination
    assert destination is not None
    rate = f"{fixed:g}" if fixed else f"{rate_selection.FIRST_RATE:g} to {rate_selection.HIGHEST_RATE:g}"
    where = f" at {destination.host}:{destination.port}" if destination.has_explicit_host else ""
    extras = f"; {HELD_CLIENTS} WebSockets to {workload.websocket.partition('?')[0]}" if workload.websocket else ""
    extras += "; the page's assets" if workload.assets else ""
    routes = len(set(workload.routes))
    what = f"{routes} recorded routes of" if routes else workload.method
    extras += f"; each write is read back at {workload.read_back.partition('?')[0]}" if workload.read_back else ""
    console.note(
        f"{what} {address_of(workload)}{where}: {rate} requests per second, until {options.after:g} s after "
        f"the command{extras}; no other host is contacted"
    )
    if variable := unused_proxy(workload.scheme, destination.host):
        console.note(f"note: {variable} is not used: requests go straight to {destination.host}")
    if undo_command.names_no_version(undo):
        console.alert(
            "warning: if the budget breaks before the deploy has replaced anything, a rollback by one release replaces "
            f"the good one: {NAME_THE_VERSION}"
        )
