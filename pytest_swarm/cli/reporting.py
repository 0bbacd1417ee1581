"""Records the result of a command, decides its exit status, and writes its reports."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path

from pytest_swarm.host.entry_point import INTERRUPTED, UsageError
from pytest_swarm.host.error_format import format_error
from pytest_swarm.host.writable import write_problem
from pytest_swarm.measure.measurement import results_directory
from pytest_swarm.measure.result import MeasureConfig, Result, Status
from pytest_swarm.options import Options
from pytest_swarm.report.junit import figures_in, properties_of, write_junit, write_junit_error
from pytest_swarm.runtime.console import Console
from pytest_swarm.session.reports import write_reports
from pytest_swarm.session.session import Session, has_regressed, load_baseline

PASSED, FAILED, UNPROVEN = 0, 1, 6
"""Exit statuses. UNPROVEN is 6 because pytest uses 0 to 5."""


def exit_status(result: Result, *, if_invalid: int) -> int:
    """Return the exit status for a result. If the deploy command failed, return that command's status."""
    if result.change.was_interrupted:
        return INTERRUPTED
    statuses = {Status.PASSED: PASSED, Status.UNPROVEN: UNPROVEN, Status.INVALID: if_invalid}
    return result.change.exit_status or statuses.get(result.status, FAILED)


class Reporter:
    """Records and reports the results of one command. Raises UsageError up front if an output path is not writable."""

    def __init__(self, command: str, options: Options, console: Console, junit: Path | None = None) -> None:
        self.session = Session(options, console.progress, "--")
        self.console = console
        self._command = command
        self._junit = junit
        self._verdict = ""
        load_baseline(self.session)
        if junit is not None and (problem := write_problem(junit.parent)):
            raise UsageError(f"--junitxml is {str(junit)!r}: {problem}")

    def configure(self, scenario: str, name: str = "load1") -> MeasureConfig:
        options = self.session.options
        results = results_directory((options.report_dir or Path.cwd()).resolve(), scenario, name)
        return MeasureConfig(scenario, results, options.loss_budget, name)

    def record(self, result: Result, status: int, verdict: Sequence[str]) -> int:
        """Add the command's only result, and return the exit status after the comparison with the baseline."""
        session = self.session
        session.runs.append(result)
        for name, figures in figures_in(properties_of([result])).items():
            session.figures[f"{result.config.scenario} {name}"] = figures
        status = status or FAILED if has_regressed(session) else status
        session.any_failed = session.has_failed = status != PASSED
        self._verdict = "\n".join(verdict)
        if session.has_failed:
            self.console.stop_being_quiet()
        return status

    def write(self, status: int) -> int:
        """Write each report that can be written, and return the final exit status."""
        self.session.has_failed = status != PASSED
        # JUnit comes last, because a report that cannot be written changes the status.
        for lines in (write_reports(self.session, has_figures=False), self._write_junit()):
            try:
                self.console.result(line for line in lines if not self.console.is_quiet)
            except* OSError as errors:
                status = self.fail(format_error(errors), status or FAILED)
        return status

    def fail(self, message: str, status: int) -> int:
        """Print an error in one line, and return the status."""
        self.console.stop_being_quiet()
        self.console.alert(message := " ".join(message.split()))
        self.session.has_failed, self._verdict = True, f"{self._verdict}\n{message}".strip()
        if self._junit is not None and not self.session.runs:
            write_junit_error(self._junit, self._command, message)
        return status

    def _write_junit(self) -> Iterator[str]:
        if self._junit is not None and not self.session.runs:
            write_junit_error(self._junit, self._command, "\n".join(self.console.results))
        elif self._junit is not None:
            (result,) = self.session.runs
            failure = self._verdict if self.session.has_failed else ""
            write_junit(self._junit, self._command, result.address or result.config.scenario, result, failure)
            yield f"written: {self._junit}"
