"""A three-task service whose update a test drives step by step, acting as the agents."""

from orchestrator.control import loop
from orchestrator.model.replacing import replace
from orchestrator.model.service import PortConfig, RestartPolicy, Service, ServiceMode, UpdateConfig, UpdateState
from orchestrator.model.task import EndpointState, Task, TaskState
from orchestrator.state.actions import UpdateService
from tests.support.builders import Scene, make_node, make_spec


class Rollout:
    """A service with three running tasks on three nodes; the test acts as the agents."""

    def __init__(
        self,
        config: UpdateConfig,
        replicas: int = 3,
        ports: tuple[PortConfig, ...] = (),
        mode: ServiceMode = ServiceMode.REPLICATED,
        rollback: UpdateConfig | None = None,
        restart: RestartPolicy | None = None,
    ) -> None:
        self.scene = Scene([make_node(name) for name in ("n1", "n2", "n3")])
        rollback = rollback or UpdateConfig(monitor=2.0)
        self.spec = make_spec(
            replicas=replicas, mode=mode, update=config, rollback=rollback, ports=ports, restart=restart
        )
        self.scene.create(self.spec)
        self.settle()
        for task in self.tasks():
            self.scene.report(task.id, TaskState.RUNNING)
        self.settle()

    @property
    def service(self) -> Service:
        return self.scene.state.service("web-id")

    def tasks(self) -> list[Task]:
        return self.scene.state.tasks_of_service("web-id")

    def task_in_slot(self, slot: int, version: int | None = None) -> Task:
        version = self.service.spec_version if version is None else version
        return next(t for t in reversed(self.tasks()) if (t.slot, t.spec_version) == (slot, version))

    def settle(self) -> float | None:
        """Commit plans until the state converges, with every node acknowledging every revision."""
        for _ in range(10):
            self.scene.record_heartbeats()
            plan = loop.reconcile(self.scene.context)
            if not plan.actions:
                return plan.wake_at
            self.scene.apply(*plan.actions)
        raise AssertionError("the deciders never converge")

    def update(self, image: str = "web:2") -> None:
        container = replace(self.spec.task.container, image=image)
        spec = replace(self.service.spec, task=replace(self.spec.task, container=container))
        self.scene.apply(UpdateService("web-id", self.service.version, spec))
        self.settle()

    def report(self, task: Task, state: TaskState) -> None:
        self.scene.report(task.id, state)
        self.settle()

    def wait(self, seconds: float) -> None:
        self.scene.now += seconds
        self.settle()

    def run_agents(self) -> None:
        """Move every task to its desired state immediately, until nothing changes."""
        for _ in range(50):
            for task in self.tasks():
                done = task.status.state
                if task.desired_state is TaskState.SHUTDOWN and task.endpoint is EndpointState.RELEASED:
                    done = TaskState.SHUTDOWN
                elif task.is_live and task.status.state >= TaskState.ASSIGNED:
                    done = task.desired_state
                if done > task.status.state and not task.status.state.is_terminal:
                    self.report(task, done)
                    break
            else:
                return
        raise AssertionError("the tasks never converge")

    def replace_slot(self, slot: int, old_version: int) -> None:
        """Run a complete stop-first replacement of the slot."""
        self.report(self.task_in_slot(slot), TaskState.READY)
        self.report(self.task_in_slot(slot, old_version), TaskState.SHUTDOWN)
        self.report(self.task_in_slot(slot), TaskState.RUNNING)


def state_of(rollout: Rollout) -> UpdateState:
    status = rollout.service.update_status
    assert status is not None
    return status.state
