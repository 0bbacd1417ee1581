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
from orchestrator.state.history import EventObject
from orchestrator.state.table import Item, Table

SERVICE, NODE, NAME, PORT, CONDITION = "service", "node", "name", "port", "condition"
"""Index names. `CONDITION` indexes the few objects that need reconciling, under these keys:"""
UNASSIGNED, DELAYED, WITHDRAWN, STOPPING = "unassigned", "delayed", "withdrawn", "stopping"
UPDATING, GLOBAL = "updating", "global"
EVICTING = "evicting"

Stored = EventObject | Task
"""The object types that have a table."""


class ClusterObjects:
    """The cluster object, and all other objects by id. Only `ClusterState` writes.

    Getters such as `node(id)` raise `NotFound`.
    """

    def __init__(self) -> None:
        self.cluster: Cluster | None = None
        self.mutations = 0
        """A write counter, used as the logical clock for change tracking."""
        self._nodes: Table[Node] = Table(condition=lambda node: (EVICTING,) if node.evicts_tasks else ())
        self._services: Table[Service] = Table(
            name=lambda service: (service.name,),
            port=lambda service: tuple(dict.fromkeys(port.key for port in service.reserved_ports)),
            condition=_service_conditions,
        )
        self._tasks: Table[Task] = Table(
            service=lambda task: (task.service_id,),
            node=lambda task: (task.node_id,) if task.node_id else (),
            condition=_task_conditions,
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
        """The cluster's spec, or the defaults before the cluster is initialized."""
        return self.cluster.spec if self.cluster else ClusterSpec()

    def may_use_address(self, node_id: str, address: str, *, is_request_source: bool = False) -> bool:
        """Whether the node may use the address: a known node only its own, an unknown node any unused one.

        `is_request_source` means that the node has connected from that address. An unknown node may then even use
        another node's address: a host may have rejoined under a new id while this manager was offline.
        """
        known = self.nodes.get(node_id)
        if known is not None:
            return known.address == address
        return is_request_source or all(node.address != address for node in self.nodes.values())

    def service_named(self, name: str) -> Service | None:
        return next(iter(self._services.find(NAME, name)), None)

    def services_on_port(self, port_key: str) -> list[Service]:
        """The services that hold the published port ("80/tcp"): several may, in host mode."""
        return self._services.find(PORT, port_key)

    @property
    def ingress(self) -> Network | None:
        """The routing mesh's network."""
        return next((n for n in self.networks.values() if n.ingress and not n.removing), None)

    def network_named(self, name: str) -> Network | None:
        """The network with exactly this name, unless it is being removed."""
        return next((n for n in self.networks.values() if n.name == name and not n.removing), None)

    def has_dns_records(self, task: Task) -> bool:
        """Whether clients may have resolved the task by DNS, which every network but ingress provides."""
        return any(not network.ingress for network in self.networks_of(task))

    def networks_of(self, task: Task) -> list[Network]:
        """The networks that the task is attached to."""
        ids = (attachment.network_id for attachment in task.attachments)
        return [self.networks[network_id] for network_id in ids if network_id in self.networks]

    def tasks_of_service(self, service_id: str) -> list[Task]:
        """All tasks of the service, oldest first, history included."""
        return self._tasks.find(SERVICE, service_id)

    def tasks_on_node(self, node_id: str) -> list[Task]:
        """All tasks of the node that were not removed yet, oldest assignment first."""
        return self._tasks.find(NODE, node_id)

    def is_on_ready_node(self, task: Task) -> bool:
        """Whether the task's node is ready; otherwise the task receives no traffic."""
        node = self.nodes.get(task.node_id)
        return node is not None and node.is_ready

    def has_active_tasks(self, node_id: str) -> bool:
        """Whether the node has tasks that its agent has yet to stop."""
        return any(task.status.is_active_on_node for task in self.tasks_on_node(node_id))

    @property
    def unassigned_tasks(self) -> list[Task]:
        """Unassigned tasks (NEW or PENDING), oldest first."""
        return self._tasks.find(CONDITION, UNASSIGNED)

    @property
    def withdrawn_tasks(self) -> list[Task]:
        """Tasks whose endpoint is withdrawing or draining, in order of withdrawal."""
        return self._tasks.find(CONDITION, WITHDRAWN)

    @property
    def stopping_tasks(self) -> list[Task]:
        """Tasks whose endpoint is released but which are not reported as terminated, in order of release."""
        return self._tasks.find(CONDITION, STOPPING)

    def nodes_with_tasks(self) -> Iterator[str]:
        """Ids of nodes that have tasks, including removed nodes."""
        return self._tasks.keys(NODE)

    def services_with_tasks(self) -> Iterator[str]:
        """Ids of services that have tasks, including removed services."""
        return self._tasks.keys(SERVICE)

    @property
    def evicts_tasks(self) -> bool:
        """Whether any node is draining or leaving."""
        return bool(self._nodes.ids(CONDITION, EVICTING))

    @property
    def managers(self) -> list[Node]:
        return [node for node in self.nodes.values() if node.role is NodeRole.MANAGER]

    def management_address_at(self, address: str) -> str:
        """ "address:port" of the manager at that IPv4 address, with the default port for an unknown one."""
        found = (node.management_address for node in self.managers if node.address == address)
        return next(found, f"{address}:{MANAGEMENT_PORT}")

    @property
    def last_write_time(self) -> float:
        """The time of the last write to any object, in seconds since the epoch by the leader's clock; 0 if empty."""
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


def _task_conditions(task: Task) -> tuple[str, ...]:
    # Hot path: this runs on every task write, and most tasks have no key.
    conditions: tuple[str, ...] = ()
    if task.status.state <= TaskState.PENDING:
        conditions += (UNASSIGNED,)
    if task.not_before and task.desired_state is TaskState.READY:
        conditions += (DELAYED,)
    if task.endpoint.is_withdrawn:
        conditions += (WITHDRAWN,)
    elif task.is_released and task.status.is_up:
        conditions += (STOPPING,)
    return conditions


def _service_conditions(service: Service) -> tuple[str, ...]:
    status = service.update_status
    conditions = (
        (UPDATING, status is not None and status.state.is_active),
        (GLOBAL, service.spec.mode in (ServiceMode.GLOBAL, ServiceMode.GLOBAL_JOB)),
    )
    return tuple(condition for condition, applies in conditions if applies)
