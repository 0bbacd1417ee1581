"""Join tokens, certificates, and TLS handshakes with them; every connection stays on 127.0.0.1."""

import asyncio
import ssl
import time

import pytest
from cryptography import x509

from orchestrator.model.cluster import ClusterSpec
from orchestrator.model.errors import InvalidArgument
from orchestrator.model.node import NodeRole
from orchestrator.model.replacing import replace
from orchestrator.pki import authority
from orchestrator.pki.authority import NodeIdentity, PeerIdentity

NOW = time.time()
CLUSTER = authority.bootstrap_cluster("cluster-a", ClusterSpec(), NOW)
MANAGER = authority.issue(CLUSTER, "node-m", NodeRole.MANAGER, NOW)
WORKER = authority.issue(CLUSTER, "node-w", NodeRole.WORKER, NOW)
OTHER = authority.bootstrap_cluster("cluster-b", ClusterSpec(), NOW)


def certificate(own: NodeIdentity) -> x509.Certificate:
    return x509.load_pem_x509_certificate(own.certificate_pem.encode())


# Tokens ----------------------------------------------------------------------------------------------------


def test_token_has_swarm_mode_format() -> None:
    prefix, version, digest, secret = CLUSTER.worker_token.split("-")
    assert (prefix, version, len(digest), len(secret)) == ("SWMTKN", "1", 50, 25)


def test_tokens_of_a_cluster_differ_in_the_secret_only() -> None:
    assert CLUSTER.worker_token.rpartition("-")[0] == CLUSTER.manager_token.rpartition("-")[0]
    assert CLUSTER.worker_token != CLUSTER.manager_token


def test_token_grants_its_role() -> None:
    assert authority.verify_token(CLUSTER, CLUSTER.worker_token) is NodeRole.WORKER
    assert authority.verify_token(CLUSTER, CLUSTER.manager_token) is NodeRole.MANAGER


def test_rotated_token_is_rejected() -> None:
    rotated = replace(CLUSTER, worker_token=authority.new_token(CLUSTER.ca_certificate))
    with pytest.raises(InvalidArgument, match=r"^A valid join token is necessary to join this cluster$"):
        authority.verify_token(rotated, CLUSTER.worker_token)


@pytest.mark.parametrize(
    "token",
    ["", "SWMTKN-1-x-y", CLUSTER.worker_token + "0", CLUSTER.worker_token[:-1] + "Ä"],
    ids=["empty", "made-up", "longer", "not-ascii"],
)
def test_malformed_token_is_rejected(token: str) -> None:
    with pytest.raises(InvalidArgument, match=r"^invalid join token$"):
        authority.verify_token(CLUSTER, token)


# Certificates ----------------------------------------------------------------------------------------------


def test_certificate_is_backdated_and_has_the_configured_expiry() -> None:
    cluster = replace(CLUSTER, spec=ClusterSpec(node_certificate_expiry=7200.0))
    issued = certificate(authority.issue(cluster, "n", NodeRole.WORKER, 1_700_000_000.0))
    assert issued.not_valid_before_utc.timestamp() == 1_700_000_000.0 - 3600
    assert issued.not_valid_after_utc.timestamp() == 1_700_000_000.0 + 7200


def test_request_cannot_choose_its_identity() -> None:
    _, request = authority.generate_key_and_csr()
    signed = x509.load_pem_x509_certificate(authority.sign(CLUSTER, request, "n1", NodeRole.WORKER, NOW).encode())
    assert signed.subject.rfc4514_string() == "CN=n1,OU=swarm-worker,O=cluster-a"
    assert signed.extensions.get_extension_for_class(x509.BasicConstraints).value.ca is False


@pytest.mark.parametrize("csr_pem", ["", "junk", CLUSTER.ca_certificate], ids=["empty", "junk", "a-certificate"])
def test_malformed_csr_is_rejected(csr_pem: str) -> None:
    with pytest.raises(InvalidArgument, match="invalid certificate signing request"):
        authority.sign(CLUSTER, csr_pem, "n1", NodeRole.WORKER, NOW)


def test_identity_reports_its_expiry() -> None:
    assert WORKER.expires_at == pytest.approx(NOW + ClusterSpec().node_certificate_expiry, abs=1)


# TLS -------------------------------------------------------------------------------------------------------


async def handshake(server: ssl.SSLContext, client: ssl.SSLContext) -> PeerIdentity | None:
    """Connect, exchange a byte, and return the client identity that the server saw."""
    seen: list[PeerIdentity | None] = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        seen.append(authority.peer_identity(writer.get_extra_info("ssl_object")))
        writer.write(await reader.read(1))
        writer.close()

    listener = await asyncio.start_server(serve, "127.0.0.1", 0, ssl=server)
    async with listener:
        port = listener.sockets[0].getsockname()[1]
        reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=client)
        try:
            writer.write(b"x")
            # In TLS 1.3 a client learns of its rejection only at its first read.
            if await asyncio.wait_for(reader.read(1), 5) != b"x":
                raise ConnectionError("refused")
        finally:
            writer.close()
    return seen[0]


def connect(server: NodeIdentity, client: ssl.SSLContext) -> PeerIdentity | None:
    return asyncio.run(handshake(authority.server_context(server), client))


@pytest.mark.integration
@pytest.mark.parametrize("member", [MANAGER, WORKER], ids=["manager", "worker"])
def test_server_identifies_the_member(member: NodeIdentity) -> None:
    seen = connect(MANAGER, authority.client_context(member))
    assert seen == PeerIdentity(member.node_id, member.role, "cluster-a")


@pytest.mark.integration
def test_client_without_a_certificate_connects_anonymously() -> None:
    assert connect(MANAGER, authority.anonymous_context(CLUSTER.ca_certificate)) is None


@pytest.mark.integration
def test_worker_cannot_pose_as_a_manager() -> None:
    with pytest.raises(ssl.SSLCertVerificationError, match="swarm-manager"):
        connect(WORKER, authority.client_context(MANAGER))


@pytest.mark.integration
def test_manager_of_another_cluster_is_not_trusted() -> None:
    foreign = authority.issue(OTHER, "node-m", NodeRole.MANAGER, NOW)
    with pytest.raises(ssl.SSLCertVerificationError):
        connect(foreign, authority.client_context(WORKER))


@pytest.mark.integration
def test_member_of_another_cluster_is_refused() -> None:
    foreign = authority.issue(OTHER, "node-w", NodeRole.WORKER, NOW)
    intruder = authority.client_context(replace(foreign, ca_pem=CLUSTER.ca_certificate))
    with pytest.raises((ssl.SSLError, ConnectionError)):
        connect(MANAGER, intruder)


@pytest.mark.integration
def test_expired_member_is_refused() -> None:
    expired = authority.issue(CLUSTER, "node-x", NodeRole.WORKER, NOW - ClusterSpec().node_certificate_expiry - 60)
    with pytest.raises((ssl.SSLError, ConnectionError)):
        connect(MANAGER, authority.client_context(expired))


@pytest.mark.integration
def test_old_tls_is_refused() -> None:
    old = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    old.check_hostname = False
    old.load_verify_locations(cadata=CLUSTER.ca_certificate)
    old.maximum_version = ssl.TLSVersion.TLSv1_2
    with pytest.raises((ssl.SSLError, ConnectionError)):
        connect(MANAGER, old)
