import ast
from pathlib import Path

import pytest
import yaml

from tests.benchmarks.jobs.cases import (
    CORRECT,
    KINDS,
    LOST_AT_STOP,
    NO_JOB,
    OLD_WORKER,
    Case,
    create_repository,
    select,
)
from tests.benchmarks.jobs.outcomes import row_of
from tests.benchmarks.releases.programs import run


@pytest.mark.parametrize("case", select(), ids=lambda case: case.name)
def test_only_old_worker_cases_change_the_jobs(case: Case, tmp_path: Path) -> None:
    create_repository(case, tmp_path / "stack")

    changed, *others = run("git", "diff", "--name-only", "main", folder=tmp_path / "stack").split()
    assert others == (["compose.yml"] if case.kind == NO_JOB else [])
    assert changed.startswith("app/tasks.") == (case.kind == OLD_WORKER or case.kind not in KINDS)
    assert bool(case.code) == ("truth" in case.fault) != case.is_correct
    for file in tmp_path.glob("stack/app/*.py"):
        ast.parse(file.read_text())
    services = yaml.safe_load((tmp_path / "stack/compose.yml").read_text())["services"]
    for service in services.values():
        assert service["image"]
        assert set(service.get("depends_on", ())) <= set(services)


def test_library_has_only_the_kinds_that_it_defines() -> None:
    assert [case.kind for case in select(["huey/"])] == [CORRECT, OLD_WORKER, LOST_AT_STOP]
    assert [case.kind for case in select(["huey-sqlite/"])] == [CORRECT, OLD_WORKER, NO_JOB]


def test_both_versions_get_the_faulty_stop(tmp_path: Path) -> None:
    create_repository(Case("huey", LOST_AT_STOP), tmp_path / "stack")

    assert "SIGTERM" in run("git", "show", "main:compose.yml", folder=tmp_path / "stack")


@pytest.mark.parametrize(
    ("kind", "code", "line", "ended", "judgment"),
    [
        (CORRECT, "", "", ["a"], "right"),
        (CORRECT, "", "", [], "right (some jobs did not end)"),
        (CORRECT, "services", "", ["a"], "wrong"),
        (OLD_WORKER, "services", "", [], "right"),
        (OLD_WORKER, "", "1 job: 1 finished", [], "wrong"),
        (LOST_AT_STOP, "", "1 job: 1 unknown", [], "unknown"),
        (LOST_AT_STOP, "job-own-timeout", "1 job: 1 unknown", [], "wrong"),
        (LOST_AT_STOP, "job-signal-not-received", "", ["a"], "right (all jobs ended)"),
    ],
)
def test_judgment(kind: str, code: str, line: str, ended: list[str], judgment: str) -> None:
    verdict = {
        "conclusion": {"result": "failed" if code else "passed"},
        "problems": [{"code": code, "title": "A problem"}] if code else [],
        "audits": {"sweeps": {"jobs": {"summary": line}}},
    }

    row = row_of(Case("rq", kind), {"runs": [verdict]}, 1 if code else 0, {"enqueued": ["a"], "ended": ended})

    assert row["judgment"] == judgment


def test_run_without_a_verdict_is_wrong() -> None:
    assert row_of(Case("rq", CORRECT), {}, None, {})["judgment"] == "wrong (no job recorded)"
