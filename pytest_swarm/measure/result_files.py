"""Saves the files that follow from a result in its folder."""

from __future__ import annotations

import dataclasses

from pytest_swarm.analysis.findings import FindingKind, Severity
from pytest_swarm.measure.recording_file import save_result
from pytest_swarm.measure.result import Result
from pytest_swarm.runtime.host.writable import write_atomically
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.verdict.override import override_for
from pytest_swarm.verdict.problems import problems_of


class OverrideFinding(FindingKind):
    """The findings about the override file."""

    OVERRIDE_NOT_SAVED = Severity.CAVEAT, "the Compose file with the fixes was not saved: {reason}"


def save_files(result: Result) -> Result:
    """Write the override that the verdict names, and the recording. Return the result, with any failures."""
    findings = save_result(result)
    if override := override_for(result, problems_of(result)):
        try:
            write_atomically(result.results / override.name, override.text)
        except OSError as error:
            findings.append(OverrideFinding.OVERRIDE_NOT_SAVED(reason=one_line(error)))
    return dataclasses.replace(result, findings=(*result.findings, *findings)) if findings else result
