"""A simulated kernel, which load-balances new connections and tracks established ones."""

from random import Random

from orchestrator.model.network import NetworkConfiguration
from tests.fakes.simulated_clock import SimulatedClock


class SimulatedKernel:
    """Holds the last applied configuration, which outlives the agent."""

    def __init__(self, clock: SimulatedClock, random: Random) -> None:
        self.routes: frozenset[str] = frozenset()
        """IDs of the tasks that receive new connections."""
        self._clock = clock
        self._random = random
        self._connected_until: dict[str, float] = {}
        self._networks_by_task: dict[str, tuple[str, ...]] = {}
        """Task ID -> IDs of the networks on which the node has routed to the task."""

    def has_connections(self, task_id: str) -> bool:
        """Whether clients have connections to the task through this node."""
        return self._connected_until.get(task_id, 0.0) > self._clock.now

    def lose_power(self) -> None:
        """Lose all routes and connections."""
        self.routes = frozenset()
        self._connected_until.clear()

    def apply(self, configuration: NetworkConfiguration, longest_connection: float) -> list[float]:
        """Apply the configuration. Returns how long clients stay connected to the removed tasks."""
        before = self.routes
        self.routes = frozenset(
            endpoint.task_id for service in configuration.services for endpoint in service.endpoints
        )
        self._networks_by_task |= {
            endpoint.task_id: tuple(network_id for network_id, _ in endpoint.addresses)
            for service in configuration.services
            for endpoint in service.endpoints
        }
        network_ids = {network.network_id for network in configuration.networks}
        durations = []
        for task_id in sorted(before - self.routes):
            if self._random.random() < 0.5 and not network_ids.isdisjoint(self._networks_by_task[task_id]):
                durations.append(self._random.uniform(0.0, longest_connection))
                self._connected_until[task_id] = self._clock.now + durations[-1]
        for task_id in [key for key in self._connected_until if network_ids.isdisjoint(self._networks_by_task[key])]:
            # The node has left the network, which closes its connections.
            del self._connected_until[task_id]
        return durations
