"""Another package on the index installs into the same folder. The conflict is reported before it causes a failure."""

from __future__ import annotations

from pathlib import Path

import pytest

from pytest_swarm import entry, plugin


def test_the_entry_leads_to_the_plugin() -> None:
    assert entry.plugin is plugin


def test_the_other_package_s_files_are_one_line(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    assert entry.package_conflict(tmp_path) == ""
    for name in ("_execution.py", "_resolver.py", "_runner.py"):
        (tmp_path / name).touch()
    problem = entry.package_conflict(tmp_path)
    monkeypatch.setattr(entry, "package_conflict", lambda: problem)

    with pytest.raises(pytest.UsageError, match="uninstall both, then install the one that"):
        _ = entry.plugin
