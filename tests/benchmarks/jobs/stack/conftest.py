"""Saves what the jobs wrote next to the report, whatever the test's result."""

import json
import time
from pathlib import Path

import pytest

from pytest_swarm.stack.database.schemas import stack_containers

EVENTS = ("enqueued", "started", "ended")
QUIET_SECONDS = 4
DRAIN_SECONDS = 20


def read(store):
    """Return the time at which each job was enqueued, last started, and ended."""
    commands = ["MULTI", *(f"HGETALL {event}" for event in EVENTS), "EXEC"]
    output = store.run(["sh", "-c", 'printf "%s\\n" "$@" | redis-cli --json', "sh", *commands])
    return dict(zip(EVENTS, json.loads(output.text.splitlines()[-1]), strict=True))


def read_drained(store):
    deadline = time.monotonic() + DRAIN_SECONDS
    earlier, events = None, read(store)
    while events["enqueued"].keys() - events["ended"].keys() and events != earlier and time.monotonic() < deadline:
        time.sleep(QUIET_SECONDS)
        earlier, events = events, read(store)
    return events


@pytest.fixture(autouse=True)
def truth(swarm, pytestconfig):
    yield
    for container in stack_containers(swarm, Path(__file__).parent.name):
        if container.service == "store":
            file = Path(pytestconfig.getoption("--swarm-report-dir"), "truth.json")
            file.write_text(json.dumps(read_drained(container), indent=1))
