"""`swarm-rollout watch --undo` as users run it: the service fails from the update on, until it is undone."""

from __future__ import annotations

import json
import re
from pathlib import Path

import psutil
import pytest

from pytest_swarm.cli.main import main
from pytest_swarm.measure.process import RunningCommand
from pytest_swarm.watch import undo_command
from tests.support.printed import unwrapped
from tests.support.until import wait_until
from tests.unit.pytest_swarm.scripted_server import scripted_server


def fate(identity: str) -> str:
    if Path("stuck").exists() and int(identity[-1]) % 3 == 0:
        return "hang"
    return "error" if Path("bad").exists() else "ok"


def watch(undo: str, command: str, *options: str) -> int:
    with scripted_server(fate) as server:
        address = f"http://127.0.0.1:{server.port}/"
        sent = ["--rate", "50", "--after", "1s", "--undo", undo, *options]
        return main(["watch", address, *sent, "--", "sh", "-c", command])


def operations() -> list[str]:
    (run,) = json.loads(Path("swarm-report/summary.json").read_text())["runs"]
    return [each["name"] for each in run["operations"]]


@pytest.mark.integration
def test_a_bad_update_is_ended_and_undone(capfd: pytest.CaptureFixture[str]) -> None:
    """The undo starts only after the whole update has stopped, including the processes that its script started."""
    step = "sh -c 'echo $$ > step; touch bad; exec sleep 61'; touch next-step"
    status = watch("! grep -q sleep /proc/$(cat step)/cmdline && echo x >> ran && rm bad", step)

    output, stderr = capfd.readouterr()
    assert status == 1
    assert Path("ran").read_text() == "x\n"
    assert not Path("next-step").exists()
    assert operations() == ["update", "undo"]
    assert re.search(r"/ `sh` in [0-9.]+ s, then undone .* [1-9]\d* of \d+ lost\b", unwrapped(output))
    assert re.search(r"\nthe service recovered [0-9.]+ s after the budget broke; users were affected for ", output)
    assert "note: the budget broke (lost: allowed 0, seen " in stderr


@pytest.mark.weekly
def test_an_update_that_fails_only_later_is_undone_too(capfd: pytest.CaptureFixture[str]) -> None:
    status = watch("false", "(sleep 0.3; touch bad) > /dev/null 2>&1 &")

    assert status == 1
    output = unwrapped(capfd.readouterr().out)
    assert "1. The undo failed with status 1, so the deploy was not rolled back" in output
    assert "the budget broke " in output
    assert "then undone" not in output
    assert "`false` failed with status 1 after " in output
    assert "the service has not recovered: " in output


@pytest.mark.integration
def test_a_limit_that_was_not_measured_fails_the_run_without_a_rollback(capfd: pytest.CaptureFixture[str]) -> None:
    assert watch("touch undone", "true", "--loss-budget", "lost=0,p99=10s,duplicates=0") == 1
    assert not Path("undone").exists()
    assert operations() == ["update"]
    assert "duplicates: allowed 0, not measured" in capfd.readouterr().out


@pytest.mark.integration
@pytest.mark.parametrize(
    ("budget", "command"),
    [pytest.param("p50=0.000001", "true", marks=pytest.mark.weekly), ("ratio=0.1", "sleep 0.3; touch bad")],
)
def test_a_limit_that_more_requests_may_fix_is_judged_at_the_end(budget: str, command: str) -> None:
    assert watch("touch undone", command, "--loss-budget", budget) == 1
    assert Path("undone").exists()


@pytest.mark.integration
def test_the_wait_for_the_last_responses_is_no_gap() -> None:
    limits = ("--loss-budget", "longest_gap=2.5s", "--timeout", "4s")
    watch("touch undone", "touch stuck", *limits)
    assert operations() == ["update"]
    assert not Path("undone").exists()


@pytest.mark.integration
def test_an_undo_that_hangs_is_terminated(monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]) -> None:
    monkeypatch.setattr(undo_command, "TIMEOUT_SECONDS", 0.2)
    assert watch("sleep 620", "touch bad") == 1
    assert "; `sleep` timed out and was terminated after " in unwrapped(capfd.readouterr().out)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("undo", "status", "complaint"),
    [
        ("./bakc.sh --now", 127, "--undo: ./bakc.sh: command not found\n"),
        ("./back.sh", 126, "./back.sh: permission denied; chmod +x ./back.sh\n"),
        ("echo 'it", 127, "--undo: the shell reports a syntax error"),
        (" ", 2, "argument --undo: expected a value, not an empty string\n"),
    ],
)
def test_an_undo_that_cannot_run_is_found_before_anything_is_updated(
    undo: str, status: int, complaint: str, capfd: pytest.CaptureFixture[str]
) -> None:
    Path("back.sh").touch()
    try:
        ended = main(["watch", "http://127.0.0.1:1/", "--undo", undo, "--", "touch", "updated"])
    except SystemExit as error:
        ended = error.code
    assert ended == status
    assert complaint in capfd.readouterr().err
    assert not Path("updated").exists()


@pytest.mark.integration
@pytest.mark.parametrize("undo", ["cd / && ls", "(exit 0)", "if true; then ls; fi", "A=1 ls", "$HOME/x", "! ls # it's"])
def test_a_valid_shell_command_is_accepted(undo: str) -> None:
    undo_command.require_shell_command(undo)


@pytest.mark.parametrize(
    ("undo", "is_relative"),
    [
        ("kubectl rollout undo deployment/web -n $NS && kubectl rollout status deployment/web --timeout=60s", True),
        ("helm rollback web --wait --timeout 5m", True),
        ("docker service update --rollback web2", True),
        ("kubectl rollout undo deployment/web --to-revision=7", False),
        ('helm rollback web "$GOOD"', False),
        ("kamal rollback e5d9d7c2b8", False),
        ("./rollback.sh", False),
    ],
)
def test_an_undo_that_names_no_version_is_recognised(undo: str, is_relative: bool) -> None:
    assert undo_command.names_no_version(undo) == is_relative


@pytest.mark.integration
def test_a_step_that_starts_while_the_deploy_is_ended_is_ended_too() -> None:
    trap = "trap 'sleep 60 & echo $! > late; exit' TERM"
    deploy = RunningCommand(["sh", "-c", f"{trap}; touch begun; while :; do sleep 0.05; done"])
    wait_until(Path("begun").exists)
    assert deploy.end()
    late = int(Path("late").read_text())
    assert not psutil.pid_exists(late) or psutil.Process(late).status() == psutil.STATUS_ZOMBIE
