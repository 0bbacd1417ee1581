"""A stop-first update of a service whose clients have long-lived keep-alive connections."""

import pytest

from orchestrator.control import loop
from orchestrator.control.early_start import EARLY_START_DELAY_S
from orchestrator.model.container import FileReference, Mount
from orchestrator.model.files import ConfigObject
from orchestrator.model.replacing import replace
from orchestrator.model.service import Placement, UpdateConfig
from orchestrator.model.session import MemoryUse
from orchestrator.model.task import EndpointState, TaskState
from orchestrator.state.actions import CreateConfig, UpdateService
from tests.unit.orchestrator.control.rollout import Rollout

MIB = 1 << 20


class KeepAliveRollout(Rollout):
    """A rollout with keep-alive connections to the tasks in `connected`, which use 1 MiB each."""

    connected: frozenset[str] = frozenset()
    free = 100 * MIB

    def settle(self) -> float | None:
        """Like `Rollout.settle`, but the nodes report these connections."""
        memory = (
            MemoryUse(self.free, tuple((task_id, MIB) for task_id in sorted(self.connected))) if self.free else None
        )
        for _ in range(20):
            self.scene.record_heartbeats(flows=tuple((task_id, 1) for task_id in sorted(self.connected)), memory=memory)
            plan = loop.reconcile(self.scene.context)
            if not plan.actions:
                return plan.wake_at
            self.scene.apply(*plan.actions)
        raise AssertionError("the deciders never converge")

    def started(self) -> list[int]:
        """The slots whose new task has the desired state RUNNING."""
        version = self.service.spec_version
        return [t.slot for t in self.tasks() if t.spec_version == version and t.desired_state is TaskState.RUNNING]

    def disconnect(self, slot: int) -> None:
        """Close the connections to the slot's old task, and let it terminate."""
        old = next(task for task in self.tasks() if task.slot == slot and task.endpoint is EndpointState.DRAINING)
        self.connected -= {old.id}
        self.settle()
        self.report(old, TaskState.SHUTDOWN)


def draining_rollout(
    replicas: int = 3, free: int = KeepAliveRollout.free, labels: tuple[tuple[str, str], ...] = (), **task: object
) -> KeepAliveRollout:
    """A rollout whose first slot is being updated, with an old task that has been draining for a second."""
    rollout = KeepAliveRollout(UpdateConfig(), replicas=replicas)
    rollout.free = free
    container = replace(rollout.spec.task.container, **task.pop("container", {}))
    rollout.spec = replace(rollout.spec, task=replace(rollout.spec.task, container=container, **task))
    rollout.scene.apply(UpdateService("web-id", rollout.service.version, replace(rollout.service.spec, labels=labels)))
    rollout.scene.apply(CreateConfig(ConfigObject("c1", "c1", b"", templating="golang")))
    rollout.connected = frozenset(task.id for task in rollout.tasks())
    rollout.update()
    rollout.report(rollout.task_in_slot(1), TaskState.READY)
    assert rollout.started() == []
    rollout.wait(EARLY_START_DELAY_S)
    return rollout


def test_the_new_task_starts_while_the_old_one_is_draining() -> None:
    rollout = draining_rollout()
    assert rollout.started() == [1]
    old = next(task for task in rollout.tasks() if not task.is_desired)
    assert old.endpoint is EndpointState.DRAINING


def test_no_more_than_half_of_the_slots_have_two_tasks() -> None:
    rollout = draining_rollout()
    for slot in (2, 3):
        rollout.report(rollout.task_in_slot(slot - 1), TaskState.RUNNING)
        rollout.report(rollout.task_in_slot(slot), TaskState.READY)
        rollout.wait(2 * EARLY_START_DELAY_S)
    assert rollout.started() == [1, 2]
    rollout.disconnect(1)
    assert rollout.started() == [1, 2, 3]


def test_a_slot_never_has_three_tasks() -> None:
    rollout = draining_rollout()
    rollout.report(rollout.task_in_slot(1), TaskState.RUNNING)
    rollout.connected |= {rollout.task_in_slot(1).id}
    rollout.update("web:3")
    rollout.report(rollout.task_in_slot(1), TaskState.READY)
    rollout.wait(2 * EARLY_START_DELAY_S)
    assert 1 not in rollout.started()
    rollout.disconnect(1)
    assert 1 in rollout.started()


@pytest.mark.parametrize("free", [0, MIB])
def test_no_early_start_if_memory_is_low_or_unknown(free: int) -> None:
    assert draining_rollout(free=free).started() == []


@pytest.mark.parametrize(
    "options",
    [
        {"replicas": 1},
        {"labels": (("swarm.early-start", "off"),)},
        {"container": {"mounts": (Mount("volume", "/data", "data"),)}},
        {"container": {"env": ("ID={{.Task.Slot}}",)}},
        {"container": {"configs": (FileReference("c1", "c1", "/c1"),)}},
        {"placement": Placement(max_replicas=2)},
    ],
    ids=str,
)
def test_no_early_start_if_overlapping_may_be_unsafe(options: dict[str, object]) -> None:
    assert draining_rollout(**options).started() == []


def test_a_read_only_volume_allows_an_early_start() -> None:
    assert draining_rollout(container={"mounts": (Mount("volume", "/data", "data", read_only=True),)}).started() == [1]
