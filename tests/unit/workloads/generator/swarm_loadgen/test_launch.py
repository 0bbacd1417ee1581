"""A Locust that was started ahead of time waits for its command, and then runs the load as any other does."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

from tests.unit.pytest_swarm.locust_runs import CLOSED, records_in
from tests.unit.pytest_swarm.scripted_server import scripted_server
from tests.until import wait_until


def test_a_prepared_locust_sends_nothing_before_it_is_told(tmp_path: Path) -> None:
    command_file, records = tmp_path / "command.json", tmp_path / "requests.jsonl"
    command = ["--headless", "--only-summary", "-f", str(CLOSED), "--records", str(tmp_path), "-u", "1"]
    with (
        scripted_server(lambda request_id: "ok") as server,
        subprocess.Popen(
            [sys.executable, "-m", "swarm_loadgen.launch", str(command_file)], cwd=CLOSED.parents[2]
        ) as locust,
    ):
        wait_until(lambda: "/gevent/" in Path(f"/proc/{locust.pid}/maps").read_text())
        assert not records.exists()

        new = tmp_path / "new"
        new.write_text(json.dumps([*command, "--requests", "3", "--targets", f"127.0.0.1:{server.port}"]))
        new.rename(command_file)

        assert locust.wait(timeout=60) == 0
    assert [record.request_class for record in records_in(records)] == ["answered"] * 3
