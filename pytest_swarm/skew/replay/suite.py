"""Runs the team's test command against a base URL, and collects the result of each test."""

from __future__ import annotations

import contextlib
import dataclasses
import os
import re
import shlex
import shutil
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from pytest_swarm.analysis.exceptions import errors_in
from pytest_swarm.audits.combinations import Outcome
from pytest_swarm.host.folders import scratch_folder
from pytest_swarm.measure.process import GRACE_SECONDS, RunningCommand
from pytest_swarm.runtime import case_times
from pytest_swarm.skew.replay import old_imports
from pytest_swarm.skew.replay.junit_results import Case, cases_in, combined

MAX_SECONDS = 900.0
WHOLE = "the test command"
"""The name of the test that stands for the command's exit status."""
_MAX_REPORT_BYTES = 50 * 1024 * 1024
_POLL_SECONDS = 0.02  # much less than a runner needs to start
_OUTPUT_BYTES = 64 * 1024
_ADDOPTS = re.compile(r"^addopts\b.*(?:\n[ \t].*)*", re.MULTILINE)
_OWN_REPORT = re.compile(r"--junit-?xml[= ]['\"]?([^\s'\";&|]+)")
_URL_VARIABLES = (
    *("BASE_URL", "PYTEST_BASE_URL", "PLAYWRIGHT_TEST_BASE_URL", "CYPRESS_BASE_URL"),
    *("HURL_VARIABLE_BASE_URL", "HURL_BASE_URL"),
)
_REPORT_VARIABLES = ("JUNIT_XML", "PLAYWRIGHT_JUNIT_OUTPUT_FILE", "PLAYWRIGHT_JUNIT_OUTPUT_NAME")


@dataclasses.dataclass(frozen=True)
class Suite:
    """The tests of one version."""

    command: str = dataclasses.field(repr=False)
    folder: Path | None = None
    is_new: bool = False
    only: Sequence[Case] | None = None
    """The tests to run, from an earlier run of this suite that `can_select`. The runner may add others."""
    timeout: float = MAX_SECONDS
    is_quiet: bool = False


@dataclasses.dataclass(frozen=True)
class SuiteRun:
    """`status` is None if the command was ended at its time limit. Without JUnit XML, `cases` has only WHOLE."""

    cases: list[Case]
    status: int | None
    seconds: float
    can_select: bool = False


RunSuite = Callable[[Suite, str], SuiteRun]


def run_suite(suite: Suite, base_url: str) -> SuiteRun:
    """Run a shell command. Its output goes to standard error, since standard output is reserved for the verdict."""
    with scratch_folder() as own:
        report, output, started = Path(own, "junit.xml"), Path(own, "output"), time.time()
        command, timeout, folder = suite.command, suite.timeout, suite.folder or Path.cwd()
        redirection = f"exec >{shlex.quote(str(output))} 2>&1" if suite.is_quiet else "exec >&2"
        variables = [*_variables(command, base_url, report, folder), *_export_variables(folder, own)]
        reports = _Reports([report, *map(folder.joinpath, _OWN_REPORT.findall(command))])
        script = f"{redirection}; cd {shlex.quote(str(folder))} || exit\n{command}"
        running, deadline = RunningCommand(["env", *variables, *_shell(command), script]), time.monotonic() + timeout
        try:
            while not (has_ended := running.wait(_POLL_SECONDS)) and time.monotonic() < deadline:
                reports.read()
            status = running.status if has_ended else None
            if status is None:
                running.interrupt()  # runners then report the tests that have finished
                running.wait(GRACE_SECONDS)
        finally:
            running.end()
        seconds = time.time() - started
        reports.read()
        cases = combined(reports.cases, base_url)
        if not cases or (status != 0 and all(each.outcome is not Outcome.FAILED for each in cases)):
            cases.append(_whole(status, timeout, output))
    return SuiteRun(cases, status, seconds)


def _shell(command: str) -> list[str]:
    """Several lines stop at the first that fails, as in a `run` step of GitHub Actions."""
    return [shutil.which("bash") or "sh", "-ec"] if "\n" in command.strip() else ["sh", "-c"]


def _export_variables(folder: Path, scratch: Path) -> list[str]:
    """Let an export of the old version use the working tree's environment, but not the code installed there."""
    export, working_tree = folder, Path.cwd()
    if export == working_tree:
        return []
    while export.parent.name == working_tree.parent.name != "":  # their roots have the same name
        export, working_tree = export.parent, working_tree.parent
    shutil.copy(old_imports.__file__, scratch / "sitecustomize.py")
    paths = os.pathsep.join(filter(None, [str(scratch), str(folder / "src"), os.environ.get("PYTHONPATH")]))
    roots = [f"{old_imports.WORKING_TREE}={working_tree}", f"{old_imports.EXPORT}={export}"]
    return ["UV_NO_SYNC=1", f"PYTHONPATH={paths}", *roots]


def _variables(command: str, base_url: str, report: Path, folder: Path) -> Iterator[str]:
    yield from (f"{name}={base_url}" for name in _URL_VARIABLES)
    yield from (f"{name}={report}" for name in _REPORT_VARIABLES)
    yield from (f"{name}=127.0.0.1,{os.environ.get(name, '')}".rstrip(",") for name in ("no_proxy", "NO_PROXY"))
    yield f"{case_times.VARIABLE}=1"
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


class _Reports:
    """Collects every version of the JUnit files, because each runner of a command overwrites the previous one's."""

    def __init__(self, files: list[Path]) -> None:
        self._seen = {file: _time_and_size(file) for file in files}
        self.cases: list[Case] = []

    def read(self) -> None:
        for file, seen in self._seen.items():
            written, size = self._seen[file] = _time_and_size(file)
            if (written, size) != seen and 0 < size <= _MAX_REPORT_BYTES:
                with contextlib.suppress(OSError):
                    self.cases += cases_in(file.read_bytes(), written)


def _time_and_size(file: Path) -> tuple[float, int]:
    try:
        status = file.stat()
    except OSError:
        return 0.0, 0
    return status.st_mtime, status.st_size


def _whole(status: int | None, timeout: float, output: Path) -> Case:
    if status == 0:
        return Case(WHOLE, Outcome.PASSED)
    line: list[str] = []
    with contextlib.suppress(OSError), output.open("rb") as file:
        file.seek(max(0, output.stat().st_size - _OUTPUT_BYTES))
        line = [*errors_in(file.read().decode(errors="replace").splitlines())][-1:]
    how = f"it did not end within {timeout:.0f} s" if status is None else f"exit status {status}"
    return Case(WHOLE, Outcome.FAILED, ": ".join([how, *line]))
