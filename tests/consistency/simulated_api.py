"""The consistency-relevant part of the simulated managers' API: which manager responds, from which state, and when.

It reimplements with callbacks what `raft/node.py`, `api/routes.py`, the config and service handlers and
`manager/forwarding.py` do on an event loop. The replicas, their logs and `apply` are real.
"""

import heapq
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from random import Random
from typing import Any

from pysyncobj import FAIL_REASON

from orchestrator.model.container import ContainerSpec
from orchestrator.model.errors import AlreadyExists, ClusterError, NotFound, OutOfSequence
from orchestrator.model.files import ConfigObject
from orchestrator.model.service import Service, ServiceSpec, TaskSpec
from orchestrator.raft.replica import BARRIER, Replica
from orchestrator.state.actions import (
    Action as Change,
)
from orchestrator.state.actions import (
    Batch,
    CreateConfig,
    CreateService,
    RemoveConfig,
    RemoveService,
    UpdateConfigLabels,
    UpdateService,
)
from orchestrator.state.cluster_state import ClusterState
from orchestrator.state.codec import encode_batch
from tests.consistency.history import Action, FailureReason, Outcome
from tests.consistency.workload import Request, Response
from tests.fakes.simulated_raft import SimulatedManagers

LABEL = "value"
Reply = Callable[[Response], None]
_NOT_SERVED = Response(Outcome.FAIL, reason=FailureReason.NOT_SERVED)
_INDETERMINATE = Response(Outcome.INFO)
_FAILURE_REASONS: Mapping[type[ClusterError], FailureReason] = {
    AlreadyExists: FailureReason.EXISTS,
    NotFound: FailureReason.ABSENT,
    OutOfSequence: FailureReason.STALE,
}


@dataclass
class _Store:
    """The state that `RaftStore` keeps besides its replica."""

    replica: Replica
    leader_term: int | None = None
    is_leader: bool = False
    pending: dict[int, Reply] = field(default_factory=dict)
    reads: list[tuple[int, Callable[[], None]]] = field(default_factory=list)
    """(read index, callback) of the reads that wait for that index to be applied."""
    read_target: object = None


class SimulatedApi:
    """Accepts requests at a manager and responds later, or never.

    With `use_read_index=False`, leaders serve reads locally without confirming their leadership, which is a bug that
    the checker must detect.
    """

    def __init__(self, managers: SimulatedManagers, *, use_read_index: bool = True) -> None:
        self.managers = managers
        self._use_read_index = use_read_index
        self._rng = Random(f"front {managers.seed}")
        self._stores: dict[str, _Store] = {}
        self._events: list[tuple[float, int, Callable[[], None]]] = []
        self._queued: dict[str, list[Callable[[], None]]] = {}
        """Requests queued at a paused manager."""
        self._counter = 0

    def step(self) -> None:
        """Run the events that are due. Call this after every step of the managers."""
        for name, replica in self.managers.replicas.items():
            store = self._stores.get(name)
            if store is None or store.replica is not replica:
                store = self._stores[name] = _Store(replica)
            if not self.managers.is_paused(name):
                self._observe(store)
        for name in [name for name in self._queued if not self.managers.is_paused(name)]:
            self._serve_queued(name)
        while self._events and self._events[0][0] <= self.managers.now:
            heapq.heappop(self._events)[2]()

    def resume(self, name: str) -> None:
        """Resume a manager, which handles its queued client requests and peer messages in random order."""
        if self._rng.random() < 0.5:
            self.managers.resume(name)
            self._serve_queued(name)
        else:
            self._serve_queued(name)
            self.managers.resume(name)

    def call_later(self, delay: float, callback: Callable[[], None]) -> None:
        """Run the callback in the first step after that many seconds."""
        self._counter += 1
        heapq.heappush(self._events, (self.managers.now + delay, self._counter, callback))

    def submit(self, name: str, request: Request, reply: Reply) -> None:
        """Send the request to a manager's local socket."""
        if name not in self.managers.replicas:
            reply(_NOT_SERVED)
        else:
            self._arrive(name, partial(self._serve, name, request, reply, False))

    def _serve_queued(self, name: str) -> None:
        for callback in self._queued.pop(name, []):
            callback()

    def _arrive(self, name: str, callback: Callable[[], None]) -> None:
        if self.managers.is_paused(name):
            self._queued.setdefault(name, []).append(callback)
        elif name in self.managers.replicas:
            callback()

    def _serve(self, name: str, request: Request, reply: Reply, forwarded: bool) -> None:
        store = self._stores.get(name)
        if store is None or store.replica is not self.managers.replicas.get(name):
            reply(_unavailable(request, "starting"))
            return
        leader = store.replica.leader_id
        if store.is_leader:
            self._execute(name, store, request, reply)
        elif forwarded or leader is None or leader == name:
            reply(_unavailable(request, "no leader"))
        elif leader not in self.managers.replicas:
            reply(_unavailable(request, "no leader: connection refused"))
        else:
            send_back = partial(self._send, leader, name)
            serve_at_leader = partial(
                self._serve, leader, request, lambda response: send_back(lambda: reply(response)), True
            )
            self._send(name, leader, serve_at_leader)

    def _send(self, sender: str, receiver: str, callback: Callable[[], None]) -> None:
        """Send over the simulated network; a dropped message is not retransmitted."""
        if self.managers.can_reach(sender, receiver) and self.managers.can_reach(receiver, sender):
            self.call_later(self._rng.uniform(0.001, 0.01), partial(self._arrive, receiver, callback))

    def _execute(self, name: str, store: _Store, request: Request, reply: Reply) -> None:
        """Execute the request on the latest state. A write is tried first, because only a failure can be stale."""
        if self._use_read_index and request.action is not Action.READ and store.replica.has_recent_quorum:

            def confirm_failure(response: Response) -> None:
                if response.outcome is Outcome.FAIL:
                    self._execute_after_read_index(name, store, request, reply)
                else:
                    reply(response)

            self._execute_locally(name, store, request, confirm_failure)
        else:
            self._execute_after_read_index(name, store, request, reply)

    def _execute_after_read_index(self, name: str, store: _Store, request: Request, reply: Reply) -> None:
        def on_read_index(index: int | None) -> None:
            if index is None:
                reply(_unavailable(request, "no leader"))
            else:
                store.reads.append((index, partial(self._execute_locally, name, store, request, reply)))

        if self._use_read_index:
            store.replica.reads.request(on_read_index)
        else:
            self._execute_locally(name, store, request, reply)

    def _execute_locally(self, name: str, store: _Store, request: Request, reply: Reply) -> None:
        if request.action is Action.READ:
            reply(_read(store.replica.state, request))
            return
        try:
            change = _change(store.replica.state, request, f"id{self._counter}-{request.value}")
        except ClusterError as error:
            reply(_error_response(error))
            return
        self._propose(store, [change], reply)

    def _propose(self, store: _Store, changes: Sequence[Change], reply: Reply) -> None:
        self._counter += 1
        number = self._counter
        store.pending[number] = reply

        def done(error: ClusterError | None, reason: int) -> None:
            waiting = store.pending.pop(number, None)
            if waiting is None:
                return
            if reason != FAIL_REASON.SUCCESS:
                waiting(replace(_INDETERMINATE, note=f"PySyncObj: {reason}"))
            else:
                waiting(Response(Outcome.OK) if error is None else _error_response(error))

        at = store.replica.options.clock.now()
        store.replica.apply_batch(encode_batch(Batch(at=at, actions=tuple(changes))), callback=done)

    def _observe(self, store: _Store) -> None:
        replica = store.replica
        leader = replica.leader_node
        read_target = (leader, replica.term, leader is None or replica.is_connected_to_leader)
        if read_target != store.read_target:
            store.read_target = read_target
            replica.reads.fail_all()
        if store.reads:
            ready = [read for index, read in store.reads if index <= replica.raftLastApplied]
            store.reads = [(index, read) for index, read in store.reads if index > replica.raftLastApplied]
            for read in ready:
                read()
        leader_term = replica.term if replica.is_leader else None
        if leader_term == store.leader_term:
            return
        store.leader_term, store.is_leader = leader_term, False
        pending, store.pending = store.pending, {}
        for reply in pending.values():
            reply(replace(_INDETERMINATE, note="node lost leader status"))
        if leader_term is not None:
            replica.apply_batch(BARRIER, callback=partial(self._on_caught_up, store, leader_term))

    def _on_caught_up(self, store: _Store, term: int, _: Any, reason: int) -> None:
        if reason == FAIL_REASON.SUCCESS and store.leader_term == term:
            store.is_leader = True


def _unavailable(request: Request, note: str) -> Response:
    # The error text is the same whether or not the proposal was made, so a client cannot distinguish them.
    return replace(_NOT_SERVED if request.action is Action.READ else _INDETERMINATE, note=note)


def _error_response(error: ClusterError) -> Response:
    reason = next(reason for kind, reason in _FAILURE_REASONS.items() if isinstance(error, kind))
    return Response(Outcome.FAIL, reason=reason, note=str(error))


def _find(state: ClusterState, request: Request) -> ConfigObject | Service:
    known = state.configs if request.kind.name == "config" else state.services
    found = next((item for item in known.values() if item.name == request.name), None)
    if found is None:
        raise NotFound(f"{request.key} not found")
    return found


def _read(state: ClusterState, request: Request) -> Response:
    try:
        item = _find(state, request)
    except NotFound:
        return Response(Outcome.OK)
    labels = item.labels if isinstance(item, ConfigObject) else item.spec.labels
    return Response(Outcome.OK, value=dict(labels)[LABEL], version=item.version)


def _change(state: ClusterState, request: Request, new_id: str) -> Change:
    is_config = request.kind.name == "config"
    labels = ((LABEL, request.value or ""),)
    spec = ServiceSpec(name=request.name, task=TaskSpec(ContainerSpec("image")), labels=labels, replicas=0)
    if request.action is Action.CREATE:
        if is_config:
            return CreateConfig(ConfigObject(new_id, request.name, b"data", labels))
        return CreateService(Service(new_id, spec, 0))
    item_id = _find(state, request).id
    if request.action is Action.REMOVE:
        return RemoveConfig(item_id) if is_config else RemoveService(item_id)
    version = request.version or 0
    return UpdateConfigLabels(item_id, version, labels) if is_config else UpdateService(item_id, version, spec)
