"""The cluster's certificate authority: it issues the certificates by which nodes identify each other and their roles.

Every node has a certificate from the cluster's own root. As in swarm mode, its subject is the node's identity: CN =
node id, OU = role, O = cluster id. Nodes connect to addresses, not to names. So a server certificate has the role as
its DNS name, and our clients accept only that of a manager, at any address. A node that joins verifies the root against
the digest in its join token. Authorization is not part of this module.
"""

import datetime
import hashlib
import hmac
import os
import re
import ssl
from typing import Any

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID
from msgspec import Struct

from orchestrator import identity
from orchestrator.model.cluster import Cluster, ClusterSpec, RootRotation
from orchestrator.model.errors import InvalidArgument
from orchestrator.model.node import NodeRole
from orchestrator.model.replacing import replace

ROOT_VALIDITY = 20 * 365 * 86400.0
"""Seconds; swarmkit's RootCAExpiration."""
BACKDATE = 3600.0
"""Seconds by which a certificate's NotBefore is backdated to tolerate clock skew (swarmkit's CertBackdate)."""

INVALID_TOKEN = "invalid join token"
REFUSED_TOKEN = "A valid join token is necessary to join this cluster"
"""Docker's messages for a malformed token, and for one of another cluster."""

TOKEN = re.compile(r"SWMTKN-1-([0-9a-z]{50})-([0-9a-z]{25})")
"""Matches a join token; the groups are the root's digest and the secret."""
_DIGEST_LENGTH = 50
_ID_LENGTH = 25
_OU_BY_ROLE = {NodeRole.MANAGER: "swarm-manager", NodeRole.WORKER: "swarm-worker"}
_ROLE_BY_OU = {ou: role for role, ou in _OU_BY_ROLE.items()}


class PeerIdentity(Struct, frozen=True):
    node_id: str
    role: NodeRole
    cluster_id: str


class NodeIdentity(Struct, frozen=True):
    """A node's own certificate and key, and the root it trusts, all in PEM."""

    node_id: str
    role: NodeRole
    certificate_pem: str
    key_pem: str
    ca_pem: str
    cluster_id: str

    @property
    def expires_at(self) -> float:
        """When the certificate expires, in seconds since the epoch."""
        return x509.load_pem_x509_certificate(self.certificate_pem.encode()).not_valid_after_utc.timestamp()

    @property
    def issued_at(self) -> float:
        """When the certificate was issued, in seconds since the epoch."""
        certificate = x509.load_pem_x509_certificate(self.certificate_pem.encode())
        return certificate.not_valid_before_utc.timestamp() + BACKDATE

    def is_valid(self, now: float) -> bool:
        """Whether the certificate is valid at `now`. One issued by a clock that was ahead is not valid yet."""
        return self.issued_at - BACKDATE <= now < self.expires_at

    def with_trust_root(self, ca_pem: str) -> "NodeIdentity":
        """The same identity with another trusted root."""
        return replace(self, ca_pem=ca_pem)


# Bootstrap and tokens --------------------------------------------------------------------------------------


def bootstrap_cluster(cluster_id: str, spec: ClusterSpec, now: float) -> Cluster:
    """A new cluster with a root and join tokens of its own; `now` in seconds since the epoch."""
    ca_pem, key_pem = new_root(now)
    return Cluster(
        id=cluster_id,
        spec=spec,
        ca_certificate=ca_pem,
        ca_key=key_pem,
        worker_token=new_token(ca_pem),
        manager_token=new_token(ca_pem),
    )


def new_root(now: float) -> tuple[str, str]:
    """A fresh root certificate and its key, both PEM."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "swarm-ca")])
    certificate = (
        certificate_builder(name, None, key.public_key(), now, ROOT_VALIDITY)
        .add_extension(x509.BasicConstraints(ca=True, path_length=1), critical=True)
        .add_extension(key_usage(signs_certificates=True), critical=True)
        .sign(key, hashes.SHA256())
    )
    return certificate.public_bytes(serialization.Encoding.PEM).decode(), _key_pem(key)


def with_rotation(cluster: Cluster, rotation: RootRotation) -> Cluster:
    return replace(cluster, rotation=rotation)


def new_token(ca_pem: str) -> str:
    """A new join token. A joining node verifies the root by its digest, and managers verify the node by its secret."""
    return f"SWMTKN-1-{digest_of(ca_pem)}-{identity.new_secret()}"


def verify_token(cluster: Cluster, token: str) -> NodeRole:
    """The role that the token grants. Raises `InvalidArgument`. The comparison takes constant time."""
    if TOKEN.fullmatch(token) is None:
        raise InvalidArgument(INVALID_TOKEN)
    matches_by_role = {
        role: hmac.compare_digest(token.encode(), known.encode())
        for role, known in ((NodeRole.WORKER, cluster.worker_token), (NodeRole.MANAGER, cluster.manager_token))
    }
    for role, matches in matches_by_role.items():
        if matches:
            return role
    raise InvalidArgument(REFUSED_TOKEN)


def digest_of(ca_pem: str) -> str:
    """The digest of a root certificate in join tokens."""
    return identity.base36(int.from_bytes(hashlib.sha256(ca_pem.encode()).digest()), _DIGEST_LENGTH)


# Certificates ----------------------------------------------------------------------------------------------


def generate_key_and_csr() -> tuple[str, str]:
    """A new key and its certificate signing request (CSR), both PEM; the key stays on the node."""
    key = ec.generate_private_key(ec.SECP256R1())
    request = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([])).sign(key, hashes.SHA256())
    return _key_pem(key), request.public_bytes(serialization.Encoding.PEM).decode()


def sign(cluster: Cluster, csr_pem: str, node_id: str, role: NodeRole, now: float) -> str:
    """A certificate for the request's key, PEM. The caller gives the identity; the one in the request is ignored.

    During a root rotation, the new root issues it, and the cross-signed root is appended. Raises `InvalidArgument` when
    the request is malformed, or not signed with the P-256 key in it.
    """
    return _sign_leaf(cluster, _csr_public_key(csr_pem), node_id, role, now)


def node_id_for(csr_pem: str) -> str:
    """The node id for the request's key. A node that missed the response and retries gets the same id.

    Every join makes a new key, so the ids are as unique as random ones. Raises `InvalidArgument` as `sign` does.
    """
    key = _csr_public_key(csr_pem).public_bytes(
        serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo
    )
    return identity.base36(int.from_bytes(hashlib.sha256(key).digest()), _ID_LENGTH)


def _csr_public_key(csr_pem: str) -> ec.EllipticCurvePublicKey:
    try:
        request = x509.load_pem_x509_csr(csr_pem.encode())
        public_key = request.public_key()
        has_valid_signature = request.is_signature_valid
    except (ValueError, UnsupportedAlgorithm) as error:
        raise InvalidArgument("invalid certificate signing request") from error
    if (
        not has_valid_signature
        or not isinstance(public_key, ec.EllipticCurvePublicKey)
        or public_key.curve.name != "secp256r1"
    ):
        raise InvalidArgument("invalid certificate signing request")
    return public_key


def issue(cluster: Cluster, node_id: str, role: NodeRole, now: float) -> NodeIdentity:
    """Issue a complete identity locally, for a manager that has no other manager to request it from."""
    key_pem, csr_pem = generate_key_and_csr()
    return NodeIdentity(
        node_id=node_id,
        role=role,
        certificate_pem=sign(cluster, csr_pem, node_id, role, now),
        key_pem=key_pem,
        ca_pem=cluster.ca_certificate,
        cluster_id=cluster.id,
    )


def _sign_leaf(
    cluster: Cluster, public_key: ec.EllipticCurvePublicKey, node_id: str, role: NodeRole, now: float
) -> str:
    root = x509.load_pem_x509_certificate(cluster.issuer_certificate.encode())
    root_key = load_key(cluster.rotation.ca_key if cluster.rotation else cluster.ca_key)
    ou = _OU_BY_ROLE[role]
    subject = x509.Name(
        [
            x509.NameAttribute(NameOID.ORGANIZATION_NAME, cluster.id),
            x509.NameAttribute(NameOID.ORGANIZATIONAL_UNIT_NAME, ou),
            x509.NameAttribute(NameOID.COMMON_NAME, node_id),
        ]
    )
    server_and_client = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
    validity = cluster.spec.node_certificate_expiry
    certificate = (
        certificate_builder(subject, root, public_key, now, validity)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(key_usage(signs_certificates=False), critical=True)
        .add_extension(x509.ExtendedKeyUsage(server_and_client), critical=False)
        .add_extension(x509.SubjectAlternativeName([x509.DNSName(ou), x509.DNSName(node_id)]), critical=False)
        .sign(root_key, hashes.SHA256())
    )
    own = certificate.public_bytes(serialization.Encoding.PEM).decode()
    return own + (cluster.rotation.cross_signed if cluster.rotation else "")


def load_key(key_pem: str) -> ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey:
    key = serialization.load_pem_private_key(key_pem.encode(), password=None)
    assert isinstance(key, ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey)
    return key


def certificate_builder(
    subject: x509.Name,
    issuer: x509.Certificate | None,
    public_key: ec.EllipticCurvePublicKey | rsa.RSAPublicKey,
    now: float,
    validity: float,
    identifier: x509.SubjectKeyIdentifier | None = None,
) -> x509.CertificateBuilder:
    """A builder with the common fields. By default it is self-signed, and derives the key identifier from the key."""
    identifier = identifier or x509.SubjectKeyIdentifier.from_public_key(public_key)
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer.subject if issuer else subject)
        .public_key(public_key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(datetime.datetime.fromtimestamp(now - BACKDATE, datetime.UTC))
        .not_valid_after(datetime.datetime.fromtimestamp(now + validity, datetime.UTC))
        .add_extension(identifier, critical=False)
        .add_extension(_authority_key_identifier(issuer, public_key), critical=False)
    )


def _authority_key_identifier(
    issuer: x509.Certificate | None, own_key: ec.EllipticCurvePublicKey | rsa.RSAPublicKey
) -> x509.AuthorityKeyIdentifier:
    if issuer is None:
        return x509.AuthorityKeyIdentifier.from_issuer_public_key(own_key)
    return x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(key_identifier(issuer))


def key_identifier(certificate: x509.Certificate) -> x509.SubjectKeyIdentifier:
    """A root's subject key identifier, which a user's CA may compute differently. Raises `InvalidArgument`."""
    try:
        return certificate.extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value
    except (x509.ExtensionNotFound, ValueError) as error:
        raise InvalidArgument("the desired CA certificate has no subject key identifier") from error


def key_usage(*, signs_certificates: bool) -> x509.KeyUsage:
    """The KeyUsage extension for a CA or a leaf certificate."""
    return x509.KeyUsage(
        digital_signature=not signs_certificates,
        key_cert_sign=signs_certificates,
        crl_sign=signs_certificates,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )


def _key_pem(key: ec.EllipticCurvePrivateKey) -> str:
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    ).decode()


# TLS -------------------------------------------------------------------------------------------------------


_EXPECT_MANAGER: dict[str, Any] = {"server_hostname": _OU_BY_ROLE[NodeRole.MANAGER]}


class ManagerContext(ssl.SSLContext):
    """A client context that accepts only managers of the cluster, at any address."""

    def wrap_socket(self, *arguments: Any, **options: Any) -> ssl.SSLSocket:
        """As in `ssl`, for callers that pass a socket."""
        return super().wrap_socket(*arguments, **(options | _EXPECT_MANAGER))

    def wrap_bio(self, *arguments: Any, **options: Any) -> ssl.SSLObject:
        """As in `ssl`; event loops make every connection through this."""
        return super().wrap_bio(*arguments, **(options | _EXPECT_MANAGER))


def server_context(own: NodeIdentity) -> ssl.SSLContext:
    """The context for the management port. Members present a certificate; joining nodes have none."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    _trust(context, own.ca_pem)
    context.verify_mode = ssl.CERT_OPTIONAL
    load_identity(context, own)
    return context


def raft_server_context(own: NodeIdentity) -> ssl.SSLContext:
    """The context for the Raft port. Only peers with a certificate of the cluster can connect."""
    context = server_context(own)
    context.verify_mode = ssl.CERT_REQUIRED
    return context


def client_context(own: NodeIdentity) -> ssl.SSLContext:
    """The context for a member's connections to managers. It presents its certificate, and accepts only a manager's."""
    context = anonymous_context(own.ca_pem)
    load_identity(context, own)
    return context


def anonymous_context(ca_pem: str) -> ssl.SSLContext:
    """The context for a joining node that has the root. It accepts a manager's certificate, and presents none."""
    context = ManagerContext(ssl.PROTOCOL_TLS_CLIENT)
    _trust(context, ca_pem)
    return context


def peer_identity(ssl_object: Any) -> PeerIdentity | None:
    """The identity of the peer in a TLS connection (`ssl.SSLObject` or similar); None without a certificate.

    Only certificates that TLS has verified count. One with an unknown role counts as none.
    """
    certificate = None if ssl_object is None else ssl_object.getpeercert()
    if not certificate:
        return None
    subject = {name: value for part in certificate["subject"] for name, value in part}
    role = _ROLE_BY_OU.get(subject.get("organizationalUnitName", ""))
    if role is None:
        return None
    return PeerIdentity(subject["commonName"], role, subject["organizationName"])


def peer_manager_id(ssl_object: Any) -> str | None:
    """The node id of the peer, if it is a manager; else None."""
    peer = peer_identity(ssl_object)
    return peer.node_id if peer is not None and peer.role is NodeRole.MANAGER else None


def _trust(context: ssl.SSLContext, ca_pem: str) -> None:
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    context.load_verify_locations(cadata=ca_pem)


def load_identity(context: ssl.SSLContext, own: NodeIdentity) -> None:
    """Use this certificate for new connections. Open connections are not affected."""
    # `ssl` reads the key only from a file. A memfd keeps a second copy of the key off the disk.
    with os.fdopen(os.memfd_create("identity"), "wb") as file:
        file.write(f"{own.certificate_pem}\n{own.key_pem}".encode())
        file.flush()
        context.load_cert_chain(f"/proc/self/fd/{file.fileno()}")
