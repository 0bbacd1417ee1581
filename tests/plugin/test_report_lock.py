"""Two sessions cannot write to one report folder."""

from __future__ import annotations

import pytest

from pytest_swarm.cli.main import main
from pytest_swarm.runtime.host.report_lock import exclusive


def test_a_second_session_is_refused_until_the_first_has_ended(pytester):
    pytester.makepyfile("def test_nothing(): pass")
    with exclusive(pytester.path / "report", ""):
        refused = pytester.runpytest("--swarm-report-dir=report")

    assert refused.ret == pytest.ExitCode.USAGE_ERROR
    refused.stderr.fnmatch_lines(["*another session is writing to *report: wait for it, or change --swarm-report-dir"])
    assert [pytester.runpytest("--swarm-report-dir=report").ret for _ in range(2)] == [0, 0]


def test_a_command_leaves_the_reports_of_a_running_session(tmp_path, capfd):
    (tmp_path / "summary.json").touch()
    with exclusive(tmp_path, ""):
        assert main(["watch", "http://127.0.0.1:9/", "--report-dir", str(tmp_path), "--", "true"]) == 2

    assert "another session is writing to" in capfd.readouterr().err
    assert (tmp_path / "summary.json").exists()
