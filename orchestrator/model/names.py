"""The DNS records of the cluster's networks as plain data: the zones of a node's DNS server."""

from msgspec import Struct

TTL_S = 1
"""Seconds for which a client may keep an answer. DNS has only whole seconds, and at 0 some resolvers ask twice."""
_WHOLE_SECOND_S = 1.0
"""Resolvers that count in whole seconds may keep an answer this much longer than its TTL: nginx notes time() + TTL and
uses the answer until time() has passed that (ngx_resolver.c)."""
NAMES_REST_S = TTL_S + _WHOLE_SECOND_S + 0.5
"""How long after the last answer with its address a withdrawn task must stay. In the last half second its node notices
and reports a client that has just connected (`agent/network_rules.FLOW_POLL_INTERVAL_S`)."""


class NamedService(Struct, frozen=True):
    """A service on one network."""

    name: str
    virtual_address: str
    """What the name resolves to; empty when it resolves to the tasks themselves (dnsrr)."""
    addresses: tuple[str, ...]
    """What `tasks.<name>` resolves to, ordered by task id: its serving tasks on ready nodes or, while there are none,
    those that are starting."""
    aliases: tuple[str, ...] = ()
    """Further names of the service on this network."""


class NamedTask(Struct, frozen=True):
    """A task's own place on one network."""

    name: str
    """`web.1.<task id>`."""
    address: str
    aliases: tuple[str, ...] = ()
    """Names that only the task has, and not, or no longer, its service."""
    hostnames: tuple[str, ...] = ()
    """The container's own names, once it exists: its short id, and its hostname."""
    is_leaving: bool = False
    """It is withdrawn. Only its address still resolves to its name, for logs of open connections."""
    node_id: str = ""
    """Where it runs."""


class NameClient(Struct, frozen=True):
    """A task of this node, as a client of the name server."""

    task_id: str
    address: str
    """The address that its queries come from."""
    nameservers: tuple[str, ...] = ()
    """The user's own resolvers (`--dns`) for names outside the cluster; empty = the node's."""
    is_confined: bool = False
    """All its networks are internal. It cannot reach the outside, and cannot resolve outside names."""


class NetworkNames(Struct, frozen=True):
    """All names of one network, as one node needs them."""

    network_id: str
    network_name: str
    services: tuple[NamedService, ...] = ()
    """Ordered by name."""
    tasks: tuple[NamedTask, ...] = ()
    """Ordered by task id."""
    clients: tuple[NameClient, ...] = ()
    """The node's own tasks on the network, ordered by task id."""
