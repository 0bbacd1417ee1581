"""How the keywords of `deploy` and `update` are read, and what they change in a specification."""

from __future__ import annotations

import datetime
import signal

import pytest

from pytest_swarm import BadArgument, Healthcheck
from pytest_swarm.cluster.services.conditions import tasks_unlike, was_updating_at
from pytest_swarm.cluster.services.service_options import Ports, read_options, with_options
from pytest_swarm.cluster.services.service_spec import Deployment, replaces_tasks, service_spec
from pytest_swarm.runtime.arguments import read
from pytest_swarm.runtime.nested import lookup

SPEC = service_spec(Deployment("app:1", "web", env={"POOL": "1", "URL": "a=b"}, command=["serve"]))


def changed(spec: dict = SPEC, translated: dict | None = None, **keywords: object) -> dict:
    return with_options(spec, read_options("update", keywords, ()), translated or {})


@pytest.mark.parametrize(
    ("keywords", "field", "value"),
    [
        ({"stop_grace_period": "1m30s"}, "StopGracePeriod", 90 * 10**9),
        ({"stop_grace_period": datetime.timedelta(seconds=2)}, "StopGracePeriod", 2 * 10**9),
        ({"command": "sh -c 'a && b'"}, "Command", ["sh", "-c", "a && b"]),
        ({"command": None}, "Command", None),
        ({"args": ["--port", 80]}, "Args", ["--port", "80"]),
        ({"env": {"POOL": 5}}, "Env", ["POOL=5", "URL=a=b"]),
        ({"env": ["NEW=x=y"]}, "Env", ["POOL=1", "URL=a=b", "NEW=x=y"]),
        ({"env": {"POOL": None}}, "Env", ["URL=a=b"]),
        ({"stop_signal": "quit"}, "StopSignal", "SIGQUIT"),
        ({"stop_signal": signal.SIGINT}, "StopSignal", "SIGINT"),
        ({"user": 1000}, "User", "1000"),
        ({"init": True}, "Init", True),
        ({"healthcheck": "curl -f localhost"}, "Healthcheck.Test", ["CMD-SHELL", "curl -f localhost"]),
        ({"healthcheck": Healthcheck(["true"])}, "Healthcheck.Test", ["CMD", "true"]),
        ({"healthcheck": {"test": ["CMD", "true"], "interval": "2s"}}, "Healthcheck.Interval", 2 * 10**9),
    ],
)
def test_a_keyword_is_read_as_people_write_it(keywords: dict, field: str, value: object) -> None:
    spec = changed(**keywords)

    assert lookup(spec, f"TaskTemplate.ContainerSpec.{field}") == value
    assert replaces_tasks(SPEC, spec)


@pytest.mark.parametrize("keywords", [{"command": "a && b"}, {"env": ["POOL"]}, {"init": "no"}, {"order": "first"}])
def test_an_ambiguous_value_is_refused_by_name(keywords: dict) -> None:
    with pytest.raises(BadArgument, match=f"^{next(iter(keywords))} "):
        changed(**keywords)


@pytest.mark.parametrize("given", [{80: 8080}, {"80": "8080"}, "80:8080", ["80:8080/tcp"]])
def test_ports(given: object) -> None:
    assert read("publish", given, Ports) == {80: 8080}


def test_a_changed_secret_replaces_only_the_one_with_its_name() -> None:
    def with_secrets(**ids: str) -> dict:
        secrets = [{"File": {"Name": name}, "SecretID": secret_id} for name, secret_id in ids.items()]
        return {"TaskTemplate": {"ContainerSpec": {"Secrets": secrets}}}

    spec = changed(with_secrets(a="1", b="1", c="1"), with_secrets(a="2"), secrets={"a": "new", "c": None})

    assert spec == with_secrets(a="2", b="1")


def test_only_a_change_of_the_tasks_replaces_them() -> None:
    assert not replaces_tasks(SPEC, changed(env={"POOL": "1"}, labels={"a": "b"}, order="start_first"))
    assert replaces_tasks(SPEC, changed(stop_grace_period=0))


def test_a_rollback_of_a_setting_waits_for_the_tasks_that_have_it() -> None:
    current = changed(env={"POOL": "5"})
    tasks = [{"ID": "old", "Spec": SPEC["TaskTemplate"]}, {"ID": "new", "Spec": current["TaskTemplate"]}]

    assert tasks_unlike(SPEC, current, tasks) == ["new"]
    assert tasks_unlike(current, current, tasks) == []


def test_an_update_that_completed_after_the_load_was_in_progress_at_its_end() -> None:
    service = {"UpdateStatus": {"StartedAt": "1970-01-01T00:00:10Z", "CompletedAt": "1970-01-01T00:00:20Z"}}

    assert [was_updating_at(service, moment) for moment in (5, 15, 25)] == [False, True, False]


@pytest.mark.parametrize(
    ("keywords", "policy"),
    [
        ({"rollback_order": "start-first"}, {"Parallelism": 1, "Order": "start-first"}),
        ({"rollback_parallelism": 0}, {"Parallelism": 0}),
        ({"rollback_delay": "2s", "rollback_monitor": 3}, {"Parallelism": 1, "Delay": 2 * 10**9, "Monitor": 3 * 10**9}),
        ({"rollback_failure_action": "continue"}, {"Parallelism": 1, "FailureAction": "continue"}),
        ({"rollback_max_failure_ratio": 0.5}, {"Parallelism": 1, "MaxFailureRatio": 0.5}),
        ({"rollback_monitor": None}, None),
    ],
)
def test_a_rollback_keyword_leaves_the_defaults_of_the_others(keywords: dict, policy: dict | None) -> None:
    assert changed(**keywords).get("RollbackConfig") == policy


def test_a_policy_that_replaces_all_tasks_at_once_stays_so() -> None:
    assert changed(SPEC | {"RollbackConfig": {}}, rollback_delay=1)["RollbackConfig"] == {"Delay": 10**9}


def test_a_service_without_an_update_policy_still_replaces_one_task_at_a_time() -> None:
    spec = changed(SPEC | {"UpdateConfig": None}, failure_action="rollback", max_failure_ratio=0.25)

    assert spec["UpdateConfig"] == {"Parallelism": 1, "FailureAction": "rollback", "MaxFailureRatio": 0.25}


@pytest.mark.parametrize(
    ("keyword", "value"),
    [("max_failure_ratio", 25), ("rollback_max_failure_ratio", -0.1), ("rollback_failure_action", "rollback")],
)
def test_an_impossible_failure_setting_is_refused(keyword: str, value: object) -> None:
    with pytest.raises(BadArgument, match=f"^{keyword} is "):
        changed(**{keyword: value})
