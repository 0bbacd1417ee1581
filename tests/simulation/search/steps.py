"""Applies the steps of a plan to a simulated cluster, and keeps the operations that a test would have recorded."""

from collections import defaultdict
from collections.abc import Callable, Sequence

from orchestrator.admission.service_admission import update_actions
from orchestrator.model.node import Availability
from orchestrator.model.replacing import replace
from orchestrator.model.service import Service, ServiceSpec
from orchestrator.model.task import Task, TaskState
from orchestrator.state.actions import Action, RollbackService, UpdateNodeSpec
from pytest_swarm.plans.plan import PlannedStep, StepKind, StepTarget, VersionKind
from tests.fakes.simulated_cluster import MANAGERS, SimulatedCluster
from tests.simulation.policy_watch import PolicyWatch
from tests.simulation.search.specs import BEHAVIOURS, SERVICE, config_of

_RETRY_SECONDS = 0.5
_PULL_SECONDS = 20.0
_NETWORK_SECONDS = 8.0
_CONNECTION_SECONDS = 20.0
_FAULTS_THAT_KILL_NO_NODE = (
    StepKind.KILL_SWARMD,
    StepKind.KILL_ENGINE,
    StepKind.ISOLATE,
    StepKind.LOSE_QUORUM,
    StepKind.DROP,
    StepKind.DEMOTE_LEADER,
)


class Steps:
    def __init__(self, cluster: SimulatedCluster, watch: PolicyWatch) -> None:
        self.restarts: dict[str, list[float]] = defaultdict(list)
        """By node ID: when its daemon or its machine was killed."""
        self.elections: list[tuple[float, float]] = []
        """When a leader was lost, and when the next was elected."""
        self.harmed: set[str] = set()
        """The nodes that the managers have had a reason to declare down."""
        self._cluster = cluster
        self._watch = watch
        self._leader = "node1"
        self._versions = 1
        self._unfinished = 0
        self._actions: dict[StepKind, Callable[[PlannedStep], None]] = {
            StepKind.LABEL: lambda _: self._change(lambda spec: replace(spec, labels=self._labelled(spec))),
            StepKind.SCALE: self._scale,
            StepKind.REDEPLOY: lambda _: self._change(lambda spec: spec),
            StepKind.FORCE: lambda _: self._change_template(force_update=self._next_version()),
            StepKind.POLICY: lambda step: self._change(lambda spec: replace(spec, update=config_of(step.policy))),
            StepKind.CONSTRAIN: self._constrain,
            StepKind.UPDATE: lambda step: self.update(step.version),
            StepKind.ROLLBACK: lambda _: self._request(self._rollback),
            StepKind.DRAIN: lambda step: self._make_unavailable(step, Availability.DRAIN),
            StepKind.CORDON: lambda step: self._make_unavailable(step, Availability.PAUSE),
            StepKind.DEMOTE_LEADER: lambda _: self._elect(0.5),
            StepKind.REBOOT: self._reboot,
            StepKind.KILL: self._kill,
            StepKind.KILL_SWARMD: self._kill_swarmd,
            StepKind.KILL_ENGINE: self._kill_engine,
            StepKind.KILL_TASK: lambda step: self._fail_task(step, keeps_running=False),
            StepKind.FAIL_HEALTHCHECK: lambda step: self._fail_task(step, keeps_running=True),
            StepKind.ISOLATE: self._isolate,
            StepKind.LOSE_QUORUM: lambda step: self._elect(step.seconds),
            StepKind.DROP: self._drop,
            StepKind.SLOW_PULL: lambda step: self._slow(step, cluster.conditions.pull_seconds, _PULL_SECONDS),
            StepKind.SLOW_NETWORK: lambda step: self._slow(step, cluster.conditions.network_seconds, _NETWORK_SECONDS),
            StepKind.LONG_CONNECTIONS: self._keep_connections,
        }

    @property
    def have_ended(self) -> bool:
        """Whether every step has begun, every request has succeeded, and every fault is healed."""
        return not self._unfinished

    def begin(self, steps: Sequence[PlannedStep]) -> None:
        after = 0.0
        for step in steps:
            after += step.after
            self._later(after, lambda step=step: self._apply(step))

    def update(self, version: VersionKind) -> None:
        image = f"{version}:{self._next_version()}"
        self._cluster.conditions.behaviours[image] = BEHAVIOURS[version]
        self._change_template(container=replace(self._service.spec.task.container, image=image))

    def _apply(self, step: PlannedStep) -> None:
        if step.kind in _FAULTS_THAT_KILL_NO_NODE:
            self._watch.record_fault(step.kind, step.seconds)
        self._actions[step.kind](step)

    # Changes -----------------------------------------------------------------------------------------------

    @property
    def _service(self) -> Service:
        return self._cluster.state.service(SERVICE)

    def _next_version(self) -> int:
        self._versions += 1
        return self._versions

    def _labelled(self, spec: ServiceSpec) -> tuple[tuple[str, str], ...]:
        return (*spec.labels, (f"x{len(spec.labels)}", "any"))

    def _scale(self, step: PlannedStep) -> None:
        if self._service.spec.replicas is not None:
            self._change(lambda spec: replace(spec, replicas=step.replicas))

    def _constrain(self, step: PlannedStep) -> None:
        placement = replace(self._service.spec.task.placement, constraints=(f"node.id!={self._node(step)}",))
        self._change_template(placement=placement)

    def _change_template(self, **fields: object) -> None:
        self._change(lambda spec: replace(spec, task=replace(spec.task, **fields)))

    def _change(self, change: Callable[[ServiceSpec], ServiceSpec]) -> None:
        state = self._cluster.state
        self._request(lambda: update_actions(state, self._service, self._service.version, change(self._service.spec)))

    def _rollback(self) -> Sequence[Action]:
        service = self._service
        return (RollbackService(SERVICE, service.version),) if service.previous_spec else ()

    def _make_unavailable(self, step: PlannedStep, availability: Availability) -> None:
        node_id = self._node(step)

        def set_to(wanted: Availability) -> Sequence[Action]:
            node = self._cluster.state.node(node_id)
            spec = replace(node.spec, availability=wanted)
            self._watch.record_drain(node, spec)
            return (UpdateNodeSpec(node_id, node.version, spec),)

        def activate_later() -> None:
            self._later(step.seconds, lambda: self._request(lambda: set_to(Availability.ACTIVE)))

        self._request(lambda: set_to(availability), then=activate_later)

    def _request(self, actions: Callable[[], Sequence[Action]], then: Callable[[], None] = lambda: None) -> None:
        """Send a request again until the managers accept it, as the plugin does."""
        errors = []
        batch = actions() if self._cluster.has_leader else None
        if batch is not None and not batch:
            return

        def on_response(error: Exception | None) -> None:
            errors.append(error)
            if error is None:
                then()

        def retry() -> None:
            if errors != [None]:
                self._request(actions, then)

        if batch:
            self._cluster.propose(batch, on_response)
        self._later(_RETRY_SECONDS, retry)

    # Faults ------------------------------------------------------------------------------------------------

    def _kill(self, step: PlannedStep) -> None:
        node_id = self._node(step)
        if self._cluster.agents[node_id].alive:
            self._cluster.kill(node_id)
            self._boot_later(node_id, step.seconds)

    def _reboot(self, step: PlannedStep) -> None:
        node_id = self._node(step)
        agent = self._cluster.agents[node_id]
        if agent.alive and not agent.is_shutting_down:
            self.harmed.add(node_id)
            self._cluster.shut_down(node_id, is_off=lambda: self._boot_later(node_id, step.seconds))
            self._await_shutdown(node_id, self._cluster.clock.now + 60)

    def _await_shutdown(self, node_id: str, deadline: float) -> None:
        """A machine does not wait for its tasks indefinitely."""
        if not self._cluster.agents[node_id].is_shutting_down:
            return
        if self._cluster.clock.now < deadline:
            self._later(1.0, lambda: self._await_shutdown(node_id, deadline))
            return
        self._cluster.kill(node_id)
        self._boot_later(node_id, 1.0)

    def _boot_later(self, node_id: str, seconds: float) -> None:
        self.harmed.add(node_id)
        self._lose_daemon(node_id)
        self._later(seconds, lambda: self._cluster.revive(node_id))

    def _kill_swarmd(self, step: PlannedStep) -> None:
        node_id = self._node(step)
        if not self._cluster.agents[node_id].alive:
            return
        if step.seconds > 20 or self.restarts[node_id]:
            self.harmed.add(node_id)
        self._cluster.restart_agent(node_id, after=step.seconds)
        self._lose_daemon(node_id)
        self._later(step.seconds, lambda: None)

    def _kill_engine(self, step: PlannedStep) -> None:
        agent = self._cluster.agents[self._node(step)]
        agent.engine_down_until = max(agent.engine_down_until, self._cluster.clock.now + step.seconds)
        self._later(step.seconds, lambda: None)

    def _lose_daemon(self, node_id: str) -> None:
        self.restarts[node_id].append(self._cluster.clock.now)
        if node_id == self._leader:
            self._elect(self._cluster.random.uniform(1.0, 4.0))

    def _isolate(self, step: PlannedStep) -> None:
        node_id = self._node(step)
        self.harmed.add(node_id)
        self._cluster.isolate(node_id, step.seconds)
        self._later(step.seconds, lambda: None)
        if node_id == self._leader:
            self._elect(self._cluster.random.uniform(1.0, 4.0))

    def _elect(self, seconds: float) -> None:
        self._leader = self._follower()
        if self._cluster.has_leader:
            self.elections.append((self._cluster.clock.now, self._cluster.clock.now + seconds))
            self._cluster.change_leader(seconds)
            self._later(seconds, lambda: None)

    def _fail_task(self, step: PlannedStep, *, keeps_running: bool) -> None:
        task = self._task(step, TaskState.RUNNING)
        if task is not None:
            self._cluster.agents[task.node_id].fail_container(task.id, keeps_running=keeps_running)

    def _drop(self, step: PlannedStep) -> None:
        self.harmed.update(self._cluster.agents)
        self._cluster.message_loss = 0.05
        self._later(step.seconds, lambda: setattr(self._cluster, "message_loss", 0.0))

    def _slow(self, step: PlannedStep, delays: dict[str, float], seconds: float) -> None:
        node_id = self._node(step)
        delays[node_id] = seconds
        self._later(step.seconds, lambda: delays.pop(node_id, None))

    def _keep_connections(self, step: PlannedStep) -> None:
        conditions = self._cluster.conditions
        conditions.longest_connection = _CONNECTION_SECONDS
        self._later(step.seconds, lambda: setattr(conditions, "longest_connection", 3.0))

    # Targets -----------------------------------------------------------------------------------------------

    def _node(self, step: PlannedStep) -> str:
        if step.target is StepTarget.LEADER:
            return self._leader
        if step.target is StepTarget.FOLLOWER:
            return self._follower()
        task = None if step.target is StepTarget.WORKER else self._task(step, TaskState.ASSIGNED)
        return task.node_id if task else f"node{MANAGERS + 1}"

    def _follower(self) -> str:
        return f"node{int(self._leader[-1]) % MANAGERS + 1}"

    def _task(self, step: PlannedStep, at_least: TaskState) -> Task | None:
        tasks = self._cluster.state.tasks_of_service(SERVICE)
        tasks = [task for task in tasks if task.is_live and task.status.state >= at_least]
        if not tasks:
            return None
        return tasks[0] if step.target is StepTarget.OLDEST_TASK else tasks[-1]

    def _later(self, seconds: float, action: Callable[[], object]) -> None:
        def run() -> None:
            self._unfinished -= 1
            action()

        self._unfinished += 1
        self._cluster.clock.call_later(seconds, run)
