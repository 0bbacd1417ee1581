"""A fake haproxy that executes admin socket commands, and has no traffic."""

import re

import pytest

from orchestrator.model.network import LoadBalancedService, NetworkConfiguration
from orchestrator.network.http.servers_rules import Observed, busy_tasks, commands, desired_state, is_converged


class Haproxy:
    """Executes commands, and refuses to delete a server with an in-flight request."""

    def __init__(self) -> None:
        self.backends: dict[int, str] = {}
        self.servers: dict[tuple[str, str], bool] = {}
        self.retrying: set[int] = set()
        self.reusing: set[int] = set()
        self.in_flight: set[str] = set()
        """Names of the servers with an in-flight request."""
        self.aborted: list[str] = []
        self.disabled_for = 0
        """Seconds since the change, for all disabled servers."""

    @property
    def observed(self) -> Observed:
        servers = {server: None if is_on else self.disabled_for for server, is_on in self.servers.items()}
        return Observed(dict(self.backends), servers, frozenset(self.retrying), frozenset(self.reusing))

    def reconcile(self, *services: LoadBalancedService) -> frozenset[str]:
        """Reconcile with these services, and return the busy tasks."""
        configuration = NetworkConfiguration(services=services)
        desired = desired_state(configuration, self.observed)
        for command in commands(desired, self.observed):
            self.execute(command)
        assert is_converged(desired, self.observed)
        return busy_tasks(desired, self.observed)

    def serving(self) -> list[str]:
        return sorted(name for (_, name), is_enabled in self.servers.items() if is_enabled)

    def execute(self, command: str) -> None:
        """Execute one command."""
        if found := re.fullmatch(r"(add|set) map virt@ports (\d+) (\S+)", command):
            assert (int(found[2]) in self.backends) == (found[1] == "set")
            self.backends[int(found[2])] = found[3]
        elif found := re.fullmatch(r"del map virt@ports (\d+)", command):
            del self.backends[int(found[1])]
        elif found := re.fullmatch(r"(add|del) acl virt@repeating (\d+)", command):
            assert (int(found[2]) in self.retrying) == (found[1] == "del")
            self.retrying ^= {int(found[2])}
        elif found := re.fullmatch(r"(add|del) map virt@reusing (\d+)(?: safe)?", command):
            assert (int(found[2]) in self.reusing) == (found[1] == "del")
            self.reusing ^= {int(found[2])}
        elif found := re.fullmatch(r"(.*) server ([^/ ]+)/(\S+)(?: .+)?", command):
            self._change(found[1], (found[2], found[3]))
        else:
            pytest.fail(f"haproxy has no command {command}")

    def _change(self, verb: str, server: tuple[str, str]) -> None:
        if verb == "add":
            assert server not in self.servers
            self.servers[server] = False
        elif verb in ("enable", "disable"):
            self.servers[server] = verb == "enable"
        elif verb == "shutdown sessions":
            self.in_flight.discard(server[1])
            self.aborted.append(server[1])
        elif server[1] not in self.in_flight:
            assert verb == "del"
            assert not self.servers.pop(server)

    def describe(self) -> str:
        """The response to `servers_rules.OBSERVE`."""
        ports = "".join(f"0x1 {port} {backend}\n" for port, backend in self.backends.items())
        ports += "".join(f"0x1 {port} safe\n" for port in self.reusing)
        ports += "".join(f"0x1 {port}\n" for port in self.retrying)
        columns = "be_name srv_name srv_admin_state srv_time_since_last_change"
        servers = "".join(
            f"1 {backend} {name} {0 if is_on else 1} {self.disabled_for}\n"
            for (backend, name), is_on in self.servers.items()
        )
        return f"{ports}\n1\n# be_id {columns}\n{servers}"
