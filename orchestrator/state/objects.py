"""Read access to the cluster's objects: by id, by name, by node."""

from collections.abc import Iterator, Mapping
from typing import Any

from orchestrator.model.cluster import Cluster, ClusterSpec
from orchestrator.model.errors import NotFound
from orchestrator.model.files import ConfigObject, Secret
from orchestrator.model.network import Network
from orchestrator.model.node import MANAGEMENT_PORT, Node, NodeRole
from orchestrator.model.service import Service, ServiceMode
from orchestrator.model.task import Task, TaskState
from orchestrator.state.history import Followed
from orchestrator.state.table import Item, Table

SERVICE, NODE, NAME, PORT, CASE = "service", "node", "name", "port", "case"
"""The indexes. `CASE` finds the few objects that need attention, by these keys:"""
WAITING, RESTING, LEAVING, STOPPING = "waiting", "resting", "leaving", "stopping"
UPDATING, EVERYWHERE = "updating", "everywhere"
SHEDDING = "shedding"

Stored = Followed | Task
"""What has a table."""


class ClusterObjects:
    """The cluster's record, and its objects by id. Only `ClusterState` writes.

    `node(id)` and the like raise `NotFound`.
    """

    def __init__(self) -> None:
        self.cluster: Cluster | None = None
        self.mutations = 0
        """Counts every write. What has changed is told since such a point in time."""
        self._nodes: Table[Node] = Table(case=lambda node: (SHEDDING,) if node.sheds_tasks else ())
        self._services: Table[Service] = Table(
            name=lambda service: (service.name,),
            port=lambda service: tuple(dict.fromkeys(port.key for port in service.held_ports)),
            case=_cases_of_service,
        )
        self._tasks: Table[Task] = Table(
            service=lambda task: (task.service_id,),
            node=lambda task: (task.node_id,) if task.node_id else (),
            case=_cases_of_task,
        )
        self._networks: Table[Network] = Table()
        self._secrets: Table[Secret] = Table()
        self._configs: Table[ConfigObject] = Table()

    @property
    def nodes(self) -> Mapping[str, Node]:
        return self._nodes.items

    @property
    def services(self) -> Mapping[str, Service]:
        return self._services.items

    @property
    def tasks(self) -> Mapping[str, Task]:
        """Tasks by id, history included."""
        return self._tasks.items

    @property
    def networks(self) -> Mapping[str, Network]:
        return self._networks.items

    @property
    def secrets(self) -> Mapping[str, Secret]:
        return self._secrets.items

    @property
    def configs(self) -> Mapping[str, ConfigObject]:
        return self._configs.items

    def node(self, node_id: str) -> Node:
        return _get(self.nodes, node_id, "node")

    def service(self, service_id: str) -> Service:
        return _get(self.services, service_id, "service")

    def task(self, task_id: str) -> Task:
        return _get(self.tasks, task_id, "task")

    def network(self, network_id: str) -> Network:
        return _get(self.networks, network_id, "network")

    def secret(self, secret_id: str) -> Secret:
        return _get(self.secrets, secret_id, "secret")

    def config(self, config_id: str) -> ConfigObject:
        return _get(self.configs, config_id, "config")

    @property
    def settings(self) -> ClusterSpec:
        """The cluster's settings; the defaults before it is founded."""
        return self.cluster.spec if self.cluster else ClusterSpec()

    def has_node_at(self, node_id: str, address: str, *, is_there: bool = False) -> bool:
        """Whether the node has that address. A node that is not known yet may have any that no other node has.

        `is_there` says that a connection shows the node at that address. Then an unknown node may even have another's
        address: a machine may have joined again under a new id, and a manager that was offline does not know yet.
        """
        known = self.nodes.get(node_id)
        if known is not None:
            return known.address == address
        return is_there or all(node.address != address for node in self.nodes.values())

    def service_named(self, name: str) -> Service | None:
        """The service of that exact name."""
        return next(iter(self._services.under(NAME, name)), None)

    def services_on_port(self, port_key: str) -> list[Service]:
        """The services that hold the published port ("80/tcp"): several may, in host mode."""
        return self._services.under(PORT, port_key)

    @property
    def ingress(self) -> Network | None:
        """The network that carries published ports."""
        return next((n for n in self.networks.values() if n.ingress and not n.removing), None)

    def network_named(self, name: str) -> Network | None:
        """The network of that exact name that is not being removed."""
        return next((n for n in self.networks.values() if n.name == name and not n.removing), None)

    def is_on_named_network(self, task: Task) -> bool:
        """Whether clients may have looked up the task by name: on any network but the mesh's own."""
        return any(not network.ingress for network in self.networks_of(task))

    def networks_of(self, task: Task) -> list[Network]:
        """The networks the task is on."""
        ids = (attachment.network_id for attachment in task.attachments)
        return [self.networks[network_id] for network_id in ids if network_id in self.networks]

    def tasks_of_service(self, service_id: str) -> list[Task]:
        """All tasks made for the service, oldest first, history included."""
        return self._tasks.under(SERVICE, service_id)

    def tasks_on_node(self, node_id: str) -> list[Task]:
        """All tasks of the node that were not removed yet, oldest assignment first."""
        return self._tasks.under(NODE, node_id)

    def is_on_ready_node(self, task: Task) -> bool:
        """Whether the task's node is up: else nobody is sent to it."""
        node = self.nodes.get(task.node_id)
        return node is not None and node.is_ready

    def has_tasks_in_hand(self, node_id: str) -> bool:
        """Whether the node has yet to end any of its tasks."""
        return any(task.status.is_in_hand for task in self.tasks_on_node(node_id))

    @property
    def waiting_tasks(self) -> list[Task]:
        """Tasks without a node yet: new or pending, in the order they came."""
        return self._tasks.under(CASE, WAITING)

    @property
    def leaving_tasks(self) -> list[Task]:
        """Tasks whose endpoint is withdrawing or draining, in the order they left."""
        return self._tasks.under(CASE, LEAVING)

    @property
    def stopping_tasks(self) -> list[Task]:
        """Tasks whose endpoint is released, and which have not ended as far as known; in the order of their release."""
        return self._tasks.under(CASE, STOPPING)

    def nodes_with_tasks(self) -> Iterator[str]:
        """Ids of nodes that have tasks, including removed nodes."""
        return self._tasks.keys(NODE)

    def services_with_tasks(self) -> Iterator[str]:
        """Ids of services that have tasks, including removed services."""
        return self._tasks.keys(SERVICE)

    @property
    def sheds_tasks(self) -> bool:
        """Whether tasks must move from some node: it is drained or leaves."""
        return bool(self._nodes.ids(CASE, SHEDDING))

    @property
    def managers(self) -> list[Node]:
        return [node for node in self.nodes.values() if node.role is NodeRole.MANAGER]

    def management_address_at(self, address: str) -> str:
        """ "address:port" of the manager at that IPv4 address, with the default port for an unknown one."""
        found = (node.management_address for node in self.managers if node.address == address)
        return next(found, f"{address}:{MANAGEMENT_PORT}")

    @property
    def latest_time(self) -> float:
        """When the latest of its objects was written, seconds since the epoch by the leader's clock; 0 without any."""
        return max((item.updated_at for table in self._tables.values() for item in table.items.values()), default=0.0)

    @property
    def _tables(self) -> Mapping[type[Stored], Table[Any]]:
        return {
            Node: self._nodes,
            Service: self._services,
            Task: self._tasks,
            Network: self._networks,
            Secret: self._secrets,
            ConfigObject: self._configs,
        }


def _get(table: Mapping[str, Item], item_id: str, kind: str) -> Item:
    item = table.get(item_id)
    if item is None:
        raise NotFound(f"{kind} {item_id} not found")
    return item


def _cases_of_task(task: Task) -> tuple[str, ...]:
    # Every write of a task asks this, mostly about a task that has none.
    cases: tuple[str, ...] = ()
    if task.status.state <= TaskState.PENDING:
        cases += (WAITING,)
    if task.not_before and task.desired_state is TaskState.READY:
        cases += (RESTING,)
    if task.endpoint.is_leaving:
        cases += (LEAVING,)
    elif task.is_released and task.status.is_up:
        cases += (STOPPING,)
    return cases


def _cases_of_service(service: Service) -> tuple[str, ...]:
    status = service.update_status
    cases = (
        (UPDATING, status is not None and status.state.is_active),
        (EVERYWHERE, service.spec.mode in (ServiceMode.GLOBAL, ServiceMode.GLOBAL_JOB)),
    )
    return tuple(case for case, is_so in cases if is_so)
