"""A seeded run against simulated managers: clients, injected faults, and a check of the history."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from random import Random

from orchestrator.raft.options import RaftTiming, StartMode
from tests.consistency.checker import Finding, check, two_leaders
from tests.consistency.history import Action, FailureReason, Operation, Outcome
from tests.consistency.nemesis import DEFAULT_TIMING, FAULTS, Fault, FaultTiming, Role, begin, plan
from tests.consistency.simulated_api import SimulatedApi
from tests.consistency.workload import (
    CONFIG,
    SERVICE,
    Client,
    Names,
    Request,
    Response,
    only_clients_write,
    operation_of,
)
from tests.fakes.simulated_raft import SimulatedManagers

KINDS = (CONFIG, SERVICE)
CLIENTS_PER_MANAGER = 3
"""The first client of each manager is read-only."""
CLIENT_TIMEOUT = 5.0
_WRITER_THINK_TIME, _READER_THINK_TIME = (0.01, 0.2), (0.005, 0.05)
"""Seconds between two operations of one client."""
_CONVERGENCE_TIMEOUT = 10.0


class SimulatedRun:
    """Call `run`, then inspect `history`, `findings` and `faults`."""

    def __init__(
        self,
        seed: int,
        *,
        seconds: float,
        faults: Sequence[Fault] = FAULTS,
        pace: FaultTiming = DEFAULT_TIMING,
        use_read_index: bool = True,
        timing: RaftTiming | None = None,
        directory: Path | None = None,
    ) -> None:
        """With a directory, logs and snapshots are stored in real files, and a crash loses no writes."""
        self.seed = seed
        self.seconds = seconds
        self.history: list[Operation] = []
        self.faults: list[str] = []
        self.findings: list[Finding] = []
        self.differences: list[str] = []
        """Descriptions of diverged state between managers."""
        self.managers = SimulatedManagers(seed, timing or RaftTiming())
        self.names: tuple[str, ...] = ()
        self._directory = directory
        self._plan = plan(seed, seconds, faults=faults, pace=pace)
        self._api = SimulatedApi(self.managers, use_read_index=use_read_index)
        self._rng = Random(f"run {seed}")
        self._objects = Names(KINDS, "x")
        self._terms: dict[tuple[int, str], None] = {}
        self._digests: dict[int, tuple[str, str]] = {}
        """Applied index -> (the first manager to reach it, its digest)."""
        self._end_time = 0.0

    def run(self) -> list[Finding]:
        """Run the simulation and return the violations in its history."""
        with self.managers.running():
            self.names = self.managers.start_group(directory=self._directory)
            self.managers.after_step = self._after_step
            assert self.managers.run(5.0, lambda: bool(self.managers.leaders))
            self._end_time = self.managers.now + self.seconds
            for name in self.names:
                for number in range(CLIENTS_PER_MANAGER):
                    own_name = f"{name.partition(':')[0]}c{number}"
                    self._run_client(Client(own_name, self.seed, self._objects, read_only=number == 0), name)
            with self._faults():
                self.managers.run(self.seconds)
            self.managers.run(CLIENT_TIMEOUT)
            assert self.managers.run(_CONVERGENCE_TIMEOUT, self._has_converged), (
                f"seed {self.seed}: no agreement after all was healed"
            )
            self._read_all()
        by_kind = only_clients_write(KINDS)
        self.findings = check(self.history, only_clients_write=lambda key: by_kind[key.split()[0]])
        return self.findings

    @property
    def two_leaders(self) -> Mapping[int, list[str]]:
        """The terms in which two managers considered themselves leader."""
        return two_leaders(self._terms)

    # Clients -----------------------------------------------------------------------------------------------

    def _run_client(self, client: Client, manager: str) -> None:
        if self.managers.now >= self._end_time:
            return
        request = client.next_request()
        pause = _READER_THINK_TIME if client.read_only else _WRITER_THINK_TIME
        schedule_next = partial(
            self._api.call_later, self._rng.uniform(*pause), partial(self._run_client, client, manager)
        )
        self._invoke(client.name, manager, request, lambda operation: (client.learn(operation), schedule_next()))  # type: ignore[func-returns-value]

    def _invoke(self, client: str, manager: str, request: Request, on_complete, *, is_final: bool = False) -> None:  # type: ignore[no-untyped-def]
        invoked = self.managers.now
        responded = False

        def reply(response: Response) -> None:
            nonlocal responded
            if not responded:
                responded = True
                operation = operation_of(request, response, client, invoked, self.managers.now, is_final=is_final)
                self.history.append(operation)
                on_complete(operation)

        timed_out = Response(Outcome.INFO, note="timed out")
        if request.action is Action.READ:
            timed_out = Response(Outcome.FAIL, reason=FailureReason.NOT_SERVED, note="timed out")
        self._api.call_later(CLIENT_TIMEOUT, partial(reply, timed_out))
        self._api.submit(manager, request, reply)

    def _read_all(self) -> None:
        for kind, name in self._objects.all:
            for manager in self.names:
                seen: list[Operation] = []
                request = Request(kind, name, Action.READ)
                self._invoke(f"final {manager}", manager, request, seen.append, is_final=True)
                assert self.managers.run(CLIENT_TIMEOUT, partial(bool, seen))
                assert seen[0].outcome is Outcome.OK, f"seed {self.seed}: the final read failed: {seen[0]}"

    # Faults ------------------------------------------------------------------------------------------------

    @contextmanager
    def _faults(self) -> Iterator[None]:
        for fault in self._plan:
            self._api.call_later(fault.start_time, partial(self._begin, fault))
        yield
        self.managers.heal()

    def _begin(self, fault: Fault) -> None:
        leaders = self.managers.leaders
        leader = max(leaders, key=lambda name: self.managers.replicas[name].term) if leaders else self.names[0]
        others = [name for name in self.names if name != leader]
        self._rng.shuffle(others)
        names = dict(zip(Role, [leader, *others], strict=True))
        self.faults.append(f"{fault} ({', '.join(names.values())})")
        self._api.call_later(fault.duration, begin(fault, self, names))

    def kill(self, names: Sequence[str]) -> None:
        """Implements `nemesis.FaultInjector`, like the methods below."""
        for name in names:
            self.managers.kill(name)

    def restart(self, names: Sequence[str]) -> None:
        for name in names:
            others = [other for other in self.names if other != name]
            self.managers.start(name, others, StartMode.RESTARTING, self._directory)

    def crash(self, names: Sequence[str]) -> None:
        self.kill(names)

    def wait_restarted(self, names: Sequence[str]) -> None:
        self.restart(names)

    def pause(self, names: Sequence[str]) -> None:
        for name in names:
            self.managers.pause(name)

    def resume(self, names: Sequence[str]) -> None:
        for name in names:
            self._api.resume(name)

    def cut(self, pairs: Sequence[tuple[str, str]]) -> None:
        for sender, receiver in pairs:
            self.managers.filter(sender, receiver)

    def heal(self) -> None:
        self.managers.heal()

    def skew(self, name: str, seconds: float) -> None:
        self.managers.skews[name] = seconds

    # Invariants --------------------------------------------------------------------------------------------

    def _after_step(self) -> None:
        self._api.step()
        for name in self.managers.leaders:
            self._terms[self.managers.replicas[name].term, name] = None
        for name, replica in self.managers.replicas.items():
            index, digest = replica.state.index, replica.state.digest
            first, known = self._digests.setdefault(index, (name, digest))
            if known != digest and not self.differences:
                self.differences.append(f"{name} differs from {first} at {index}")

    def _has_converged(self) -> bool:
        replicas = self.managers.replicas.values()
        indexes = {replica.state.index for replica in replicas}
        return len(self.managers.leaders) == 1 and len(replicas) == len(self.names) and len(indexes) == 1
