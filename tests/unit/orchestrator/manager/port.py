"""A real management port on 127.0.0.1, and credentials for every kind of client."""

import asyncio
import contextlib
import datetime
import ssl
from collections.abc import AsyncIterator
from dataclasses import dataclass

from aiohttp import web
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from orchestrator import clock
from orchestrator.api.app import create_app
from orchestrator.manager import secret_vault
from orchestrator.manager.manager import Manager
from orchestrator.model.cluster import Cluster, ClusterSpec
from orchestrator.model.node import Node, NodeDescription, NodeRole, NodeSpec, NodeState, Reachability
from orchestrator.model.replacing import replace
from orchestrator.pki import authority
from orchestrator.pki.authority import NodeIdentity
from orchestrator.state import actions as act
from tests.fakes.cluster_backend import FakeEngineClient, FakeLifecycle
from tests.fakes.memory_store import MemoryStore

CLUSTER = authority.bootstrap_cluster("c1", ClusterSpec(), clock.now())
FOREIGN = authority.bootstrap_cluster("c1", ClusterSpec(), clock.now())
"""A cluster with the same id and a different CA."""


def issued(node_id: str, role: NodeRole, cluster: Cluster = CLUSTER, at: float | None = None) -> NodeIdentity:
    """An identity issued by `cluster`. Its holder always trusts the CA of `CLUSTER`."""
    own = authority.issue(cluster, node_id, role, clock.now() if at is None else at)
    return replace(own, ca_pem=CLUSTER.ca_certificate)


def self_signed(node_id: str, role: NodeRole) -> NodeIdentity:
    """A self-signed certificate with the same subject as a node's."""
    key = ec.generate_private_key(ec.SECP256R1())
    unit = {NodeRole.MANAGER: "swarm-manager", NodeRole.WORKER: "swarm-worker"}[role]
    name = x509.Name(
        [
            x509.NameAttribute(NameOID.ORGANIZATION_NAME, "c1"),
            x509.NameAttribute(NameOID.ORGANIZATIONAL_UNIT_NAME, unit),
            x509.NameAttribute(NameOID.COMMON_NAME, node_id),
        ]
    )
    now = datetime.datetime.now(datetime.UTC)
    certificate = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(1)
        .not_valid_before(now - datetime.timedelta(hours=1))
        .not_valid_after(now + datetime.timedelta(hours=1))
        .sign(key, hashes.SHA256())
    )
    key_pem = key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    pem = certificate.public_bytes(serialization.Encoding.PEM).decode()
    return NodeIdentity(node_id, role, pem, key_pem.decode(), CLUSTER.ca_certificate, "c1")


@dataclass
class Port:
    """The management port with its manager and store."""

    manager: Manager
    store: MemoryStore
    number: int = 0

    async def add(self, node_id: str, role: NodeRole, address: str = "10.1.0.9") -> None:
        """Add a node to the cluster."""
        node = Node(node_id, NodeSpec(role), NodeDescription(node_id), address, role=role, state=NodeState.READY)
        if role is NodeRole.MANAGER:
            node = replace(node, reachability=Reachability.REACHABLE)
        await self.store.propose((act.AddNode(node),))


@contextlib.asynccontextmanager
async def served(*, is_leader: bool = True) -> AsyncIterator[Port]:
    """Run a cluster's manager "m1" on a free port."""
    store = MemoryStore(clock=clock.now)
    own = issued("m1", NodeRole.MANAGER)
    found: list[Manager] = []

    async def unused(_: str) -> None:
        raise AssertionError("no request may get this far")

    serving, connecting = authority.server_context(own), authority.client_context(own)
    api: web.Application = create_app(FakeLifecycle(), lambda: found[0], FakeEngineClient(), can_forward=False)
    manager = Manager(
        store,
        server_tls=lambda: serving,
        client_tls=lambda: connecting,
        secrets_key=secret_vault.new_key(),
        add_raft_member=unused,
        remove_raft_member=unused,
        voters=tuple,
        api=api,
    )
    found.append(manager)
    port = Port(manager, store)
    await store.propose((act.CreateCluster(CLUSTER),))
    await port.add("m1", NodeRole.MANAGER, "10.1.0.1")
    if not is_leader:
        store.depose()
    await manager.start("127.0.0.1", 0)
    port.number = manager.port
    try:
        yield port
    finally:
        await manager.close()


def anonymous_tls() -> ssl.SSLContext:
    """A TLS context that trusts the root CA and has no client certificate."""
    return authority.anonymous_context(CLUSTER.ca_certificate)


async def is_closed_by_peer(reader: asyncio.StreamReader, deadline: float) -> bool:
    """Whether the peer closes the connection within `deadline` seconds."""
    try:
        async with asyncio.timeout(deadline):
            while await reader.read(65536):
                pass
    except ConnectionError:
        return True
    except TimeoutError:
        return False
    return True
