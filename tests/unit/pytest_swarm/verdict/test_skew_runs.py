"""Recordings of `skew` keep their problems when their rows are judged again. skew_runs/README.md has their sources."""

import json
from pathlib import Path

import pytest
from msgspec import structs

from pytest_swarm.analysis.audits.release.acceptance import AcceptanceAudit, AcceptedSubject, KnownProblem
from pytest_swarm.checks.recorded_run import result_of
from pytest_swarm.cli.main import main
from pytest_swarm.measure.recording_file import read_recording
from pytest_swarm.runtime.messages import KEYWORDS
from pytest_swarm.verdict.problems import problems_of
from tests.benchmarks.incidents.cases import CASES
from tests.benchmarks.releases import results

FOLDER = Path(__file__).with_name("skew_runs")
CODES = json.loads((FOLDER / "codes.json").read_text())


def recording(name):
    return read_recording(FOLDER / f"{name}.json.gz")


def without_its_problems(saved, **audits):
    """Leave only the rows to say what has failed."""
    old = saved.result.audits
    skew = structs.replace(old.skew, problems=(), test_failures=())
    replay = structs.replace(old.replay, failures=[], missing_assets=[], restart_failure="")
    emptied = structs.replace(old, skew=skew, replay=replay, **audits)
    return saved._replace(result=structs.replace(saved.result, audits=emptied))


def test_every_recording_and_every_incident_is_tested():
    assert {file.name for file in FOLDER.glob("*.gz")} == {f"{name}.json.gz" for name in CODES}
    assert {f"{name}-{release}" for name in CASES for release in ("faulty", "fixed")} <= CODES.keys()


@pytest.mark.integration
@pytest.mark.parametrize("name", CODES)
def test_the_rows_of_a_recording_lead_to_its_problems(name):
    result = result_of(without_its_problems(recording(name)))

    assert [problem.code for problem in problems_of(result, KEYWORDS)] == CODES[name]
    causes = {problem.cause for problem in result.audits.skew.problems}
    case, _, release = name.rpartition("-")
    if case in CASES:
        assert causes == (set(CASES[case].causes) if release == "faulty" else set())
    else:
        assert bool(causes) is bool(results.read(name).truth)


def test_a_recording_keeps_what_its_settings_have_accepted():
    entry = KnownProblem("restart", AcceptedSubject.VERSION, "old", "we roll forward")
    saved = without_its_problems(recording("schema-revision-faulty"), acceptance=AcceptanceAudit(unused=(entry,)))

    audits = result_of(saved).audits

    assert (audits.skew.problems, [each.entry for each in audits.acceptance.accepted]) == ((), [entry])


def test_diagnose_prints_the_losses_of_a_migration_and_the_line_that_accepts_their_route(capsys):
    assert main(["diagnose", str(FOLDER / "oauth-3.0.1.json.gz")]) == 0

    output = capsys.readouterr().out
    assert output.startswith("2 of 15 lost\n")
    assert 'accept.migration.route."POST /o/token/ 500" = ""' in output
