"""Runs the deploy under load: checks the budget, runs the undo, and handles signals and a failed load generator.

Once the deploy has begun, nothing that fails here ends it, and every path leads to a verdict. Signals do not raise
exceptions. They are forwarded at once, and shorten the waits:

- The first SIGINT interrupts the deploy. The load goes on, to show what a half-done deploy leaves behind.
- SIGTERM, SIGHUP or a second SIGINT stop the load now, because SIGKILL may follow within seconds. The reports are
  written before the command is waited for.
- A running undo is ended only by Ctrl-C on a terminal, or by a second SIGINT.
"""

from __future__ import annotations

import contextlib
import math
import signal
import time
from collections.abc import Callable, Iterator, Sequence

from pytest_swarm.analysis.budget import Verdict
from pytest_swarm.analysis.ledger import LedgerError
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.analysis.undo import Undone, have_ended
from pytest_swarm.analysis.url_findings import UPDATE, WatchRun
from pytest_swarm.cli.console import Console
from pytest_swarm.cli.watch_verdict import SURVIVED, CommandEnd
from pytest_swarm.load.generator import cooldown_for
from pytest_swarm.measure import undo_command
from pytest_swarm.measure.deploy_process import CannotRun, RunningCommand, gets_ctrl_c, shown
from pytest_swarm.measure.url_target import Watch, Watched
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.signals import handling_signals

_POLL_SECONDS = 0.05
_CHECK_SECONDS = 0.25
_LAST_SECONDS = 0.5
"""How long in-flight requests are waited for when the process is about to be killed."""
_END_MARGIN_SECONDS = 30.0
_MOST_INTERRUPTS = 2
"""One more gives up on the report."""
_STILL_RUNNING = "was still running"


class Supervisor:
    """One deploy, from its start to its verdict."""

    def __init__(self, watched: Watched, load: Watch, console: Console) -> None:
        self._watched = watched
        self._load = load
        self._console = console
        self._signals: list[signal.Signals] = []
        self._deploy: RunningCommand | None = None
        self._undo: RunningCommand | None = None
        self._undo_limit = math.inf
        self._undo_failure = ""
        self._undone: Undone | None = None
        self._began = 0.0
        self._finished: float | None = None
        self._is_half_done = False
        self._has_deploy_survived = False
        self._next_check = 0.0
        self._broken: Sequence[Verdict] = ()
        self._load_failure = ""
        self._is_stopping = False

    def run(self) -> tuple[WatchRun, CommandEnd]:
        """Run the deploy, and judge it. Raises CannotRun."""
        self._began = time.time()
        deploy = self._deploy = RunningCommand(self._watched.command)
        for number in self._signals.copy():
            self._forward(number)
        self._wait(lambda: deploy.wait(0) or bool(self._broken))
        status = deploy.status or 0
        if not self._broken:
            self._finished = time.time()
            self._measure_after_deploy()
        self._undone = self._roll_back(deploy) if self._broken else None
        has_account = self._stop_load()
        traffic = self._load.traffic
        cut_short = self._load_failure or ("" if has_account else "the run was interrupted")
        account = traffic.account() if has_account else traffic.account_so_far()
        words = shown(self._watched.command)
        end = CommandEnd(words, status, bool(self._signals), self._is_half_done, self._has_deploy_survived)
        self._console.progress.clear()
        return self._load.conclude(account, self._update(), self._undone, cut_short), end

    def on_signal(self, number: signal.Signals) -> None:
        """Note a signal, and forward it."""
        self._signals.append(number)
        if self._signals.count(signal.SIGINT) > _MOST_INTERRUPTS:
            raise KeyboardInterrupt
        self._forward(number)

    def wait_for_commands(self) -> None:
        """Wait for what still runs after the report, and say how an undo has ended."""
        if self._deploy is not None:
            # Even after an error of ours, a deploy that was not interrupted runs to its end.
            self._deploy.wait(math.inf)
        if self._undo is not None and self._undone is not None and self._undone.failure == _STILL_RUNNING:
            while not self._has_undo_ended(self._undo):
                time.sleep(_POLL_SECONDS)
            self._console.alert(f"`{self._undone.words}` {self._failure_of(self._undo) or 'has finished'}")

    def _forward(self, number: signal.Signals) -> None:
        is_interrupt = number == signal.SIGINT
        if self._undo is not None:
            if is_interrupt and (gets_ctrl_c() or self._signals.count(number) > 1) and self._undo.status is None:
                self._undo_failure = "was interrupted"
                self._undo.interrupt()
        elif self._deploy is not None and self._finished is None:
            self._is_half_done = True
            if is_interrupt:
                self._deploy.interrupt()
            else:
                self._deploy.terminate()

    @property
    def _is_urgent(self) -> bool:
        return self._signals not in ([], [signal.SIGINT])

    def _update(self) -> Operation:
        return Operation(UPDATE, self._began, self._finished or time.time())

    def _wait(self, is_done: Callable[[], bool], seconds: float = math.inf) -> None:
        """Wait until something is done, the time is up or a signal is urgent. The load is checked meanwhile."""
        limit = time.monotonic() + seconds
        while not (is_done() or self._is_urgent or time.monotonic() >= limit):
            if time.monotonic() >= self._next_check:
                started = time.monotonic()
                self._check()
                # A long run takes long to check, and the load needs the CPU, too.
                self._next_check = time.monotonic() + max(_CHECK_SECONDS, time.monotonic() - started)
            else:
                time.sleep(_POLL_SECONDS)

    @property
    def _may_undo(self) -> bool:
        return bool(self._watched.undo) and not (self._broken or self._signals or self._load_failure)

    def _check(self, *, is_final: bool = False) -> None:
        if self._load_failure:
            return
        try:
            failure = self._load.traffic.failure()
            if self._is_stopping:
                failure = "" if self._load.traffic.has_account else failure
            elif self._may_undo:
                self._broken = self._load.broken_now(self._update())
                if is_final and not (self._broken or failure):
                    self._broken = self._load.broken_in_the_end(self._update())
            self._load.slow_down_in_time()
        except (OSError, ValueError, LedgerError) as error:
            failure = f"the load's files cannot be used: {one_line(error)}"
        if failure:
            self._note_load_failure(failure)

    def _note_load_failure(self, reason: str) -> None:
        undo = ", --undo is off" if self._may_undo else ""
        deploy = ", and the deploy continues" if self._finished is None and not self._broken else ""
        self._console.alert(f"warning: {reason}: no more requests are measured{undo}{deploy}")
        self._load_failure = f"{reason}, {time.time() - self._began:.1f} s after the command began"

    def _measure_after_deploy(self) -> None:
        after, traffic = self._watched.after, self._load.traffic
        if self._is_half_done:
            self._keep_sending("the command was interrupted; ", lambda: False)
        elif not self._may_undo:
            self._keep_sending("the command has ended; ", lambda: bool(self._signals))
        else:
            self._console.progress(f"the command has ended; requests go on for {after:g} s")
            # The verdict leaves out later requests: they could break the budget after the last check.
            until = self._load.counted_until = self._update().finished + after
            self._wait(
                lambda: not self._may_undo or (time.time() > until and have_ended(traffic.reader.records(), until)),
                after + self._watched.settings.longest_request,
            )
            self._check(is_final=True)

    def _keep_sending(self, occasion: str, is_done: Callable[[], bool]) -> None:
        if self._is_urgent or self._load_failure:
            return
        after = self._watched.after
        self._console.progress(f"{occasion}requests go on for {after:g} s")
        seconds = cooldown_for(self._load.traffic.reader.records(), after)
        self._wait(lambda: bool(self._load_failure) or is_done(), seconds)

    def _roll_back(self, deploy: RunningCommand) -> Undone:
        broke, self._load.counted_until = time.time(), math.inf
        words = undo_command.shown_undo(self._watched.undo)
        self._console.alert(f"note: the budget broke ({'; '.join(map(str, self._broken))}), so `{words}` runs now")
        # No signal cuts this wait short: the undo must not run beside the deploy, and must not be skipped.
        if not deploy.end():
            self._has_deploy_survived = True
            self._console.alert(f"warning: {SURVIVED}")
        started = time.time()
        self._finished = self._finished or started
        self._undo_limit = time.monotonic() + undo_command.LONGEST_SECONDS
        try:
            undo = self._undo = undo_command.start_undo(self._watched.undo)
        except CannotRun as error:
            return Undone(words, self._broken, broke, started, time.time(), f"could not run: {error}")
        self._wait(lambda: self._has_undo_ended(undo))
        undone = Undone(words, self._broken, broke, started, time.time(), self._failure_of(undo))
        self._keep_sending("", lambda: bool(self._signals))
        return undone

    def _has_undo_ended(self, undo: RunningCommand) -> bool:
        if time.monotonic() > self._undo_limit and undo.status is None:
            self._undo_failure = "had not ended, and was ended"
            undo.terminate()
        return undo.wait(0)

    def _failure_of(self, undo: RunningCommand) -> str:
        status = undo.status
        if self._undo_failure or status is None:
            return self._undo_failure or _STILL_RUNNING
        return f"failed with status {status}" if status else ""

    def _stop_load(self) -> bool:
        """Let the in-flight requests end, and return whether all of them have."""
        traffic = self._load.traffic
        self._is_stopping = True
        try:
            traffic.stop_sending()
        except OSError as error:
            self._load_failure = self._load_failure or one_line(error)
        longest = self._watched.settings.longest_request + _END_MARGIN_SECONDS
        self._wait(lambda: traffic.has_account or bool(self._load_failure), longest)
        limit = time.monotonic() + _LAST_SECONDS
        while not traffic.has_account and not self._load_failure and time.monotonic() < limit:
            time.sleep(_POLL_SECONDS)
        if not (traffic.has_account or self._load_failure or self._is_urgent):
            self._load_failure = f"the load generator did not stop within {longest:g} s"
        return traffic.has_account


@contextlib.contextmanager
def supervising(watched: Watched, load: Watch, console: Console) -> Iterator[Supervisor]:
    """Report within this block: signals do not abort it. When it has ended, so have the load and the commands."""
    supervisor = Supervisor(watched, load, console)
    with handling_signals(supervisor.on_signal):
        try:
            yield supervisor
        finally:
            load.stop()
            supervisor.wait_for_commands()
