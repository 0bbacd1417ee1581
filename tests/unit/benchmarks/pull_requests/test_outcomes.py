from pathlib import Path
from typing import Any

import pytest

from tests.benchmarks.pull_requests.cases import Case
from tests.benchmarks.pull_requests.outcomes import FAILED, NO_VERDICT, PASSED, WARNED, mistake, read_outcome


def summary(result: str, *problems: dict[str, Any], **conclusion: list[str]) -> dict[str, Any]:
    return {"runs": [{"conclusion": {"result": result, **conclusion}, "problems": list(problems)}]}


@pytest.mark.parametrize(
    ("written", "status", "result"),
    [
        (summary("passed"), 0, PASSED),
        (summary("unproven"), 0, PASSED),
        (summary("passed", warnings=["slow"]), 0, WARNED),
        (summary("failed", {"title": "500"}), 1, FAILED),
        (summary("invalid", {"title": "500"}), 1, NO_VERDICT),
        (summary("passed"), 1, NO_VERDICT),
        (summary("failed"), 2, NO_VERDICT),
        (summary("passed"), None, NO_VERDICT),
        ({}, 1, NO_VERDICT),
    ],
)
def test_outcome_needs_summary_and_status_to_agree(written: dict[str, Any], status: int | None, result: str) -> None:
    assert read_outcome(written, status).result == result


@pytest.mark.parametrize(
    ("expect", "written", "expected"),
    [
        ("red", summary("failed", {"title": "500", "evidence": [{"label": "lost", "text": "GET /Cart"}]}), ""),
        ("red", summary("failed", {"title": "500"}, notes=["/cart"]), "not named: /cart"),
        ("red", summary("failed", {"title": "500"}, {"title": "/cart", "is_allowed": True}), "not named: /cart"),
        ("red", summary("failed", {"title": "/cart", "fix": "Ignore it."}), "wrong advice: ignore"),
        ("red", summary("passed", warnings=["/cart"]), "only a warning"),
        ("red", summary("passed"), "missed"),
        ("warning", summary("passed", warnings=["/cart"]), ""),
        ("warning", summary("failed", {"title": "/cart"}), ""),
        ("warning", summary("passed", warnings=["/feed"]), "missed: /cart"),
        ("green", summary("passed", warnings=["/feed"]), ""),
        ("green", summary("failed", {"title": "500"}), "false alarm"),
        ("green", summary("invalid"), NO_VERDICT),
    ],
)
def test_judgment(expect: str, written: dict[str, Any], expected: str, tmp_path: Path) -> None:
    patch = tmp_path / "case.patch"
    patch.write_text(f"Expect: {expect}\nMatch: /cart\nReject: ignore\n\ndiff --git a/x b/x\nMatch: no header\n")
    status = 0 if written["runs"][0]["conclusion"]["result"] == "passed" else 1

    assert mistake(Case("bookshop", patch), read_outcome(written, status)) == expected
