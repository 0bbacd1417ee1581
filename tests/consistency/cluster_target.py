"""A real cluster as the nemesis's target, with the plugin's fault injection."""

import re
from collections.abc import Iterator, Sequence
from pathlib import Path

from pytest_swarm.cluster.faults.fault import Fault as ActiveFault
from pytest_swarm.cluster.local import Cluster
from tests.consistency.nemesis import FAULTS, Fault, FaultKind

_SWARMD_FAULTS = (FaultKind.CRASH, FaultKind.SKEW)
LEADERSHIP = re.compile(r"raft leadership address=(\S+) leading_term=(\d+)")


class ClusterTarget:
    """Implements `live_run.Target`. Managers are identified by node name."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._active: list[ActiveFault] = []
        self.reports_state = self._has_swarmd = cluster.engine.name != "docker"
        self.managers: Sequence[str] = [node.name for node in cluster.nodes[: cluster.managers]]
        self.worker = next((node.name for node in cluster.nodes[cluster.managers :]), None)

    @property
    def faults(self) -> list[Fault]:
        """The supported faults. Docker's swarm mode has no separate daemon to crash and no clock to skew."""
        return [fault for fault in FAULTS if self._has_swarmd or fault.kind not in _SWARMD_FAULTS]

    def socket(self, name: str) -> Path:
        return self._cluster.directory / name / "docker.sock"

    def find_leader(self) -> str:
        return self._cluster.leader.name

    def leaderships(self, since: int) -> Iterator[tuple[str, int]]:
        for name in self.managers:
            log = self._cluster.node(name).container.logs(since=since).decode(errors="replace")
            for address, term in LEADERSHIP.findall(log):
                yield address, int(term)

    def prepare(self) -> None:
        # Set up clock skew now, so that later clock jumps need no daemon restart.
        if self._has_swarmd:
            for name in self.managers:
                self._cluster.skew_clock(name, 0.0).heal()

    def heal_all(self) -> None:
        self._active.clear()
        self._cluster.heal()

    def kill(self, names: Sequence[str]) -> None:
        self._active += [self._cluster.kill(name) for name in names]

    def restart(self, names: Sequence[str]) -> None:
        self._end_faults()

    def crash(self, names: Sequence[str]) -> None:
        self._active += [self._cluster.kill_swarmd(name) for name in names]

    def wait_restarted(self, names: Sequence[str]) -> None:
        self._end_faults()

    def pause(self, names: Sequence[str]) -> None:
        self._active += [self._cluster.pause(name) for name in names]

    def resume(self, names: Sequence[str]) -> None:
        self._end_faults()

    def cut(self, pairs: Sequence[tuple[str, str]]) -> None:
        self._active += [self._cluster.partition(one, other, one_way=True) for one, other in pairs]

    def heal(self) -> None:
        self._end_faults()

    def skew(self, name: str, seconds: float) -> None:
        if seconds:
            self._active.append(self._cluster.skew_clock(name, seconds))
        else:
            self._end_faults()

    def _end_faults(self) -> None:
        while self._active:
            self._active.pop().end()
