"""Runs the team's test command against a base URL, and collects the result of each test."""

from __future__ import annotations

import contextlib
import dataclasses
import os
import re
import shlex
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from pytest_swarm.analysis.exceptions import errors_in
from pytest_swarm.audits.combinations import Outcome
from pytest_swarm.measure.process import GRACE_SECONDS, RunningCommand
from pytest_swarm.runtime import case_times
from pytest_swarm.skew.replay.junit_results import Case, cases_in

MAX_SECONDS = 900.0
WHOLE = "the test command"
"""The name of the test that stands for the command's exit status."""
_MAX_REPORT_BYTES = 50 * 1024 * 1024
_CLOCK_TICK_SECONDS = 0.02  # a file's time comes from a coarser clock
_OUTPUT_BYTES = 64 * 1024
_ADDOPTS = re.compile(r"^addopts\b.*(?:\n[ \t].*)*", re.MULTILINE)
_OWN_REPORT = re.compile(r"--junit-?xml[= ]['\"]?([^\s'\";&|]+)")
_URL_VARIABLES = (
    *("BASE_URL", "PYTEST_BASE_URL", "PLAYWRIGHT_TEST_BASE_URL", "CYPRESS_BASE_URL"),
    *("HURL_VARIABLE_BASE_URL", "HURL_BASE_URL"),
)
_REPORT_VARIABLES = ("JUNIT_XML", "PLAYWRIGHT_JUNIT_OUTPUT_FILE", "PLAYWRIGHT_JUNIT_OUTPUT_NAME")


@dataclasses.dataclass(frozen=True)
class SuiteRun:
    """`status` is None if the command was ended at its time limit. Without JUnit XML, `cases` has only WHOLE."""

    cases: list[Case]
    status: int | None
    seconds: float


def run_suite(
    command: str, base_url: str, timeout: float = MAX_SECONDS, *, folder: Path | None = None, is_quiet: bool = False
) -> SuiteRun:
    """Run a shell command. Its output goes to standard error, since standard output is reserved for the verdict."""
    with tempfile.TemporaryDirectory(prefix="swarm-rollout-tests-") as own:
        report, output, started = Path(own, "junit.xml"), Path(own, "output"), time.time()
        folder = folder or Path.cwd()
        redirection = f"exec >{shlex.quote(str(output))} 2>&1" if is_quiet else "exec >&2"
        variables = _variables(command, base_url, report, folder)
        running = RunningCommand(
            ["env", *variables, "sh", "-c", f"{redirection}; cd {shlex.quote(str(folder))} || exit\n{command}"]
        )
        try:
            status = running.status if running.wait(timeout) else None
            if status is None:
                running.interrupt()  # runners then report the tests that have finished
                running.wait(GRACE_SECONDS)
        finally:
            running.end()
        seconds = time.time() - started
        cases = _read_cases([report, *map(folder.joinpath, _OWN_REPORT.findall(command))], started)
        if not cases or (status != 0 and all(each.outcome is not Outcome.FAILED for each in cases)):
            cases.append(_whole(status, timeout, output))
    return SuiteRun(cases, status, seconds)


def _variables(command: str, base_url: str, report: Path, folder: Path) -> Iterator[str]:
    yield from (f"{name}={base_url}" for name in _URL_VARIABLES)
    yield from (f"{name}={report}" for name in _REPORT_VARIABLES)
    yield from (f"{name}=127.0.0.1,{os.environ.get(name, '')}".rstrip(",") for name in ("no_proxy", "NO_PROXY"))
    yield f"{case_times.VARIABLE}=1"
    if folder != Path.cwd():  # an export of the old version, which borrows the working tree's environment
        yield "UV_NO_SYNC=1"
        yield f"PYTHONPATH={os.pathsep.join(filter(None, [str(folder / 'src'), os.environ.get('PYTHONPATH')]))}"
    configured = " ".join(_pytest_options(folder))
    # Without their plugins, these options would be errors.
    options = [] if "no:junitxml" in configured + command else [f"--junitxml={report}"]
    if "--base-url" in configured:  # it wins over PYTEST_BASE_URL, and would send the tests to another site
        options.append(f"--base-url={base_url}")
    yield f"PYTEST_ADDOPTS={os.environ.get('PYTEST_ADDOPTS', '')} {shlex.join(options)}"


def _pytest_options(folder: Path) -> Iterator[str]:
    yield os.environ.get("PYTEST_ADDOPTS", "")
    for name in ("pytest.ini", "pytest.toml", "pyproject.toml", "tox.ini", "setup.cfg"):
        with contextlib.suppress(OSError):
            yield from _ADDOPTS.findall((folder / name).read_text(errors="replace"))


def _read_cases(reports: list[Path], started: float) -> list[Case]:
    """Read the first report that this run has written."""
    for report in reports:
        with contextlib.suppress(OSError):
            if (
                found := report.stat()
            ).st_mtime >= started - _CLOCK_TICK_SECONDS and found.st_size <= _MAX_REPORT_BYTES:
                return cases_in(report.read_bytes(), found.st_mtime)
    return []


def _whole(status: int | None, timeout: float, output: Path) -> Case:
    if status == 0:
        return Case(WHOLE, Outcome.PASSED)
    line: list[str] = []
    with contextlib.suppress(OSError), output.open("rb") as file:
        file.seek(max(0, output.stat().st_size - _OUTPUT_BYTES))
        line = [*errors_in(file.read().decode(errors="replace").splitlines())][-1:]
    how = f"it did not end within {timeout:.0f} s" if status is None else f"exit status {status}"
    return Case(WHOLE, Outcome.FAILED, ": ".join([how, *line]))
