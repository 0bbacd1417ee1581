"""What the reports say about the commits and the files of a release."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from pytest_swarm.stack.git_changes import list_changes, read_commits, read_sources
from tests.unit.pytest_swarm.stack.test_git_ref import git, write


@pytest.mark.integration
def test_the_commits_are_named_with_the_state_of_the_working_tree(tmp_path: Path) -> None:
    git(tmp_path, "init", "-qb", "main")
    for subject in ("Add the shop", "Send invoices"):
        write(tmp_path, {"web.py": subject})
        git(tmp_path, "add", ".")
        git(tmp_path, "commit", "-qm", f"{subject}\n\nA body.")
    new, old = git(tmp_path, "rev-list", "HEAD").split()
    write(tmp_path, {"swarm-report/junit.xml": ""})
    os.utime(tmp_path / "web.py", (0, 0))
    index = (tmp_path / ".git/index").read_bytes()

    assert read_commits(tmp_path, old).lines() == (
        f'old: {old[:10]} "Add the shop"',
        f'new: {new[:10]} "Send invoices", without uncommitted changes',
    )
    assert (tmp_path / ".git/index").read_bytes() == index

    write(tmp_path, {"invoice.py": ""})
    assert read_commits(tmp_path, old).has_uncommitted_changes
    git(tmp_path, "add", "invoice.py")
    assert read_commits(tmp_path, old).has_uncommitted_changes


def test_documents_displace_no_code_from_the_list() -> None:
    changes = list_changes([*(Path(f"docs/{number}.md") for number in range(60)), Path("web/caf\udce9.py")])

    assert (changes.count, len(changes.paths), changes.paths[0]) == (61, 50, "web/caf\ufffd.py")


@pytest.mark.integration
def test_only_code_is_read_and_a_moved_file_keeps_its_old_version(tmp_path: Path) -> None:
    old = {"web.py": "a", "jobs.rb": "b\n" * 9, "gone.js": "c", "Main.java": "d"}
    others = dict.fromkeys(["tests/test_web.py", "migrations/0002.py", "README.md", "compose.yml", "pytest.ini"], "e")
    others |= {"config/app.yml": "g", "views/home.ejs": "h"}
    new = {"web.py": "A", "lib/work.rb": "b\n" * 9 + "B", "added.js": "f", "Main.java": "D", **others}
    write(tmp_path / "old", old)
    write(tmp_path / "new", new)

    assert list(read_sources(tmp_path / "old", tmp_path / "new", sorted(map(Path, {*old, *new})))) == [
        ("Main.java", b"d", b"D"),
        ("added.js", b"", b"f"),
        ("config/app.yml", b"", b""),
        ("lib/work.rb", b"b\n" * 9, b"b\n" * 9 + b"B"),
        ("views/home.ejs", b"", b""),
        ("web.py", b"a", b"A"),
    ]
