"""A manager process without an engine or a data plane: `python -m tests.consistency.process_manager`.

The store, leader loop, API and request forwarding are real, and use 127.0.0.0/8 and real files. The arguments are the
group's directory, which is shared with the process that starts the group, and the manager's number.
"""

import asyncio
import contextlib
import logging
import sys
from collections.abc import Callable
from pathlib import Path

import msgspec
from aiohttp import web

from orchestrator import clock
from orchestrator.api.app import create_app
from orchestrator.api.backend import ClusterBackend, LocalNode, LocalNodeState
from orchestrator.command_line import LineFormatter
from orchestrator.manager.manager import Manager
from orchestrator.model.cluster import Cluster, ClusterSpec
from orchestrator.model.errors import Unavailable
from orchestrator.model.node import MANAGEMENT_PORT, Node, NodeDescription, NodeRole, NodeSpec
from orchestrator.pki import authority
from orchestrator.pki.authority import NodeIdentity
from orchestrator.raft.node import RaftStore
from orchestrator.raft.tls_socket import PeerTls
from orchestrator.raft.voters import Voters
from orchestrator.state.actions import AddNode, CreateCluster
from orchestrator.state.codec import decode_batch
from tests.fakes.cluster_backend import FakeEngineClient, FakeLifecycle

MANAGERS = 3
BOOTSTRAP_TIMEOUT = 60.0
CLUSTER_FILE = "cluster.json"
API_SOCKET = "docker.sock"
IDENTITY_FILE = "identity.json"
NETWORK_FILE = "network"
BOOTSTRAP_FILE = "founding.jsonl"
"""An optional file of additional batches, one per line, that are applied when the cluster is initialized."""


def name_of(number: int) -> str:
    """The manager's name, which is also its node ID and hostname."""
    return f"n{number}"


def address_of(directory: Path, number: int) -> str:
    """The manager's address in the group's /24 of 127.0.0.0/8. All managers use the standard ports."""
    return (directory / NETWORK_FILE).read_text() + f".{number}"


async def serve(directory: Path, number: int) -> None:
    """Run the manager until the process is killed."""
    identity = msgspec.json.decode((directory / name_of(number) / IDENTITY_FILE).read_bytes(), type=NodeIdentity)
    cluster = msgspec.json.decode((directory / CLUSTER_FILE).read_bytes(), type=Cluster)
    address = address_of(directory, number)
    first_peers = [address_of(directory, other) for other in range(1, number)]
    peer_tls = authority.raft_server_context(identity)
    server_tls, client_tls = authority.server_context(identity), authority.client_context(identity)
    tls = PeerTls(lambda: peer_tls, lambda: client_tls, authority.peer_manager_id)
    store = RaftStore(address, directory / name_of(number) / "raft", tls, peers=first_peers)
    store.start()
    raft = Voters(store)
    lifecycle = FakeLifecycle(LocalNode(LocalNodeState.ACTIVE, identity.node_id, address, is_manager=True))
    lifecycle.get_consensus = lambda: store.status
    manager = Manager(
        store,
        server_tls=lambda: server_tls,
        client_tls=lambda: client_tls,
        secrets_key="00" * 32,
        add_raft_member=raft.add_manager,
        remove_raft_member=raft.remove_manager,
        voters=raft.voters,
        api=_api(lifecycle, lambda: manager, can_forward=False),
    )
    await manager.start(address, MANAGEMENT_PORT)
    runner = web.AppRunner(_api(lifecycle, lambda: manager))
    await runner.setup()
    socket = directory / name_of(number) / API_SOCKET
    socket.unlink(missing_ok=True)
    await web.UnixSite(runner, str(socket)).start()
    if number == 1 and not (directory / CLUSTER_FILE).with_suffix(".founded").exists():
        async with asyncio.timeout(BOOTSTRAP_TIMEOUT):
            await _bootstrap(directory, store, raft, cluster)
        (directory / CLUSTER_FILE).with_suffix(".founded").touch()
    await asyncio.Event().wait()


def _api(
    lifecycle: FakeLifecycle, manager: Callable[[], ClusterBackend], *, can_forward: bool = True
) -> web.Application:
    # The API only requests the list of networks from the engine.
    return create_app(lifecycle, manager, FakeEngineClient(), can_forward=can_forward)


async def _bootstrap(directory: Path, store: RaftStore, raft: Voters, cluster: Cluster) -> None:
    changed = asyncio.Event()
    unsubscribe = store.subscribe(changed.set)
    while not store.is_leader:
        changed.clear()
        await changed.wait()
    unsubscribe()
    addresses = {number: address_of(directory, number) for number in range(1, MANAGERS + 1)}
    nodes = [AddNode(_node(number, address)) for number, address in addresses.items()]
    await store.propose([CreateCluster(cluster), *nodes])
    if (directory / BOOTSTRAP_FILE).exists():
        for line in (directory / BOOTSTRAP_FILE).read_bytes().splitlines():
            await store.propose(decode_batch(line).actions)
    for address in addresses.values():
        while address not in (store.address, *store.peers):
            # The manager may still be starting.
            with contextlib.suppress(Unavailable):
                await raft.add_manager(address)


def _node(number: int, address: str) -> Node:
    return Node(
        id=name_of(number),
        spec=NodeSpec(role=NodeRole.MANAGER),
        description=NodeDescription(name_of(number)),
        address=address,
        role=NodeRole.MANAGER,
    )


def prepare_group(directory: Path, network: str) -> None:
    """Write the managers' initial files: the cluster object and their certificates.

    `network` is the first three octets of their addresses, and must be unique among concurrent groups.
    """
    (directory / NETWORK_FILE).write_text(network)
    cluster = authority.bootstrap_cluster("consistency", ClusterSpec(), clock.now())
    (directory / CLUSTER_FILE).write_bytes(msgspec.json.encode(cluster))
    for number in range(1, MANAGERS + 1):
        identity = authority.issue(cluster, name_of(number), NodeRole.MANAGER, clock.now())
        (directory / name_of(number)).mkdir()
        (directory / name_of(number) / IDENTITY_FILE).write_bytes(msgspec.json.encode(identity))


def main() -> None:
    """Run the manager that the command line names."""
    handler = logging.StreamHandler(sys.stderr)
    handler.setFormatter(LineFormatter())
    logging.basicConfig(level=logging.INFO, handlers=[handler])
    logging.getLogger("aiohttp.access").setLevel(logging.WARNING)
    asyncio.run(serve(Path(sys.argv[1]), int(sys.argv[2])))


if __name__ == "__main__":
    main()
