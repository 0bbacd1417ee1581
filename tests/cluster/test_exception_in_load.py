"""An exception inside a load's block ends the load in order: within seconds, and with its verdict and its files."""

import time

import pytest

pytestmark = pytest.mark.cluster

LOCUSTFILE = """
from locust import HttpUser, task

class Visitor(HttpUser):
    @task
    def home(self):
        self.client.get("/")
"""
LOADS = {
    "open": {"rate": 20},
    "closed": {"requests": 5000},
    "workers": {"requests": 5000, "workers": 2},
    "locustfile": {"locustfile": "locustfile.py", "duration": "10m"},
}


@pytest.mark.parametrize("settings", LOADS.values(), ids=LOADS)
def test_the_load_ends_within_seconds_and_keeps_its_result(deploy, load, tmp_path, monkeypatch, settings):
    (tmp_path / "locustfile.py").write_text(LOCUSTFILE)
    monkeypatch.chdir(tmp_path)
    web = deploy(replicas=1)
    run = load(web, **settings)
    raised_at = []

    def fail():
        raised_at.append(time.monotonic())
        raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError), run:
        fail()
    web.remove()

    assert time.monotonic() - raised_at[0] < 30
    assert run.violations == ["the load ended early, because the test raised ZeroDivisionError inside the with block"]
    assert run.ledger.answered == run.ledger.requested > 0
    assert (run.folder / "locust.html").exists()
    assert (run.folder / "logs/web.log").read_text()
