"""How many stops a result needs, and which tasks they may use. The stops themselves are fabricated."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from types import SimpleNamespace

import pytest

from pytest_swarm import ShutdownAudit, ShutdownNotTested
from pytest_swarm.shutdown import check
from pytest_swarm.shutdown.observation import ObservedStop
from pytest_swarm.shutdown.traffic import traffic_of_keywords
from tests.unit.pytest_swarm.memory_swarm import MemorySwarm
from tests.unit.pytest_swarm.shutdown.observations import NODE, clean, cut, tree

Check = Callable[..., tuple[ShutdownAudit, list[str]]]


@pytest.fixture
def checked(monkeypatch: pytest.MonkeyPatch) -> Iterator[Check]:
    """Run a check whose stops have these outcomes. Return its result, and which kind of task each stop used."""

    def run(*outcomes: ObservedStop | Exception, replicas: int = 3, **rights: bool) -> tuple[ShutdownAudit, list[str]]:
        used: list[str] = []
        config = {"Env": ["DB_PASSWORD=of$the-image"]}
        exited: set[str] = set()

        def running_task(task: dict, node: object, start_seconds: float) -> check.RunningTask:
            state = {"Running": task["ID"] not in exited}
            return check.RunningTask(node, {"State": state, "Config": config, "Task": task}, 10.0, start_seconds)

        def stop(task: check.RunningTask, traffic: object, server_signal: str) -> ObservedStop:
            exited.add(task.container["Task"]["ID"])
            used.append(
                ("own" if task.container["Task"]["ServiceID"] == "web" else "copy")
                + ("-server" if server_signal else "")
            )
            if isinstance(outcome := outcomes[len(used) - 1], Exception):
                raise outcome
            return outcome

        monkeypatch.setattr(check.RunningTask, "of", running_task)
        monkeypatch.setattr(check, "stop", stop)
        monkeypatch.setattr(swarm, "node_of", lambda task: SimpleNamespace(is_down=False))
        web = swarm.add("web", replicas=replicas)
        subject = check.CheckedVersion(web, web.inspect()["Spec"], **rights)
        audit = check.ShutdownCheck(swarm, subject, traffic_of_keywords({"path": "/a?key=1"}, {}, "n1")).run()
        assert list(swarm.api.by_name) == ["web"]
        return audit, used

    with contextlib.ExitStack() as cleanup:
        swarm = cleanup.enter_context(MemorySwarm())
        swarm._service_type = check.Service
        yield run


def test_a_correct_service_is_stopped_once(checked: Check) -> None:
    audit, used = checked(clean())

    assert (audit.metrics(), audit.request, used) == ({"abandoned": 0}, "GET /a", ["own"])


def test_a_finding_needs_a_second_stop(checked: Check) -> None:
    audit, used = checked(cut(), clean(), cut(), replicas=2)

    assert (audit.abandoned, audit.fault.code, used) == (1, "exits-at-once", ["own", "own", "copy"])


def test_a_finding_that_does_not_recur_is_only_a_warning(checked: Check) -> None:
    audit, _ = checked(cut(), clean(), clean())

    assert (audit.abandoned, audit.fault) == (0, None)
    assert "one stop abandoned requests (1)" in audit.explain()


def test_a_stop_with_a_second_signal_is_repeated_without_a_healthcheck(checked: Check) -> None:
    audit, used = checked(cut(was_signalled_again=True), clean())

    assert (audit.abandoned, audit.caveats(), used) == (0, [], ["own", "copy"])


def test_a_server_below_a_launcher_is_also_signalled_itself(checked: Check) -> None:
    processes = tree("npm start", NODE)

    audit, used = checked(cut(processes), cut(processes), clean(processes))

    assert (audit.fault.code, len(audit.stops), used) == ("parent-exits-first", 2, ["own", "own", "own-server"])


def test_tasks_that_must_keep_running_are_not_stopped(checked: Check) -> None:
    assert checked(clean(), may_stop_tasks=False)[1] == ["copy"]


def test_an_unconfirmed_finding_is_no_pass(checked: Check) -> None:
    audit, _ = checked(cut(), ShutdownNotTested("the task accepts no connection"), replicas=1)

    assert (audit.metrics(), audit.not_tested) == ({}, "the task accepts no connection")


def test_secrets_in_the_commands_of_processes_are_masked(checked: Check) -> None:
    processes = tree("npm start", "node server.js --db-password of$the-script of$the-image")

    audit, _ = checked(cut(processes), cut(processes), clean(processes))

    assert "the-" not in audit.explain()
    assert "* stands for your own value" in audit.fault.config
