"""A new module is mutated, and its tests are found, without an entry in any list."""

from pathlib import Path

import pytest

from tests.mutation.selection import deciding_modules, selections_for

FUNCTION = "\ndef decide(): ...\n"
MODULE = Path("pytest_swarm/checks/quota/limit.py")
MIRROR = "tests/unit/pytest_swarm/checks/quota"


def write(root, files):
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


@pytest.mark.parametrize(
    ("name", "source", "is_found"),
    [
        ("new/quota.py", "from pytest_swarm.verdict.claims import Claim", True),
        ("new/quota.py", "from pytest_swarm.verdict import claims", True),
        ("new/quota.py", "from pytest_swarm.analysis.causes.proof import Source", True),
        ("new/quota.py", "FULL = Candidate(cause)", True),
        ("new/quota.py", "FULL = Reason(cause)", True),
        ("new/quota.py", "def metrics(self): ...", True),
        ("new/ledger.py", "", True),
        ("checks/quota/limit.py", '"""Decides whether a quota is used up. Pure."""', True),
        ("checks/quota/check.py", "from pytest_swarm.analysis.audits.quota import QuotaAudit", True),
        ("checks/quota/probe.py", '"""Reads the quota."""', False),
        ("report/quota.py", "from pytest_swarm.analysis.audits.quota import QuotaAudit", False),
    ],
)
def test_a_new_module_is_found_if_it_makes_a_claim_or_counts_a_harm(tmp_path, name, source, is_found):
    write(tmp_path, {f"pytest_swarm/{name}": source + FUNCTION})

    assert deciding_modules(tmp_path) == [Path("pytest_swarm", name)] * is_found


@pytest.mark.integration
def test_the_rules_still_match_the_plugin():
    names = ["verdict/judge", "verdict/claims", "analysis/budget", "analysis/guards", "verdict/safety"]
    names += [
        "checks/release/judging/reasons",
        "checks/release/observers/jobs/stop_outcome",
        "plugin/ending",
        "plugin/search/causes",
    ]

    assert {Path(f"pytest_swarm/{name}.py") for name in names} <= set(deciding_modules())


def test_a_module_gets_its_own_tests_and_then_those_of_its_folder_and_those_that_import_it(tmp_path):
    own = {f"{MIRROR}/test_limit.py": "", f"{MIRROR}/test_quota_limit_edges.py": ""}
    near = {
        f"{MIRROR}/test_limiter.py": "",
        "tests/plugin/test_a.py": "from pytest_swarm.checks.quota.limit import decide",
        "tests/unit/test_limit_keys.py": "from pytest_swarm.checks.quota import (\n    check,\n    limit,\n)",
    }
    unrelated = {
        "tests/unit/test_limit.py": "from pytest_swarm.checks.quota import limits",
        "tests/unit/test_c.py": "TEXT = 'from pytest_swarm.checks.quota import limit'",
    }
    write(tmp_path, own | near | unrelated)

    assert selections_for(MODULE, tmp_path) == [sorted(map(Path, own)), sorted(map(Path, own | near))]


def test_without_a_folder_of_its_own_a_module_gets_the_tests_above_it(tmp_path):
    assert selections_for(MODULE, tmp_path) == []

    write(tmp_path, {"tests/unit/pytest_swarm/checks/test_a.py": "", "tests/unit/pytest_swarm/test_b.py": ""})

    assert selections_for(MODULE, tmp_path) == [[Path("tests/unit/pytest_swarm/checks/test_a.py")]]
