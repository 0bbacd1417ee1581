"""Records the result of a command, decides its exit status, and writes its reports."""

from __future__ import annotations

from pathlib import Path

from pytest_swarm.analysis.audits.release.release import VersionNames
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.checks.registry import checks_for
from pytest_swarm.checks.shutdown.check import ShutdownCheck
from pytest_swarm.checks.writes.check import WritesCheck
from pytest_swarm.cluster.logs.log_archive import LOGS_FOLDER
from pytest_swarm.measure.check import Check
from pytest_swarm.measure.result import MeasureConfig, Result, Status
from pytest_swarm.measure.results_folder import results_directory
from pytest_swarm.options import Options
from pytest_swarm.report.junit import figures_in, properties_of, write_junit, write_junit_error, write_junit_pass
from pytest_swarm.runtime.console import Console
from pytest_swarm.runtime.errors import message_of
from pytest_swarm.runtime.host.entry_point import INTERRUPTED, UsageError
from pytest_swarm.runtime.host.error_format import format_error
from pytest_swarm.runtime.host.writable import write_problem
from pytest_swarm.runtime.messages import KEYWORDS, Dialect
from pytest_swarm.session.comparison import has_regressed, load_baseline
from pytest_swarm.session.reports import remove_reports, write_reports
from pytest_swarm.session.session import Session
from pytest_swarm.stack.changes import NothingToRelease
from pytest_swarm.verdict.conclusion import verdict_of
from pytest_swarm.verdict.model import Conclusion, Evidence, Problem, Word
from pytest_swarm.verdict.text import brief, quiet, unabridged, warnings
from pytest_swarm.verdict.wording import sentence
from pytest_swarm.watch.verdict import DeployExplainer

PASSED = 0
FAILED = 1
UNPROVEN = 6
"""Exit statuses. UNPROVEN is 6 because pytest uses 0 to 5."""


def exit_status(result: Result, *, if_invalid: int) -> int:
    """Return the exit status for a result. If the deploy command failed, return that command's status."""
    if result.change.was_interrupted:
        return INTERRUPTED
    statuses = {Status.PASSED: PASSED, Status.UNPROVEN: UNPROVEN, Status.INVALID: if_invalid}
    return result.change.exit_status or statuses.get(result.status, FAILED)


def add_result(session: Session, result: Result) -> str:
    """Add a result for the reports and, if it is valid, for the baselines. Return its name in a baseline."""
    name = f"{result.config.scenario} {result.config.name}"
    session.runs.append(result)
    for figures in figures_in(properties_of([result])).values():
        session.figures[name] = figures
    return name


class Reporter:
    """Records and reports the results of one command. Raises UsageError up front if an output path is not writable."""

    def __init__(
        self, command: str, options: Options, console: Console, junit: Path | None = None, dialect: Dialect = KEYWORDS
    ) -> None:
        self.session = Session(options, console.progress, dialect)
        self.console = console
        self.names: VersionNames | None = None
        self._command = command
        self._junit = junit
        self._verdict = ""
        self._results: Path | None = None  # the folder of the latest run
        load_baseline(self.session)
        if junit is not None and (problem := write_problem(junit.parent)):
            raise UsageError(f"--junitxml is {str(junit)!r}: {problem}")
        if junit is not None and junit.is_dir():
            raise UsageError(f"--junitxml is {str(junit)!r}: that is a folder; name a file")
        if self.session.report_dir is not None:
            remove_reports(self.session.report_dir)

    def configure(self, scenario: str, name: str = "load1") -> MeasureConfig:
        self._results = results_directory(self._report_dir, scenario, name)
        budget = self.session.options.budget
        return MeasureConfig(scenario, self._results, budget, name, names=self.names, explainers=(DeployExplainer(),))

    def checks_for(self, workload: LoadSettings) -> list[Check]:
        """Return the checks of the command's measurement. Only `check` tests the shutdown."""
        if self._command == "skew":
            # This command cannot read writes back, so the warning about responses with status 202 does not apply.
            return [check for check in checks_for(workload) if not isinstance(check, WritesCheck)]
        shutdown = ShutdownCheck(is_turned_off=self.session.options.no_shutdown_check)
        return checks_for(workload, shutdown if self._command == "check" else None)

    def record(self, result: Result, status: int) -> int:
        """Add the command's only result, and print its verdict. Return the exit status, which a baseline may change."""
        session = self.session
        name = add_result(session, result)
        if has_regressed(session) and session.comparison is not None:
            session.regressions = [*session.comparison.regressions_of(name), *session.comparison.obstacles]
            status = status or FAILED
        session.any_failed = session.has_failed = status != PASSED
        if session.has_failed:
            self.console.stop_being_quiet()
        self._print_verdict(result)
        return status

    def unproven(self, message: str) -> int:
        """Print the verdict of a command that ended before the change, and return its exit status."""
        return self._print_early(Word.UNPROVEN, message, UNPROVEN, "nothing was updated")

    def nothing_to_release(self, found: NothingToRelease) -> int:
        """Print the verdict of a release that changes no service, and return its exit status."""
        if found.doubt:
            doubt = message_of(found, self.session.dialect)
            return self._print_early(Word.UNPROVEN, doubt, UNPROVEN, found.subject, found.commits)
        passed = Conclusion(
            result=Word.PASSED,
            subject=found.subject,
            totals=sentence(str(found)),
            notes=found.notes,
            commits=found.commits,
        )
        self.session.early_pass = passed
        self.session.early_verdict = passed, []
        self._verdict = "\n".join(unabridged(passed, []))
        self.console.result(brief(passed, [], self._page))
        return PASSED

    def invalid(self, message: str) -> int:
        return self._print_early(Word.INVALID, message, FAILED)

    def _print_early(
        self, word: Word, message: str, status: int, subject: str = "", commits: tuple[str, ...] = ()
    ) -> int:
        self.session.any_failed = True
        message = self.names.apply(message) if self.names else message
        title, *log = message.strip().splitlines() or ["the command ended without a result"]
        problem = Problem(code=word, title=title, evidence=tuple(Evidence("log", line) for line in log if line.strip()))
        if self.names and self.names.commits:
            commits = self.names.commits.lines()
        conclusion = Conclusion(result=word, subject=subject, commits=commits)
        self.session.early_verdict = conclusion, [problem]
        self.console.result(brief(conclusion, [problem], logs=_logs_in(self._results)))
        return status

    def _print_verdict(self, result: Result) -> None:
        conclusion, problems = verdict_of(result, self.session.dialect, self.session.regressions)
        for line in warnings(conclusion, problems):
            self.console.alert(line)
        lines = brief(conclusion, problems, self._page, _logs_in(result.config.results))
        self.console.result(quiet(conclusion) if self.console.is_quiet else lines)
        whole = [*unabridged(conclusion, problems), *conclusion.override.splitlines()]
        self._verdict = "\n".join([result.verdict(self.session.dialect), *whole])

    @property
    def _page(self) -> str:
        return _shown(self._report_dir / "report.html") if self.session.options.report_dir else ""

    @property
    def _report_dir(self) -> Path:
        return self.session.report_dir or Path.cwd().resolve()

    def write(self, status: int) -> int:
        """Write each report that can be written, and return the final exit status."""
        self.session.has_failed = status != PASSED
        try:
            lines = write_reports(self.session, has_figures=False, has_paths=not self._verdict)
            self.console.result(line for line in lines if not self.console.is_quiet)
        except* OSError as errors:
            status = self.fail(format_error(errors), status or FAILED)
        # JUnit comes last, because a report that cannot be written changes the status.
        try:
            self._write_junit()
        except OSError as error:
            status = self.fail(format_error(error), status or FAILED)
        return status

    def fail(self, message: str, status: int) -> int:
        """Print an error in one line, and return the status."""
        self.console.stop_being_quiet()
        self.console.alert(message := " ".join(message.split()))
        self.session.has_failed = True
        self._verdict = f"{self._verdict}\n{message}".strip()
        if self._junit is not None and not self.session.runs:
            write_junit_error(self._junit, self._command, message)
        return status

    def _write_junit(self) -> None:
        if self._junit is not None and self.session.early_pass:
            if not self.session.has_failed:  # otherwise `fail` has written the error
                write_junit_pass(self._junit, self._command, self._verdict)
        elif self._junit is not None and not self.session.runs:
            write_junit_error(self._junit, self._command, "\n".join(self.console.results))
        elif self._junit is not None:
            (result,) = self.session.runs
            failure = self._verdict if self.session.has_failed else ""
            write_junit(self._junit, self._command, result.address or result.config.scenario, result, failure)


def _logs_in(results: Path | None) -> str:
    return _shown(results / LOGS_FOLDER) if results and (results / LOGS_FOLDER).is_dir() else ""


def _shown(path: Path) -> str:
    """Return a path relative to the working directory if it is within it."""
    here = Path.cwd()
    return str(path.relative_to(here) if path.is_relative_to(here) else path)
