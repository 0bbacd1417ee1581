"""A deploy command as the change of a measurement, with its automatic rollback and its signal handling.

Once the deploy has begun, a failure of the measurement neither stops it nor prevents the verdict. Signals
raise no exceptions: they are forwarded to the command at once, and shorten the waits.

- The first SIGINT interrupts the deploy. The load continues, to show what a half-done deploy leaves behind.
- SIGTERM, SIGHUP or a second SIGINT stop the load now, because SIGKILL may follow within seconds. The reports are
  written before the command is waited for.
- Any signal ends the replay that follows the deploy.
- Only Ctrl-C on a terminal, or a second SIGINT, ends a running undo (the rollback command of `--undo`).
"""

from __future__ import annotations

import contextlib
import math
import signal
import time
from collections.abc import Callable, Sequence

from pytest_swarm.analysis.budget import Verdict
from pytest_swarm.analysis.ledger import LedgerError
from pytest_swarm.load.generator import cooldown_for
from pytest_swarm.measure.process import CannotRun, RunningCommand, display_name, gets_ctrl_c
from pytest_swarm.measure.result import SURVIVED, ChangeOutcome, Undo
from pytest_swarm.runtime.console import Console
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.signals import handling_signals
from pytest_swarm.watch import undo_command
from pytest_swarm.watch.undo import have_ended
from pytest_swarm.watch.url_target import UrlTarget

_POLL_SECONDS = 0.05
_CHECK_SECONDS = 0.25
_HEARTBEAT_SECONDS = 0.4
"""A running load generator records a request at least this often, if only to the control target."""
_URGENT_DRAIN_SECONDS = 0.5
"""How long in-flight requests are waited for when this process is about to be killed."""
_STOP_MARGIN_SECONDS = 30.0
_MAX_INTERRUPTS = 2
"""A further SIGINT raises KeyboardInterrupt, and no report is written."""


class DeployCommand:
    """Runs `command`, and the shell command `undo` if the budget breaks.

    The caller must write the reports before it calls `close`, after which a signal can abort this process again.
    """

    _target: UrlTarget

    def __init__(self, command: Sequence[str], undo: str, console: Console) -> None:
        self._command = command
        self._undo_command = undo
        self._console = console
        self._signal_handlers = contextlib.ExitStack()
        self._signals: list[signal.Signals] = []
        self._deploy: RunningCommand | None = None
        self._undo: RunningCommand | None = None
        self._undo_deadline = math.inf
        self._undo_failure = ""
        self._undo_result: Undo | None = None
        self._has_finished = self._is_half_done = self._has_survived = self._is_stopping = False
        self._undo_outlasts_load = self._is_interruptible = False
        self._next_check = self._measured_until = 0.0
        self._broken_limits: Sequence[Verdict] = ()
        self._load_failure = ""

    @property
    def has_started(self) -> bool:
        return self._deploy is not None

    def __call__(self, target: UrlTarget) -> ChangeOutcome:
        """Run the deploy, and end the load. Raises CannotRun."""
        self._target = target
        self._signal_handlers.enter_context(handling_signals(self._on_signal))
        deploy = self._deploy = RunningCommand(self._command)
        for number in self._signals.copy():
            self._forward(number)
        self._wait(lambda: deploy.wait(0) or bool(self._broken_limits))
        status = deploy.status or 0
        if not self._broken_limits:
            self._end_deploy()
            self._cool_down()
        self._undo_result = self._roll_back(deploy) if self._broken_limits else None
        is_complete = self._stop_load()
        self._console.progress.clear()
        return ChangeOutcome(
            command=display_name(self._command),
            exit_status=status,
            was_interrupted=bool(self._signals),
            is_half_done=self._is_half_done,
            has_survived=self._has_survived,
            undo=self._undo_result,
            cut_short=self._load_failure or ("" if is_complete else "the run was interrupted"),
        )

    def run_until_signal(self, work: Callable[[], object]) -> bool:
        """Run work that follows the deploy, and return whether it ended before any signal."""
        with contextlib.suppress(KeyboardInterrupt):
            try:
                self._is_interruptible = True
                if not self._signals:
                    work()
            finally:
                self._is_interruptible = False
        return not self._signals

    def close(self) -> None:
        """Wait for the commands that still run after the report, and restore the signal handlers."""
        with self._signal_handlers:
            if self._deploy is not None:
                # Even after an error of ours, a deploy that was not interrupted runs to its end.
                self._deploy.wait(math.inf)
            if self._undo is not None and self._undo_result is not None and self._undo_outlasts_load:
                while not self._has_undo_ended(self._undo):
                    time.sleep(_POLL_SECONDS)
                self._console.alert(f"`{self._undo_result.command}` {self._failure_of(self._undo) or 'has finished'}")

    @property
    def _must_stop_now(self) -> bool:
        return self._signals not in ([], [signal.SIGINT])

    @property
    def _may_undo(self) -> bool:
        return bool(self._undo_command) and not (self._broken_limits or self._signals or self._load_failure)

    def _on_signal(self, number: signal.Signals) -> None:
        self._signals.append(number)
        if self._signals.count(signal.SIGINT) > _MAX_INTERRUPTS or (self._is_interruptible and len(self._signals) == 1):
            raise KeyboardInterrupt
        self._forward(number)

    def _forward(self, number: signal.Signals) -> None:
        is_interrupt = number == signal.SIGINT
        if self._undo is not None:
            if is_interrupt and (gets_ctrl_c() or self._signals.count(number) > 1) and self._undo.status is None:
                self._undo_failure = "was interrupted"
                self._undo.interrupt()
        elif self._deploy is not None and not self._has_finished:
            self._is_half_done = True
            if is_interrupt:
                self._deploy.interrupt()
            else:
                self._deploy.terminate()

    def _end_deploy(self) -> None:
        self._has_finished = True
        self._target.end_deploy()

    def _wait(self, is_done: Callable[[], bool], seconds: float = math.inf) -> None:
        """Monitor the load and the budget until `is_done()`, the timeout, or a signal that stops the load."""
        deadline = time.monotonic() + seconds
        while not (is_done() or self._must_stop_now or time.monotonic() >= deadline):
            if time.monotonic() >= self._next_check:
                self._check()
                self._next_check = time.monotonic() + _CHECK_SECONDS
            else:
                time.sleep(_POLL_SECONDS)

    def _check(self, *, is_final: bool = False) -> None:
        if self._load_failure:
            return
        try:
            failure = self._target.generator.failure()
            self._measured_until = self._target.generator.measured_until().time
            if self._is_stopping:
                failure = "" if self._target.generator.has_output else failure
            elif self._may_undo:
                self._broken_limits = self._target.broken_now()
                if is_final and not (self._broken_limits or failure):
                    self._broken_limits = self._target.broken_in_the_end()
        except (OSError, ValueError, LedgerError) as error:
            failure = f"the load's files cannot be used: {one_line(error)}"
        if failure:
            undo = ", --undo is off" if self._may_undo else ""
            deploy = "" if self._has_finished or self._broken_limits else ", and the deploy continues"
            self._console.alert(f"warning: {failure}: no more requests are measured{undo}{deploy}")
            self._load_failure = f"{failure}, {time.time() - self._target.deploy.started:.1f} s after the command began"

    def _cool_down(self) -> None:
        target = self._target
        after = self._target.options.after
        if self._is_half_done:
            self._keep_sending("the command was interrupted; ", lambda: False)
        elif not self._may_undo:
            self._keep_sending("the command has ended; ", lambda: bool(self._signals))
        else:
            self._console.progress(f"the command has ended; sending requests for another {after:g} s")
            # The verdict leaves out later requests: they could break the budget after the last check.
            until = target.counted_until = target.deploy.finished + after
            reader = target.generator.reader
            earlier = reader.counts().total() if time.time() < until else 0
            self._wait(
                lambda: (
                    not self._may_undo or (time.time() > until and have_ended(reader.records(earlier), until, earlier))
                ),
                after + target.workload.request_timeout,
            )
            self._check(is_final=True)

    def _keep_sending(self, prefix: str, is_done: Callable[[], bool]) -> None:
        if self._must_stop_now or self._load_failure:
            return
        after = self._target.options.after
        self._console.progress(f"{prefix}sending requests for another {after:g} s")
        seconds = cooldown_for(self._target.generator.reader.records(), after)
        end = time.time() + seconds

        def has_cooled_down() -> bool:
            # The clock alone does not tell: a stalled load generator has sent nothing during that time.
            return time.time() >= end and self._measured_until >= end - _HEARTBEAT_SECONDS

        timeout = seconds + self._target.workload.request_timeout
        self._wait(lambda: bool(self._load_failure) or is_done() or has_cooled_down(), timeout)

    def _roll_back(self, deploy: RunningCommand) -> Undo:
        broke = time.time()
        self._target.counted_until = math.inf
        name = undo_command.display_name(self._undo_command)
        self._console.alert(
            f"note: the budget broke ({'; '.join(map(str, self._broken_limits))}), so `{name}` runs now"
        )
        # No signal cuts this wait short: the undo must not overlap the deploy, and must not be skipped.
        if not deploy.end():
            self._has_survived = True
            self._console.alert(f"warning: {SURVIVED}")
        self._end_deploy()
        started = time.time()
        self._undo_deadline = time.monotonic() + undo_command.TIMEOUT_SECONDS
        try:
            undo = self._undo = undo_command.start(self._undo_command)
        except CannotRun as error:
            return Undo(name, self._broken_limits, broke, started, time.time(), f"could not run: {error}")
        self._wait(lambda: self._has_undo_ended(undo))
        self._undo_outlasts_load = undo.status is None and not self._undo_failure
        undone = Undo(name, self._broken_limits, broke, started, time.time(), self._failure_of(undo))
        self._keep_sending("", lambda: bool(self._signals))
        return undone

    def _has_undo_ended(self, undo: RunningCommand) -> bool:
        if time.monotonic() > self._undo_deadline and undo.status is None:
            self._undo_failure = "timed out and was terminated"
            undo.terminate()
        return undo.wait(0)

    def _failure_of(self, undo: RunningCommand) -> str:
        status = undo.status
        if self._undo_failure or status is None:
            return self._undo_failure or "was still running"
        return f"failed with status {status}" if status else ""

    def _stop_load(self) -> bool:
        """Let the in-flight requests end, and return whether all of them have."""
        generator = self._target.generator
        self._is_stopping = True
        try:
            self._target.stop_sending()
        except OSError as error:
            self._load_failure = self._load_failure or one_line(error)
        timeout = self._target.workload.request_timeout + _STOP_MARGIN_SECONDS
        self._wait(lambda: generator.has_output or bool(self._load_failure), timeout)
        deadline = time.monotonic() + _URGENT_DRAIN_SECONDS
        while not generator.has_output and not self._load_failure and time.monotonic() < deadline:
            time.sleep(_POLL_SECONDS)
        if not (generator.has_output or self._load_failure or self._must_stop_now):
            self._load_failure = f"the load generator did not stop within {timeout:g} s"
        return generator.has_output
