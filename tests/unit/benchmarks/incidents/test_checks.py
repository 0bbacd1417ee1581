import pytest

from tests.benchmarks.incidents.checks import named_causes, score


@pytest.mark.parametrize(
    ("status", "expected", "named", "result"),
    [
        (1, ["new-data", "old-data"], ["old-data", "new-data"], "right"),
        (1, ["migration"], ["migration", "services"], "partly right"),
        (1, ["migration"], ["services"], "wrong cause"),
        (1, ["migration"], [], "no cause"),
        (0, ["migration"], ["migration"], "missed"),
        (6, ["migration"], ["migration"], "no verdict"),
        (0, [], [], "right"),
        (1, [], [], "false alarm"),
        (6, [], [], "no verdict"),
    ],
)
def test_score(status: int, expected: list[str], named: list[str], result: str) -> None:
    assert score(status, expected, named) == result


def test_each_cause_is_named_once() -> None:
    problems = [{"cause": cause} for cause in ("services", "address", "services")]
    assert named_causes({"runs": [{"audits": {"skew": {"problems": problems}}}]}) == ["address", "services"]


@pytest.mark.parametrize("runs", [[], [{}], [{"audits": None}], [{"audits": {"skew": None}}]])
def test_summary_without_the_audit(runs: list[object]) -> None:
    assert named_causes({"runs": runs}) == []
