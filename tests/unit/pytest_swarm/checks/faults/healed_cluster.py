"""Two nodes after a fault, with one task of `web` on each. All is as wanted until a test changes it."""

import contextlib
import itertools
import json
from types import SimpleNamespace as Fake

from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.checks.faults import node_views, recovery
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.host.engine_client import SERVICE_LABEL
from pytest_swarm.runtime.progress import Progress
from tests.unit.pytest_swarm.checks.faults.test_discrepancies import HEALED, task, web

FAULT = Operation.of(OperationKind.FAULT, HEALED - 5, HEALED, subject="n2 isolated")
_LISTENING = "0: 00000000:1F90 00000000:0000 0A\n"


def attached(slot, *arguments, **keywords):
    """A task on the network `backend`."""
    attachment = {"Network": {"Spec": {"Name": "backend"}}, "Addresses": [f"10.0.0.{slot}/24"]}
    return task(slot, *arguments, **keywords) | {"NetworksAttachments": [attachment]}


class HealedCluster:
    def __init__(self, patch):
        self.now = HEALED + 2
        self.operations = []
        self.progress = Progress(None)
        self.engine = Fake(name="docker")
        self.tasks = [attached(1), attached(2)]
        ids = [each["ID"] for each in self.tasks]
        self.port = {"PublishedPort": 80, "TargetPort": 8080}
        self.web = web().service | {"ID": "web", "Endpoint": {"Ports": [self.port]}}
        self.services = [Fake(id="web", tasks=lambda: self.tasks, transitions=(), is_declared_one_shot=False)]
        self.listed_nodes = [_listed(number) for number in (1, 2)]
        self.api = Fake(nodes=lambda: self.listed_nodes, services=lambda: [self.web])
        self.nodes = [self._node("n1"), self._node("n2")]
        # What each node does.
        self.containers = {"n1": ids[:1], "n2": ids[1:]}
        self.dns = {name: ["10.0.0.1", "10.0.0.2"] for name in self.containers}
        self.routes = dict.fromkeys(self.containers, ids)
        """The tasks that get the connections to a node's port, in turn."""
        self.tables = dict.fromkeys(ids, _LISTENING)
        self._source_ports = itertools.count(0xC000)
        patch.setattr(clock, "now", lambda: self.now)
        patch.setattr(recovery, "time", Fake(monotonic=lambda: self.now, sleep=self.sleep))
        patch.setattr(recovery, "_PAUSE_SECONDS", 5)
        patch.setattr(node_views, "NodeProgram", self._lookup)
        patch.setattr(node_views, "socket_tables", self._socket_tables)
        patch.setattr(node_views, "open_connections", self._open_connections)

    def heal(self):
        pass

    def sleep(self, seconds):
        self.now += seconds

    def node(self, name):
        return next(node for node in self.nodes if node.name == name)

    def _node(self, name):
        def containers():
            labels = ({SERVICE_LABEL: "web", "com.docker.swarm.task.id": each} for each in self.containers[name])
            return [{"Id": "c", "Labels": own, "NetworkSettings": {"Networks": {"backend": {}}}} for own in labels]

        api = Fake(containers=containers, inspect_container=lambda _: {"State": {"Pid": 7}})
        return Fake(name=name, client=Fake(api=api))

    def _lookup(self, node, *_):
        queries = []

        def receive(_):
            return json.dumps(self.dns[node.name] if queries[0]["name"] == "tasks.web" else [])

        return Fake(send=queries.append, receive=receive, close=lambda: None)

    def _socket_tables(self, cluster, task):
        return cluster.tables.get(task["ID"], "")

    @contextlib.contextmanager
    def _open_connections(self, node, port, count):
        routes = self.routes[node.name] if port == 80 else ()
        for target in itertools.islice(itertools.cycle(routes), count):
            if target in self.tables:
                self.tables[target] += f"1: 0500000A:1F90 0200000A:{next(self._source_ports):X} 01\n"
        yield


def _listed(number):
    state = {"Status": {"State": "ready"}, "Spec": {"Availability": "active"}}
    return {"ID": f"id{number}", "Description": {"Hostname": f"n{number}"}, **state}
