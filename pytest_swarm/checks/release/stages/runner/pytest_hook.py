"""A plugin for the team's pytest, which selects tests and records their results: see `runner_hooks.py`.

It runs in the tests' own interpreter, which may be older than ours, and may not have this package.
"""

# No `from __future__ import annotations`, which Python 3.6 does not support.
import json
import os
import re
import traceback
import uuid
from typing import Any
from urllib.parse import urlsplit

import pluggy

FOLDER = "SWARM_ROLLOUT_HOOKS"
BASE_URL = "SWARM_ROLLOUT_BASE_URL"
_NAME = "swarm-rollout-results"
_NO_TESTS = 5
_hook = pluggy.HookimplMarker("pytest")


@_hook(tryfirst=True)
def pytest_cmdline_main(config: Any) -> None:
    """Replace the tests' --base-url, which may name a real site, before any `pytest_configure` reads it."""
    own = getattr(config.option, "base_url", None)
    ours = os.environ.get(BASE_URL)
    if not isinstance(own, str) or not ours:
        return
    if own == ours:  # from PYTEST_ADDOPTS, which hides the path of the configured URL
        configured = re.findall(r"--base-url[= ](\S+)", " ".join(config.getini("addopts")))
        own = configured[-1] if configured else own
    config.option.base_url = ours + (urlsplit(own).path if "://" in own and own != ours else "")


@_hook(tryfirst=True)
def pytest_configure(config: Any) -> None:
    folder = os.environ.get(FOLDER, "")
    is_started_by_a_test = os.environ.get("PYTEST_CURRENT_TEST")
    if os.access(folder, os.W_OK) and not is_started_by_a_test and not config.pluginmanager.has_plugin(_NAME):
        config.pluginmanager.register(_Results(config, folder), _NAME)


class _Results:
    def __init__(self, config: Any, folder: str) -> None:
        self._config = config
        self._reports: dict[str, list[Any]] = {}
        self._file = os.path.join(folder, f"{uuid.uuid4().hex}.jsonl")
        self._open = open  # a test may patch it
        with open(os.path.join(folder, "only.json"), encoding="utf-8") as file:
            self._only = json.load(file)
        config.option.maxfail = 0  # an outdated test must not hide the later ones
        if self._only is not None:
            config.option.cov_fail_under = config.known_args_namespace.cov_fail_under = 0

    @_hook(hookwrapper=True)
    def pytest_collection_modifyitems(self, items: Any) -> Any:
        yield
        if self._only is None:
            return
        wanted = set(self._only)
        # A parameter may differ in every run, as the port does. Its function then runs with all parameters.
        wanted |= {selector.partition("[")[0] for selector in wanted - {item.nodeid for item in items}}

        def is_wanted(item: Any) -> bool:
            return item.nodeid.partition("[")[0] in wanted or any(node.nodeid in wanted for node in item.listchain())

        self._config.hook.pytest_deselected(items=[item for item in items if not is_wanted(item)])
        items[:] = filter(is_wanted, items)

    @_hook(hookwrapper=True)
    def pytest_runtest_makereport(self, call: Any) -> Any:
        """Add the times and the trace to the report, whose attributes reach the controller of pytest-xdist."""
        report = (yield).get_result()
        report.swarm_times = [call.start, call.stop]
        frames = traceback.walk_tb(call.excinfo.tb if call.excinfo else None)
        report.swarm_trace = "\n".join(f'File "{frame.f_code.co_filename}", line {line}' for frame, line in frames)

    def pytest_runtest_logreport(self, report: Any) -> None:
        self._reports.setdefault(report.nodeid, []).append(report)
        if report.when not in ("setup", "call"):  # the teardown, or the crash of a worker
            self._write(self._reports.pop(report.nodeid))

    def pytest_collectreport(self, report: Any) -> None:
        if not report.passed:
            self._write([report])

    def pytest_sessionfinish(self, session: Any) -> None:
        if self._only is not None and session.exitstatus == _NO_TESTS:  # they belong to another pytest of the command
            session.exitstatus = 0

    def _write(self, reports: Any) -> None:
        if hasattr(self._config, "workerinput"):
            return
        # A subtest may be skipped in a test that passes.
        has_passed = any(report.passed and report.when == "call" for report in reports)
        record = {
            "name": self._junit_name(reports[0].nodeid),
            "selectors": [reports[0].nodeid],
            "outcome": "passed" if has_passed else "skipped",
            "times": [time for report in reports for time in getattr(report, "swarm_times", [])],
        }
        failed = next((report for report in reports if report.failed), None)
        if failed is not None:
            crash = getattr(failed.longrepr, "reprcrash", None)
            text = str(failed.longrepr)
            errors = [line[1:].strip() for line in text.splitlines() if line.startswith("E ")]
            message = crash.message if crash else "\n".join(errors) or text
            record.update(outcome="failed", message=message, trace=getattr(failed, "swarm_trace", text))
        with self._open(self._file, "a", encoding="utf-8") as file:
            file.write(json.dumps(record) + "\n")

    def _junit_name(self, nodeid: str) -> str:
        address, bracket, parameters = nodeid.partition("[")
        file, *inner = address.split("::")
        module = os.path.splitext(file)[0] if file.endswith(".py") else file
        names: list[str] = [getattr(self._config.option, "junitprefix", None) or "", module.replace("/", "."), *inner]
        return "::".join(filter(None, [".".join(filter(None, names[:-1])), names[-1] + bracket + parameters]))
