import re
from pathlib import Path

import pytest

from tests.benchmarks.pull_requests.cases import STACKS, Case, create_repository, select
from tests.benchmarks.releases.programs import run


@pytest.mark.parametrize("case", select(), ids=lambda case: case.name)
def test_case_applies_and_states_its_truth(case: Case, tmp_path: Path) -> None:
    create_repository(case, tmp_path / "stack", replicas=1)

    assert run("git", "diff", "--name-only", "main", folder=tmp_path / "stack")
    assert case.header("Truth")
    assert case.expect in ("red", "warning", "green")
    assert bool(case.header("Source")) == bool(case.header("Match")) == (case.expect != "green")
    for pattern in case.header("Match") + case.header("Reject"):
        assert not re.search(pattern, "")


@pytest.mark.parametrize("name", ["helpdesk/15", "bookshop/15", "laravel/04"])
def test_both_versions_get_the_replicas(name: str, tmp_path: Path) -> None:
    folder = tmp_path / "stack"
    create_repository(*select(names=[name]), folder, replicas=1)

    for compose in (run("git", "show", "main:compose.yml", folder=folder), (folder / "compose.yml").read_text()):
        assert re.findall(r"replicas: (\d)", compose) == ["1"]
    assert not run("git", "status", "--porcelain", folder=folder)


def test_merged_patch_is_in_both_versions(tmp_path: Path) -> None:
    create_repository(*select(names=["invoices/11"]), tmp_path / "stack")

    assert run("git", "diff", "--name-only", "main", folder=tmp_path / "stack").split() == ["app/public/app.js"]


def test_merged_patch_changes_the_script_of_its_stack(tmp_path: Path) -> None:
    (case,) = select(names=["laravel/04"])
    patch = tmp_path / "own.patch"
    patch.write_text(f"Merged: yes\n{case.patch.read_text()}")

    create_repository(Case(case.stack, patch), tmp_path / "stack")

    changes = run("git", "diff", "--name-status", "main", folder=tmp_path / "stack")
    assert changes.split() == ["M", "src/resources/js/app.js"]


def test_selection(tmp_path: Path) -> None:
    patch = tmp_path / "own.patch"
    patch.touch()

    assert [case.stack for case in select(names=["01", "bookshop/01", "shop/02"])] == [
        *(stack for stack in STACKS if stack != "shop"),
        "shop",
    ]
    assert [case.name for case in select("helpdesk", ["06", str(patch)])] == [
        "helpdesk/06-job-argument",
        "helpdesk/own",
    ]
    with pytest.raises(LookupError, match="99"):
        select(names=["99"])
