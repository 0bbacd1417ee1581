"""A generator that was started early waits for its configuration, and then runs the load."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.until import wait_until
from tests.unit.pytest_swarm.locust_runs import ROOT, config_for, records_in
from tests.unit.pytest_swarm.scripted_server import scripted_server

pytestmark = pytest.mark.integration


def test_a_prepared_locust_sends_nothing_before_it_is_configured(tmp_path: Path) -> None:
    config_file, records = tmp_path / "config.json", tmp_path / "requests.jsonl"
    command = [sys.executable, "-m", "swarm_loadgen.launch", "--preload", str(config_file)]
    with (
        scripted_server(lambda request_id: "ok") as server,
        subprocess.Popen(command, cwd=ROOT) as locust,
    ):
        wait_until(lambda: "/gevent/" in Path(f"/proc/{locust.pid}/maps").read_text())
        assert not records.exists()

        new = tmp_path / "new"
        new.write_text(config_for(tmp_path, f"127.0.0.1:{server.port}", users=1, requests=3).to_json())
        new.rename(config_file)

        assert locust.wait(timeout=60) == 0
    assert [record.request_class for record in records_in(records)] == ["answered"] * 3
