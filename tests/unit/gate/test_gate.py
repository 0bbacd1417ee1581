"""The gate runs every test once, keeps its parts apart, and names what broke."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.gate.parts import INTEGRATION, QUICK, ROOT, WITHOUT_DOCKER, Part, check_parts
from tests.gate.results import closing_line
from tests.gate.runner import Runner
from tests.support.platforms import why_linux


def script(name, text, **fields):
    return Part(name, ["sh", "-c", text], **fields)


def run(folder, *parts, timeout=60):
    results = Runner(parts, folder / "logs", folder / "caches", jobs=2).run(timeout)
    return sorted(results, key=lambda result: result.name)


def files_in(paths):
    return sorted(file for path in paths for file in [*(ROOT / path).rglob("test_*.py")] or [ROOT / path])


def files_of(tier):
    return files_in(word for part in check_parts(tier) for word in part.command if word.startswith("tests/"))


@pytest.mark.integration
def test_each_test_file_is_in_exactly_one_part():
    assert files_of(None) == files_in(WITHOUT_DOCKER)


@pytest.mark.integration
def test_the_two_tiers_leave_out_no_file():
    assert sorted({*files_of(QUICK), *files_of(INTEGRATION)}) == files_of(None)


@pytest.mark.integration
def test_only_the_quick_tier_runs_the_linters():
    def lints(tier):
        return sum("--no-print-directory lint" in " ".join(part.command) for part in check_parts(tier))

    assert (lints(QUICK), lints(INTEGRATION), lints(None)) == (1, 0, 1)


@pytest.mark.integration
def test_the_closing_line_names_a_part_that_broke_without_a_failed_test(tmp_path):
    nested = script("api", "echo 1 failed in 0.1s; echo 3 passed, 1 skipped in 0.2s")
    crashed = script("plugin", "echo 2 passed in 0.1s; echo Traceback; exit 1")

    line = closing_line(run(tmp_path, nested, crashed), 1)

    assert line == "BROKEN: plugin (exit status 1); 5 passed, 1 skipped in 1.00s"


@pytest.mark.integration
def test_parts_share_no_folder_and_leave_no_temporary_one(tmp_path):
    folders = "printenv TMPDIR PYTEST_DEBUG_TEMPROOT XDG_CACHE_HOME MYPY_CACHE_DIR HYPOTHESIS_STORAGE_DIRECTORY"

    first, second = (result.output.splitlines() for result in run(tmp_path, script("a", folders), script("b", folders)))

    assert len(first) == 5
    assert set(first).isdisjoint(second)
    assert not Path(first[0]).exists()


@pytest.mark.integration
def test_a_broken_part_ends_only_those_that_need_it(tmp_path):
    parts = script("a", "exit 2"), script("b", "true", after="a"), script("c", "true")

    assert [result.failure for result in run(tmp_path, *parts)] == ["exit status 2", "not started", ""]


@pytest.mark.integration
def test_a_part_that_hangs_is_stopped(tmp_path):
    (result,) = run(tmp_path, Part("a", ["sleep", "30"]), timeout=0.1)

    assert result.failure == "not finished after 0.1 s"


@pytest.mark.integration
def test_without_docker_nothing_runs_and_the_alternative_is_named(tmp_path):
    environment = os.environ | {"DOCKER_HOST": f"unix://{tmp_path}/s"}
    command = [sys.executable, "-m", "tests.gate", "clusters"]

    result = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, timeout=60)

    (line,) = result.stdout.splitlines()
    assert "`make checks`" in line
    assert result.returncode == 2


def test_the_tests_of_swarmd_need_linux_but_not_those_of_the_analysis():
    assert why_linux("tests/unit/orchestrator/raft/test_node.py")
    assert not why_linux("tests/unit/pytest_swarm/analysis/test_ledger.py")
