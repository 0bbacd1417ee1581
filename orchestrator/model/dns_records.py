"""The DNS records of the cluster's networks as plain data: the zones of a node's DNS server."""

from msgspec import Struct, field

TTL_S = 1
"""TTL of DNS responses. DNS TTLs are whole seconds, and with a TTL of 0 some resolvers query twice."""
_RESOLVER_CLOCK_GRANULARITY_S = 1.0
"""Resolvers with a one-second clock may cache a response this much longer than its TTL: nginx stores time() + TTL and
uses the response until time() exceeds that value (ngx_resolver.c)."""
DNS_CACHE_WAIT_S = TTL_S + _RESOLVER_CLOCK_GRANULARITY_S + 0.5
"""How long a withdrawn task must keep running after the last DNS response with its address. The extra half second lets
its node detect and report a client that has just connected (`agent/network_rules.FLOW_POLL_INTERVAL_S`)."""


class ServiceRecords(Struct, frozen=True):
    """The DNS records of a service on one network."""

    name: str
    virtual_ip: str = field(name="virtual_address")
    """The address that the service name resolves to; empty if it resolves to the task addresses (dnsrr)."""
    addresses: tuple[str, ...]
    """The addresses that `tasks.<name>` resolves to, ordered by task id: the serving tasks on ready nodes or, while
    there are none, the tasks that have started and are not ready yet."""
    aliases: tuple[str, ...] = ()
    """Additional names of the service on this network."""


class TaskRecords(Struct, frozen=True):
    """The DNS records of a task on one network."""

    name: str
    """The task's full name: `web.1.<task id>`."""
    address: str
    aliases: tuple[str, ...] = ()
    """Aliases that the task has but its service does not, or no longer does."""
    hostnames: tuple[str, ...] = ()
    """The container's short id and hostname, once the container exists."""
    is_withdrawn: bool = field(default=False, name="is_leaving")
    """Whether the task is withdrawn. Only its reverse lookup then remains, for the logs of open connections."""
    node_id: str = ""
    is_unstarted: bool = False
    """Whether the managers know of no start of the container. Its names then resolve only for the task itself, which
    may query them before its start is reported."""


class DnsClient(Struct, frozen=True):
    """A local task, as a client of the node's DNS server."""

    task_id: str
    address: str
    """The source address of the task's queries."""
    nameservers: tuple[str, ...] = ()
    """The user's upstream resolvers (`--dns`) for names outside the cluster; empty = the node's resolvers."""
    is_internal_only: bool = field(default=False, name="is_confined")
    """Whether all of the task's networks are internal, so that it can neither reach nor resolve external hosts."""


class DnsZone(Struct, frozen=True):
    """The DNS zone of one network, for one node."""

    network_id: str
    network_name: str
    services: tuple[ServiceRecords, ...] = ()
    """Ordered by name."""
    tasks: tuple[TaskRecords, ...] = ()
    """Ordered by task id."""
    clients: tuple[DnsClient, ...] = ()
    """The node's local tasks on the network, ordered by task id."""
