"""The repeated tasks of a rehearsal, in a real Locust process."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.until import wait_until
from tests.unit.workloads.generator.swarm_loadgen.sweep.swept_site import running, serving

pytestmark = pytest.mark.integration


def test_repeated_tasks_stay_in_flight_and_only_new_connections_are_redirected(tmp_path: Path) -> None:
    source = """
class Reader(HttpUser):
    @task
    def write(self):
        self.written = self.client.post("/write")
    @task
    def read(self):
        if hasattr(self, "written"):
            self.client.get("/read", headers={"Connection": "close"})
            self.client.close()
"""
    with serving() as server, serving() as copy, running(tmp_path, source, server, only_sweeps=True) as order:
        order(repeated=["Loader.browse", "Reader.read"], target=copy.address)
        wait_until(lambda: "/read" in copy.paths)
        assert server.paths == []
        server.missing.add("/read")
        order(redirects=True)
        wait_until(lambda: "/read" in server.paths)
        steps = order().steps

    assert "/browse" in copy.paths
    assert "/browse" not in server.paths
    assert {(step.task, step.records[-1].status) for step in steps} == {("Reader.read", 404)}
    assert all(0 < step.began < step.ended for step in steps)
