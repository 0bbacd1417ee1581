"""Which logs a measurement saves, and that a failure to save them changes no verdict."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pytest_swarm.checks.registry import checks_for
from pytest_swarm.cluster.logs import log_archive
from pytest_swarm.cluster.logs.log_files import LogSource, RawLog
from pytest_swarm.cluster.services.one_shot import run_once
from pytest_swarm.cluster.services.service_copy import COPY_LABEL, TWIN_LABEL
from pytest_swarm.measure.result import MeasureConfig
from pytest_swarm.measure.results_folder import clear_results
from pytest_swarm.measure.saved_logs import save_logs
from pytest_swarm.measure.series import Series
from tests.unit.pytest_swarm.measure.stage import Stage
from tests.unit.pytest_swarm.memory_swarm import MemorySwarm

TIME = "2026-01-01T00:00:00.000000000Z"
SOURCE = LogSource("web", "web.1", "tasks/t", {"TaskTemplate": {"ContainerSpec": {"Image": "shop:1"}}})


@pytest.fixture
def memory(monkeypatch: pytest.MonkeyPatch) -> Iterator[Any]:
    """Each task logs its path, as long as its service exists."""

    def read(api: Any, path: str, *_: object) -> list[bytes]:
        (task,) = [each for each in api.all_tasks if path == f"tasks/{each['ID']}"]
        api.inspect_service(task["ServiceID"])
        return [f"{TIME} {path}\n".encode()]

    monkeypatch.setattr(log_archive, "LogReader", read)
    with MemorySwarm() as memory:
        tasks, container = memory.api.tasks, {"ContainerStatus": {"ContainerID": "c"}}
        memory.api.tasks = lambda filters: [each | {"Status": each["Status"] | container} for each in tasks(filters)]
        memory.add("shop_web")
        memory.add("shop_db", "postgres:17")
        memory.add("billing_api", stack="billing")
        yield memory


def files_in(results: Path) -> dict[str, list[str]]:
    return {path.name: path.read_text().splitlines() for path in (results / "logs").iterdir()}


@pytest.mark.parametrize("state", ["complete", "failed"])
def test_an_existing_swarm_saves_only_the_stack_with_its_removed_migration(
    memory: Any, state: str, tmp_path: Path
) -> None:
    memory.api.next_states = [state]
    run_once(memory, memory.service("shop_web").inspect()["Spec"], 5)

    assert save_logs(memory, memory.service("shop_web"), tmp_path) == []

    assert files_in(tmp_path) == {
        "web.log": [
            f"{TIME} shop_web.1.t3 (shop:1, migration) | tasks/t3",
            f"{TIME} shop_web.1.t0 (shop:1) | tasks/t0",
        ],
        "db.log": [f"{TIME} shop_db.1.t1 (postgres:17) | tasks/t1"],
    }
    clear_results(tmp_path)
    assert not (tmp_path / "logs").exists()


def test_a_copy_is_saved_with_its_service(memory: Any, tmp_path: Path) -> None:
    memory.add("shop_web-copy", "shop:2", stack="")
    memory.api.by_name["shop_web-copy"]["Spec"]["Labels"][COPY_LABEL] = "shop_web"

    save_logs(memory, memory.service("shop_web"), tmp_path)

    assert files_in(tmp_path)["web.log"][1] == f"{TIME} shop_web.1.t3 (shop:2, copy) | tasks/t3"


def test_a_running_twin_is_not_read_with_the_stack_whose_mix_it_would_fail(memory: Any, tmp_path: Path) -> None:
    memory.add("shop_web-copy", "shop:2", stack="")
    memory.api.by_name["shop_web-copy"]["Spec"]["Labels"] |= {COPY_LABEL: "shop_web", TWIN_LABEL: "true"}

    save_logs(memory, memory.service("shop_web"), tmp_path)

    assert files_in(tmp_path)["web.log"] == [f"{TIME} shop_web.1.t0 (shop:1) | tasks/t0"]


def test_a_series_without_a_load_saves_a_local_cluster_but_nothing_of_an_earlier_test(
    memory: Any, tmp_path: Path
) -> None:
    memory.network, notes = "local", []
    memory.log_archive.add([RawLog(SOURCE, [f"{TIME} earlier"])])

    Series(memory, lambda name: MeasureConfig("test", tmp_path), checks_for, notes.append).close()

    assert {name: len(lines) for name, lines in files_in(tmp_path).items()} == {"web.log": 1, "db.log": 1, "api.log": 1}
    assert notes == [f"the logs of the services are in {tmp_path / 'logs'}"]


def test_a_change_that_raises_still_saves_the_logs(stage: Stage) -> None:
    stage.end("answered")

    with pytest.raises(KeyError), stage.run:  # noqa: PT012 - the block is the change
        stage.run.cluster.log_archive.add([RawLog(SOURCE, [f"{TIME} no such column"])])
        raise KeyError

    assert files_in(stage.results) == {"web.log": [f"{TIME} web.1 (shop:1) | no such column"]}


def test_a_failure_to_save_is_a_note(stage: Stage) -> None:
    def services() -> None:
        raise OSError("no leader")

    stage.end("answered")
    stage.run.cluster.api.services = services

    with stage.run as run:
        pass

    assert run.result.status == "passed"
    assert "the logs of the services were not all saved: no leader" in run.result.messages("note")
