"""Renders `docs/reference/findings.md` from every `FindingKind` of the package."""

from __future__ import annotations

import importlib
import string
from pathlib import Path

from pytest_swarm.analysis.findings import FindingKind, RunFinding, Severity
from pytest_swarm.cli.dialects import FlagDialect
from pytest_swarm.runtime.messages import KEYWORDS, Dialect, Message
from tests.architecture.imports import ROOT, module_name
from tests.manual.commands import COMMANDS

PAGE = Path(__file__).parents[2] / "docs/reference/findings.md"
_INTRODUCTION = """\
# Codes of findings

A finding says why a run is invalid or unproven, or what it could not check. A test has them in `run.result.findings`,
and `summary.json` in each run's `findings`. Match on the `code`, because a message may change. Words in capitals stand
for the values of a run. The [causes of lost requests](causes.md) and
[of version skew](../commands/version-skew.md#causes) have other codes."""
_MEANINGS = {
    Severity.INVALID: "The measurement itself failed, so its counts mean nothing.",
    Severity.UNPROVEN: "The counts are right, but say nothing about the change.",
    Severity.CAVEAT: "The verdict stands, with a reservation.",
    Severity.NOTE: "The run could not check something.",
}
_DESCRIPTIONS = {
    "changes-not-released": "why the changed code of the working tree is in no service",
    "cut-short": "why the measurement ended early",
    "more-rejections": "a route of a Locust file that is rejected more often since the change",
    "broken-assets": "the assets that already failed before the change",
    "not-checked": "a limit of what was checked in the responses",
    "recording-limited": "what the recording left out",
    "sweep-limited": "what the sweeps could not observe, such as a broker or a part of a log",
}
"""For the messages that are only a parameter."""


def findings() -> list[RunFinding]:
    """One finding of each kind, without parameters."""
    for path in (ROOT / "pytest_swarm").rglob("*.py"):
        if "(FindingKind)" in path.read_text("utf-8"):
            importlib.import_module(module_name(path))
    groups = [group for group in FindingKind.__subclasses__() if group.__module__.startswith("pytest_swarm.")]
    # pytester unloads modules, so a class may have been defined twice.
    latest = {(group.__module__, group.__name__): group for group in groups}
    return sorted((kind() for group in latest.values() for kind in group), key=lambda finding: finding.code)


def page() -> str:
    parts = [_INTRODUCTION]
    listed = findings()
    for severity, meaning in _MEANINGS.items():
        rows = [f"| `{finding.code}` | {_message(finding)} |" for finding in listed if finding.severity is severity]
        parts += [f"## Severity `{severity}`", meaning, "\n".join(["| code | message |", "|---|---|", *rows])]
    return "\n\n".join(parts) + "\n"


def _message(finding: RunFinding) -> str:
    if finding.code in _DESCRIPTIONS:
        return f"*{_DESCRIPTIONS[finding.code]}*"
    # Several settings of a release exist only as options.
    is_of_release = ".release." in type(finding.kind).__module__
    dialect = FlagDialect(COMMANDS["swarm-rollout check"]) if is_of_release else KEYWORDS
    text = ""
    for literal, field, form, _ in string.Formatter().parse(finding.kind.value[1]):
        text += literal
        if field:
            text += " " if text[-1:].isalpha() else ""
            text += _placeholder(field, form or "", dialect)
    return text


def _placeholder(field: str, form: str, dialect: Dialect) -> str:
    kind, dot, _ = field.partition(".")
    if dot and kind == "plural":
        return form.rpartition("|")[2]
    if dot and kind in ("use", "name"):
        setting = Message(f"{{{field}:{form}}}")
        return f"`{setting.render(dialect)}`"
    return field.upper()
