"""`watch` with a recording: its preconditions, its secrets and its signals."""

from __future__ import annotations

import signal
from pathlib import Path

import pytest

from pytest_swarm.analysis.load_settings.settings import parse_settings
from pytest_swarm.checks.release.probes.replay import as_load
from pytest_swarm.checks.release.schedules.side_by_side.steps import SkewRun
from pytest_swarm.cli.main import main
from pytest_swarm.load.generator_config import build_config, builtin_workload
from swarm_loadgen.config import Config
from swarm_loadgen.routes import Routes
from tests.unit.pytest_swarm.function_server import Received, Reply, function_server


@pytest.mark.integration
def test_a_url_that_leads_to_another_origin_is_refused_before_the_recording(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.chdir(tmp_path)
    seen: list[str] = []

    def respond(request: Received) -> Reply:
        seen.append(request.path)
        return 301, {"Location": "/shop/" if request.path == "/shop" else f"https://127.0.0.1:{port}/shop/"}, ""

    with function_server(respond) as port:
        status = main(["watch", f"http://127.0.0.1:{port}/shop", "--visit", "/orders", "--", "touch", "deployed"])

    assert (status, seen, Path("deployed").exists()) == (6, ["/shop", "/shop/"], False)
    assert f"redirects to https://127.0.0.1:{port}/shop/" in "".join(capsys.readouterr())


def test_the_load_masks_secrets_that_none_of_its_routes_has() -> None:
    settings = as_load.with_routes(parse_settings({"rate": 1}), [], None, ["correct-horse"])
    config = build_config(settings, builtin_workload(settings), "run", "", "", "")

    assert Routes(Config.from_json(config.to_json())).mask("LOGIN ann correct-horse") == "LOGIN ann *"
    assert "horse" not in repr((settings, config))


@pytest.mark.integration
def test_a_signal_ends_the_replay_and_the_verdict_is_still_reported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("pytest_swarm.watch.url_target._MEASURE_SECONDS", 0.1)
    continued: list[bool] = []

    def replay(_: SkewRun, **__: bool) -> None:
        signal.raise_signal(signal.SIGTERM)
        continued.append(True)

    monkeypatch.setattr(SkewRun, "run_once", replay)
    with function_server(lambda _: (200, {}, "ok")) as port:
        status = main(["watch", f"http://127.0.0.1:{port}/", "--visit", "/a", "--after", "500ms", "--", "true"])

    assert (status, continued) == (130, [])
    output = capsys.readouterr().out
    assert output.startswith("INTERRUPTED ")
    assert " `true` in " in output
    assert "the interruption came after the command had ended" in output
