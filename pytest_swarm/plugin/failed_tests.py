"""Summarizes the failed tests for the reports, from pytest's own reports. Those of workers and collectors count too."""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterable

import pytest

from pytest_swarm.plugin.markers import path_in_checkout
from pytest_swarm.plugin.search.summary import best_test, by_cause, describe_shrinking, outcomes_of
from pytest_swarm.report.model import FailedTest, SearchFinding
from pytest_swarm.runtime.secret_values import secret_values
from swarm_loadgen.masking import Mask

_MAX_LINES = 20
_MAX_CHARACTERS = 3000
_STAGES = ("collect", "setup", "call", "teardown")
_OWN_MODULE = re.compile(r"^pytest_swarm(\.\w+)*\.(?=\w+: )")
"""Precedes the name of one of the plugin's errors."""
_FOLDER_VARIABLES = ("PWD", "OLDPWD")
"""Their names suggest a password, but an error's paths must stay readable."""


def summarize_failures(
    reports: Iterable[pytest.TestReport | pytest.CollectReport], config: pytest.Config
) -> list[FailedTest]:
    """Return the first failure of each test."""
    failures: dict[str, FailedTest] = {}
    for report in sorted(reports, key=lambda report: report.when == "teardown"):
        file, line, _ = report.location or ("", None, "")
        test = report.nodeid or "the session"
        failure = FailedTest(
            test=test,
            stage=report.when if report.when in _STAGES else "call",  # a worker that crashed names none
            error=getattr(report, "swarm_error", None) or masked_error(report, ()),
            file=path_in_checkout(config.rootpath / file),
            line=(line or 0) + 1,
            commits=list(getattr(report, "swarm_commits", ())),
        )
        failures.setdefault(test, failure)
    return list(failures.values())


def summarize_findings(reports: Iterable[pytest.TestReport | pytest.CollectReport]) -> list[SearchFinding]:
    """Return each cause of each search once."""
    return [
        SearchFinding(
            search=alike[0].search,
            cause=alike[0].cause or "",
            title=alike[0].title or "",
            histories=[outcome.history for outcome in alike],
            shrinking=describe_shrinking(best),
            printed_test=best.masked_code,
        )
        for alike in by_cause(outcomes_of(reports))
        if (best := best_test(alike))
    ]


def mask_of(confidential: Collection[str]) -> Mask:
    """Return a mask for these values, and for the secrets in the environment."""
    variables = [(name, value) for name, value in os.environ.items() if name not in _FOLDER_VARIABLES]
    return Mask.of([*confidential, *secret_values(variables)])


def masked_error(report: pytest.TestReport | pytest.CollectReport, confidential: Collection[str]) -> str:
    """Return the start of the error's message, without the traceback."""
    whole = mask_of(confidential).redact(_message(report)).strip()
    shown = "\n".join(whole.splitlines()[:_MAX_LINES])[:_MAX_CHARACTERS]
    return shown if shown == whole else f"{shown}\n(the output of pytest has the rest)"


def _message(report: pytest.TestReport | pytest.CollectReport) -> str:
    if crash := getattr(report.longrepr, "reprcrash", None):
        return _OWN_MODULE.sub("", crash.message)
    # An error at collection and a missing fixture are only text, in which pytest marks the error's lines.
    marked = [line[1:].strip() for line in report.longreprtext.splitlines() if line.startswith("E ")]
    return "\n".join(marked) or report.longreprtext
