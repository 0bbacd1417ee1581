"""A change of a service succeeds while the cluster elects a new leader."""

from __future__ import annotations

import io
import json
from types import SimpleNamespace
from typing import Any

import pytest
from docker.errors import APIError
from requests import Response

from pytest_swarm.analysis.phases import images_in_service
from pytest_swarm.cluster.images.content import ResolvedImage
from pytest_swarm.cluster.logs import task_logs
from pytest_swarm.cluster.services import waits
from pytest_swarm.cluster.services.conditions import OperationFailed
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.service_spec import Deployment, with_image

NO_LEADER = APIError("503", explanation="rpc error: code = Unknown desc = The swarm does not have a leader. ...")
LATE = APIError("500", explanation="rpc error: code = DeadlineExceeded desc = context deadline exceeded")
STALE = APIError("500", explanation="rpc error: code = Unknown desc = update out of sequence")

MODE = {"Replicated": {"Replicas": 0}}
REFUSED = APIError("400", explanation="invalid mount config")


class Manager:
    """A manager that first responds to changes of its one service with these errors."""

    base_url, api_version, timeout = "http://manager", "1.45", 60.0

    def __init__(self, *errors: Exception) -> None:
        self.errors = list(errors)
        self.changes = 0
        self.image = "web:1"
        self.sent: dict[str, Any] = {}

    def inspect_service(self, identity: str) -> dict[str, Any]:
        return {
            "ID": identity,
            "Version": {"Index": 7},
            "Spec": {"TaskTemplate": {"ContainerSpec": {"Image": self.image}}, "Mode": MODE},
            "PreviousSpec": {"TaskTemplate": {"ContainerSpec": {"Image": "web:1"}}, "Mode": MODE},
        }

    def nodes(self) -> list[dict[str, Any]]:
        return []

    def tasks(self, filters: dict[str, str]) -> list[dict[str, Any]]:
        return []

    def post(
        self, url: str, *, params: dict[str, Any], json: dict[str, Any], timeout: float, headers: dict[str, str]
    ) -> Response:
        assert url == "http://manager/v1.45/services/service/update"
        assert params["version"] == 7
        try:
            self._change()
        except APIError as error:
            return make_response(int(error.args[0]), {"message": error.explanation})
        self.sent = json
        self.image = json["TaskTemplate"]["ContainerSpec"]["Image"]
        return make_response(200, {"Warnings": None})

    def remove_service(self, identity: str) -> None:
        self._change()

    def _change(self) -> None:
        if self.errors:
            raise self.errors.pop(0)
        self.changes += 1


def make_response(status: int, body: dict[str, Any]) -> Response:
    response = Response()
    response.status_code = status
    response.raw = io.BytesIO(json.dumps(body).encode())
    return response


def service_of(manager: Manager, forgotten: list[Service] | None = None) -> Service:
    forget = (forgotten if forgotten is not None else []).append
    cluster: Any = SimpleNamespace(api=manager, operations=[], nodes=(), forget=forget, confidential=set())
    cluster.engine = SimpleNamespace(name="docker")
    cluster.running_loads = ()
    cluster._no_quorum = lambda seconds: ""
    cluster._provide_image = ResolvedImage
    cluster._verify_image = lambda goal: None
    deployment = Deployment(image="web:1", name="web", replicas=1, publish={}, publish_mode="ingress")
    service = Service(cluster, "service", deployment)
    service.stop_watching()
    return service


@pytest.mark.parametrize("error", [NO_LEADER, LATE, STALE, ConnectionRefusedError("the manager was killed")])
def test_a_change_is_retried_after_a_transient_error(error: Exception) -> None:
    manager = Manager(error, error)

    service_of(manager).scale(0)

    assert manager.changes == 1


def test_a_scaling_is_refused_while_a_fault_denies_the_quorum() -> None:
    def refuse(_: str) -> None:
        raise NO_LEADER

    manager: Any = Manager()
    service = service_of(manager)
    manager.inspect_service = refuse
    service.cluster._no_quorum = lambda seconds: "" if seconds else "the swarm has no quorum"

    with pytest.raises(APIError, match="does not have a leader"):
        service.scale(3)


def test_a_rejected_change_is_not_retried() -> None:
    manager = Manager(REFUSED)

    with pytest.raises(APIError, match="invalid mount config"):
        service_of(manager).scale(0)

    assert manager.changes == 0


def test_only_the_requested_change_is_sent() -> None:
    """Docker's swarm mode would treat a filled-in default as a change of every task."""
    manager = Manager()

    service_of(manager).scale(0)

    assert manager.sent == manager.inspect_service("service")["Spec"]


def spec_of(image: str, replicas: int = 2, **more: Any) -> dict[str, Any]:
    template = {"ContainerSpec": {"Image": image, "Env": ["A=1"]}}
    return {"TaskTemplate": template, "Mode": {"Replicated": {"Replicas": replicas}}, **more}


class FourTasks(Manager):
    """A manager whose updates pause after as many tasks as the specification says."""

    def __init__(self) -> None:
        super().__init__()
        self.sent = spec_of("web:1", 4, UpdateConfig={"Parallelism": 1, "Order": "start-first"})
        self.specs: list[dict[str, Any]] = []

    def inspect_service(self, identity: str) -> dict[str, Any]:
        return {"ID": identity, "Version": {"Index": 7}, "Spec": self.sent}

    def post(self, *arguments: Any, **more: Any) -> Response:
        response = super().post(*arguments, **more)
        self.specs.append(self.sent)
        return response

    def tasks(self, filters: dict[str, str]) -> list[dict[str, Any]]:
        config = self.sent["UpdateConfig"]
        new = config["Parallelism"] if config.get("Delay") else 4
        images = [self.image] * new + ["web:1"] * (4 - new)
        status = {"State": "running", "Timestamp": "2026-01-01T00:00:00Z"}
        return [
            {
                "ID": str(slot),
                "Slot": slot,
                "DesiredState": "running",
                "Status": status,
                "Spec": spec_of(image)["TaskTemplate"],
            }
            for slot, image in enumerate(images, 1)
        ]


def test_the_default_time_limit_allows_for_the_drain_of_each_task() -> None:
    service = service_of(FourTasks())
    limits = []
    service.wait_converged = lambda image, superseded, timeout, ends: limits.append(timeout)

    service.update("web:2")
    service.rollback()

    assert limits == [120 + 4 * (60 + 10)] * 2


def test_the_default_time_limit_of_a_rollback_allows_for_its_own_delay() -> None:
    class SlowRollback(FourTasks):
        def inspect_service(self, identity: str) -> dict[str, Any]:
            previous = spec_of("web:0", 4, RollbackConfig={"Parallelism": 1, "Delay": 100 * 10**9})
            return {**super().inspect_service(identity), "PreviousSpec": previous}

        def post(self, *arguments: Any, **more: Any) -> Response:
            return make_response(200, {})

    service = service_of(SlowRollback())
    limits = []
    service.wait_converged = lambda image, superseded, timeout, ends: limits.append(timeout)

    service.rollback()

    assert limits == [120 + 4 * (60 + 10 + 100)]


def test_an_update_can_be_held_while_half_of_the_tasks_are_new() -> None:
    manager = FourTasks()
    before = manager.sent
    service = service_of(manager)

    operation = service.update("web:2", hold=0.3, timeout=120)
    service.rollback()

    half, whole, back = manager.specs
    assert half["UpdateConfig"] == {"Parallelism": 2, "Order": "start-first", "Delay": 120_300_000_000}
    assert whole == with_image(before, "web:2")
    assert back == before
    assert operation.images == ("web:1", "web:2")
    assert operation.seconds >= 0.3


def test_a_single_task_cannot_be_held_halfway() -> None:
    with pytest.raises(ValueError, match=r"^hold needs two tasks or more, and web has 0: add replicas$"):
        service_of(Manager()).update("web:2", hold=1)


def test_two_versions_must_respond_only_if_the_image_changed() -> None:
    service = service_of(Manager())

    assert not service.update("web:1", force=True).images
    assert service.update("web:2").images == ("web:1", "web:2")
    assert not service.scale(0).images


def test_a_failed_update_is_still_recorded_as_an_operation(monkeypatch: pytest.MonkeyPatch) -> None:
    service = service_of(Manager())

    def fail(*_: object, **__: object) -> None:
        raise OperationFailed("the update ended as paused: it broke")

    monkeypatch.setattr(service, "wait_converged", fail)
    with pytest.raises(OperationFailed):
        service.update("web:2")

    (operation,) = service.cluster.operations
    assert (operation.name, operation.has_failed) == ("failed update", True)
    assert images_in_service([operation], operation.service) == set()


def test_a_service_is_removed_once_there_is_a_leader_again() -> None:
    manager = Manager(NO_LEADER)
    forgotten: list[Service] = []
    service = service_of(manager, forgotten)

    service.remove()

    assert manager.changes == 1
    assert forgotten == [service]


def test_a_service_that_could_not_be_removed_is_not_forgotten() -> None:
    forgotten: list[Service] = []
    service = service_of(Manager(REFUSED), forgotten)

    with pytest.raises(APIError):
        service.remove()

    assert forgotten == []


def test_waiting_does_not_slow_an_update_down(monkeypatch: pytest.MonkeyPatch) -> None:
    """Listing tasks is expensive for the managers, so most polls only check whether the update is in progress."""
    monkeypatch.setattr("pytest_swarm.cluster.services.convergence._TASK_POLL_SECONDS", 60.0)
    calls: list[str] = []

    class Updating(Manager):
        def inspect_service(self, identity: str) -> dict[str, Any]:
            calls.append("service")
            state = "updating" if calls.count("service") < 4 else "completed"
            return {**super().inspect_service(identity), "UpdateStatus": {"State": state}}

        def nodes(self) -> list[dict[str, Any]]:
            calls.append("nodes")
            return []

        def tasks(self, filters: dict[str, str]) -> list[dict[str, Any]]:
            calls.append("tasks")
            return []

    service = service_of(Updating())
    calls.clear()

    service.wait_converged(timeout=120)

    assert calls == ["service", "tasks", "service", "service", "service", "tasks"]


class Failing(Manager):
    """Its only task has failed and is not restarted."""

    def inspect_service(self, identity: str) -> dict[str, Any]:
        found = super().inspect_service(identity)
        template = {**found["Spec"]["TaskTemplate"], "RestartPolicy": {"Condition": "none"}}
        return {**found, "Spec": {"TaskTemplate": template, "Mode": {"Replicated": {"Replicas": 1}}}}

    def tasks(self, filters: dict[str, str]) -> list[dict[str, Any]]:
        status = {"State": "failed", "Err": "task: non-zero exit (1)", "Timestamp": "2026-01-01T00:00:01Z"}
        spec = {"ContainerSpec": {"Image": "web:1"}}
        return [{"ID": "t", "Slot": 1, "NodeID": "id2", "DesiredState": "shutdown", "Status": status, "Spec": spec}]


def test_a_permanent_failure_ends_the_wait_and_names_task_node_and_reason(monkeypatch: pytest.MonkeyPatch) -> None:
    log = [b"com.docker.swarm.task.id=t Traceback:\n", b"com.docker.swarm.task.id=t KeyError: 'DATABASE'\n"]
    monkeypatch.setattr(task_logs, "LogReader", lambda *_: log)
    service = service_of(Failing())
    service.cluster.node_ids = lambda: {"n2": "id2"}  # type: ignore[method-assign]

    with pytest.raises(OperationFailed) as failure:
        service.wait_converged(timeout=5.0)

    assert str(failure.value).splitlines() == [
        "service web does not converge: slot 1 on n2 is not started again: task: non-zero exit (1)",
        "The log of web ends:",
        "    Traceback:",
        "    KeyError: 'DATABASE'",
    ]


@pytest.mark.parametrize(
    ("old", "new", "versions"),
    [
        ("web:1@sha256:aa", "web:2@sha256:bb", ("web:1", "web:2")),
        ("web:1@sha256:aa", "web:1@sha256:bb", ("web:1@sha256:aa", "web:1@sha256:bb")),
        ("web:1@sha256:aa", "web@sha256:bb", ("web:1", "web@sha256:bb")),
        ("web:1@sha256:aa", "web:1", ()),
    ],
)
def test_a_digest_names_a_version_where_no_tag_does(old: str, new: str, versions: tuple[str, ...]) -> None:
    manager = Manager()
    manager.image = old

    assert service_of(manager).update(new).images == versions


@pytest.mark.parametrize(("given", "used"), [(None, 120 + 300 + 2 * (4 + 1)), (7.0, 7.0), (0.0, 0.0)])
def test_the_wait_for_a_new_service_follows_its_healthcheck_unless_a_timeout_is_given(
    given: float | None, used: float, monkeypatch: pytest.MonkeyPatch
) -> None:
    class SlowToStart(Manager):
        def inspect_service(self, identity: str) -> dict[str, Any]:
            found = super().inspect_service(identity)
            check = {"StartPeriod": 300 * 10**9, "Interval": 4 * 10**9, "Timeout": 10**9, "Retries": 2}
            found["Spec"]["TaskTemplate"]["ContainerSpec"]["Healthcheck"] = check
            return found

    timeouts: list[float] = []
    monkeypatch.setattr(waits, "wait_until", lambda *_, timeout, **__: timeouts.append(timeout))

    service_of(SlowToStart()).wait_converged(timeout=given)

    assert timeouts == [used]
