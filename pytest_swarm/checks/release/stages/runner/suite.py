"""Runs the team's test command against a base URL, and collects the result of each test."""

from __future__ import annotations

import contextlib
import dataclasses
import os
import re
import shlex
import shutil
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path, PurePath

from pytest_swarm.analysis.audits.release.combinations import Outcome
from pytest_swarm.analysis.audits.release.skew import WHOLE_COMMAND
from pytest_swarm.analysis.log_errors import errors_in
from pytest_swarm.checks.release.stages.runner import old_imports, runner_hooks
from pytest_swarm.checks.release.stages.runner.junit_results import Case, combined, reported
from pytest_swarm.checks.release.stages.runner.places import place_in
from pytest_swarm.measure.process import GRACE_SECONDS, RunningCommand
from pytest_swarm.runtime.host.folders import scratch_folder

MAX_SECONDS = 900.0
# The contents of a run's folder.
REPORT = "junit.xml"
HOOKS = "hooks"
OUTPUT = "output"
_MAX_REPORT_BYTES = 50 * 1024 * 1024
_POLL_SECONDS = 0.02  # much less than a runner needs to start
_OUTPUT_BYTES = 64 * 1024
_PYTEST_FILES = ("pytest.ini", ".pytest.ini", "pytest.toml", ".pytest.toml", "pyproject.toml", "tox.ini", "setup.cfg")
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
    """The results of one run. `status` is None after a timeout. Without JUnit XML, `cases` has only WHOLE_COMMAND."""

    cases: list[Case]
    status: int | None
    seconds: float
    can_select: bool = False


RunSuite = Callable[[Suite, str], SuiteRun]


def run_suite(suite: Suite, base_url: str, environment: Mapping[str, str] | None = None) -> SuiteRun:
    """Run a shell command. Its output goes to standard error, since standard output is reserved for the verdict."""
    with scratch_folder() as own:
        command = suite.command
        folder = suite.folder or Path.cwd()
        added = {**(environment or {}), **_export_variables(folder, own)}
        added |= variables(command, base_url, own, folder, {**os.environ, **added})
        results = Results(suite, own, [folder / name for name in _OWN_REPORT.findall(command)])
        script = f"exec >>{shlex.quote(str(own / OUTPUT))} 2>&1; cd {shlex.quote(str(folder))} || exit\n{command}"
        running = RunningCommand(["env", *map("=".join, added.items()), *_shell(command), script])
        deadline = time.monotonic() + suite.timeout
        try:
            while not (has_ended := running.wait(_POLL_SECONDS)) and time.monotonic() < deadline:
                results.read()
            status = running.status if has_ended else None
            if status is None:
                running.interrupt()  # runners then report the tests that have finished
                running.wait(GRACE_SECONDS)
        finally:
            running.end()
        return results.finish(status, base_url)


def _shell(command: str) -> list[str]:
    """Return the shell for a command. Several lines stop at the first failure, as in a GitHub Actions `run` step."""
    return [shutil.which("bash") or "sh", "-ec"] if "\n" in command.strip() else ["sh", "-c"]


def _export_variables(folder: Path, scratch: Path) -> dict[str, str]:
    """Let an export of the old version use the working tree's environment, but not the code installed there."""
    export = folder
    working_tree = Path.cwd()
    if export == working_tree:
        return {}
    while export.parent.name == working_tree.parent.name != "":  # their roots have the same name
        export = export.parent
        working_tree = working_tree.parent
    shutil.copy(old_imports.__file__, scratch / "sitecustomize.py")
    paths = os.pathsep.join(filter(None, [str(scratch), str(folder / "src"), os.environ.get("PYTHONPATH")]))
    roots = {old_imports.WORKING_TREE: str(working_tree), old_imports.EXPORT: str(export)}
    return {"UV_NO_SYNC": "1", "PYTHONPATH": paths, **roots}


def variables(command: str, base_url: str, own: PurePath, folder: Path, inherited: Mapping[str, str]) -> dict[str, str]:
    """Return what to add to the environment of a command that sees its run's folder at `own`."""
    report = own / REPORT
    given = inherited.get("PYTEST_ADDOPTS", "")
    options = [] if "no:junitxml" in given + command else [f"--junitxml={report}"]
    # A command that replaces PYTHONPATH hides our hook, and its tests must still not reach their own site.
    if base_url and ("--base-url" in given or _mentions_base_url(folder)):
        options.append(f"--base-url={base_url}")
    return {
        **dict.fromkeys(_URL_VARIABLES if base_url else (), base_url),
        **dict.fromkeys(_REPORT_VARIABLES, str(report)),
        **{name: f"127.0.0.1,{inherited.get(name, '')}".rstrip(",") for name in ("no_proxy", "NO_PROXY")},
        **runner_hooks.variables(own / HOOKS, base_url, inherited),
        "PYTEST_ADDOPTS": f"{given} {shlex.join(options)} --maxfail=0",
    }


def _mentions_base_url(folder: Path) -> bool:
    """Whether a line of pytest's configuration, other than a comment, has the option."""
    for name in _PYTEST_FILES:
        with contextlib.suppress(OSError):
            for line in (folder / name).read_text(errors="replace").splitlines():
                if "--base-url" in line.partition("#")[0]:
                    return True
    return False


class Results:
    """Prepares the folder of one run, and collects what the command writes there and to its own reports."""

    def __init__(self, suite: Suite, own: Path, reports: Sequence[Path] = ()) -> None:
        runner_hooks.install(own / HOOKS, suite.only)
        self._suite = suite
        self._own = own
        self._reports = [own / REPORT, *reports]
        self._seen = {file: _time_and_size(file) for file in self._files()}
        self._documents: list[tuple[float, bytes]] = []
        self._started = time.monotonic()
        self._shown = 0

    def read(self) -> None:
        """Keep every version of the JUnit files, because each runner of a command overwrites the previous one's."""
        for file in self._files():
            written, size = state = _time_and_size(file)
            if state != self._seen.get(file) and 0 < size <= _MAX_REPORT_BYTES:
                with contextlib.suppress(OSError):
                    self._documents.append((written, file.read_bytes()))
            self._seen[file] = state
        if not self._suite.is_quiet:
            with contextlib.suppress(OSError), (self._own / OUTPUT).open("rb") as output:
                output.seek(self._shown)
                with open(2, "wb", closefd=False) as stderr:
                    shutil.copyfileobj(output, stderr)
                self._shown = output.tell()

    def finish(self, status: int | None, base_url: str) -> SuiteRun:
        seconds = time.monotonic() - self._started
        self.read()
        cases = combined(reported(runner_hooks.records(self._own / HOOKS), self._documents), base_url)
        if not cases or (status != 0 and all(case.outcome is not Outcome.FAILED for case in cases)):
            cases.append(_whole(status, self._suite.timeout, self._own / OUTPUT))
        return SuiteRun(cases, status, seconds, can_select=any(case.selectors for case in cases))

    def _files(self) -> Iterator[Path]:
        for report in self._reports:
            with contextlib.suppress(OSError):  # a runner may empty its folder meanwhile
                yield from report.rglob("*.xml") if report.is_dir() else [report]


def _time_and_size(file: Path) -> tuple[float, int]:
    try:
        status = file.stat()
    except OSError:
        return 0.0, 0
    return status.st_mtime, status.st_size


def _whole(status: int | None, timeout: float, output: Path) -> Case:
    if status == 0:
        return Case(WHOLE_COMMAND, Outcome.PASSED)
    text = ""
    with contextlib.suppress(OSError), output.open("rb") as file:
        file.seek(max(0, output.stat().st_size - _OUTPUT_BYTES))
        text = file.read().decode(errors="replace")
    line = [*errors_in(text.splitlines())][-1:]
    how = f"it did not end within {timeout:.0f} s" if status is None else f"exit status {status}"
    return Case(WHOLE_COMMAND, Outcome.FAILED, ": ".join([how, *line]), place=place_in(text))
