"""What a service that does not start says for itself, without the ids that the API puts before each line."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

from pytest_swarm.cluster.task_logs import failure_log, healthcheck_output, plain_log


def line(task: str, words: str) -> str:
    attributes = f"com.docker.swarm.node.id=q1w2,com.docker.swarm.service.id=e3r4,com.docker.swarm.task.id={task}"
    return f"{attributes} {words}\n"


def task(identity: str, slot: int, state: str, at: str = "2026-01-01T00:00:01Z") -> dict[str, Any]:
    return {"ID": identity, "Slot": slot, "Status": {"State": state, "Timestamp": at}}


LOG = line("old", "GET / 200") + line("new", "Traceback:") + line("new", "") + line("new", "KeyError: 'DATABASE'")
TASKS = [task("old", 1, "running"), task("new", 2, "failed"), task("mute", 2, "failed", "2026-01-01T00:00:09Z")]


def test_log_lines_are_prefixed_with_task_names() -> None:
    assert plain_log(LOG + line("gone", "bye"), "shop_web", TASKS).splitlines() == [
        "shop_web.1: GET / 200",
        "shop_web.2: Traceback:",
        "shop_web.2: ",
        "shop_web.2: KeyError: 'DATABASE'",
        "shop_web: bye",
    ]
    assert plain_log("a log without attributes", "web", []) == "a log without attributes"


def test_the_log_of_the_failed_task_is_preferred() -> None:
    assert failure_log(LOG, TASKS, 5) == ["Traceback:", "KeyError: 'DATABASE'"]
    assert failure_log(LOG, TASKS, 1) == ["KeyError: 'DATABASE'"]
    assert failure_log(LOG, TASKS[:1], 2) == ["Traceback:", "KeyError: 'DATABASE'"]
    # What the others say has nothing to do with it.
    assert failure_log(line("old", "GET / 200"), TASKS, 5) == []


def test_a_healthcheck_whose_command_is_missing_is_named() -> None:
    def run(end: str, output: str) -> dict[str, Any]:
        return {"End": end, "ExitCode": -1, "Output": output}

    states = {
        "a": {"Health": {"Status": "healthy", "Log": [run("3", "fine")]}},
        "b": {"Health": {"Status": "unhealthy", "Log": [run("1", "early"), run("2", 'exec: "curl":\n not found')]}},
        "c": {},
    }
    api = SimpleNamespace(
        containers=lambda all, filters: [{"Id": name} for name in states],
        inspect_container=lambda name: {"State": states[name]},
    )
    node: Any = SimpleNamespace(is_down=False, client=SimpleNamespace(api=api))
    down: Any = SimpleNamespace(is_down=True)

    assert healthcheck_output([down, node], "web") == 'exec: "curl": not found'
    states.pop("b")
    assert healthcheck_output([node], "web") == ""
