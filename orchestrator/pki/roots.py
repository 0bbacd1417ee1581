"""Rotates the cluster's root CA to a generated or user-provided one, which the current root cross-signs.

During the rotation, each node presents two certificates: its own, signed by the new root, and the new root's, signed by
the old one. So nodes that trust either root accept it.
"""

import base64
import datetime
import ssl
from functools import lru_cache

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from orchestrator.model.cluster import Cluster, RootRotation
from orchestrator.model.errors import InvalidArgument
from orchestrator.model.node import NodeRole, NodeTrust
from orchestrator.pki import authority

MIN_VALIDITY = 365 * 86400.0
"""The minimum remaining validity of a new root, in seconds; swarmkit's minRootExpiration."""
_HANDSHAKE_STEPS_MAX = 10


def rotation_to(cluster: Cluster, certificate_pem: str, key_pem: str, now: float) -> RootRotation:
    """The rotation to that root, or to a new one if both are empty. `now` is in seconds since the epoch.

    Raises `InvalidArgument` when it cannot be the root of this cluster.
    """
    if certificate_pem:
        _check(certificate_pem, key_pem, now)
    else:
        certificate_pem, key_pem = authority.new_root(now)
    root = x509.load_pem_x509_certificate(certificate_pem.encode())
    rotation = RootRotation(
        ca_certificate=certificate_pem,
        ca_key=key_pem,
        cross_signed=_cross_signed(cluster, root, now),
        digest=authority.digest_of(certificate_pem),
        issuer_public_key=_public_key(root),
    )
    _test_handshake(cluster, rotation, now)
    return rotation


@lru_cache(maxsize=8)
def desired_trust(root_pem: str, issuer_pem: str) -> NodeTrust:
    """The desired trust root of every node, and the desired issuer of its certificate."""
    return _trust(root_pem, x509.load_pem_x509_certificate(issuer_pem.encode()))


@lru_cache(maxsize=8)
def trust_of(certificate_pem: str, root_pem: str) -> NodeTrust:
    """The root that a node with this certificate (or chain) trusts, and the certificate's issuer."""
    leaf, *chain = x509.load_pem_x509_certificates(certificate_pem.encode())
    for issuer in (*chain, *x509.load_pem_x509_certificates(root_pem.encode())):
        try:
            leaf.verify_directly_issued_by(issuer)
        except (InvalidSignature, ValueError, TypeError):
            continue
        return _trust(root_pem, issuer)
    return NodeTrust(root_pem)


def _trust(root_pem: str, issuer: x509.Certificate) -> NodeTrust:
    return NodeTrust(root_pem, base64.b64encode(issuer.subject.public_bytes()).decode(), _public_key(issuer))


def _public_key(certificate: x509.Certificate) -> str:
    der = certificate.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    return base64.b64encode(der).decode()


def _check(certificate_pem: str, key_pem: str, now: float) -> None:
    try:
        certificates = x509.load_pem_x509_certificates(certificate_pem.encode())
    except ValueError as error:
        raise InvalidArgument("could not parse the desired CA certificate") from error
    if len(certificates) != 1:
        raise InvalidArgument("the desired CA certificate cannot contain multiple certificates")
    try:
        key = serialization.load_pem_private_key(key_pem.encode(), password=None)
    except (ValueError, TypeError, UnsupportedAlgorithm) as error:
        raise InvalidArgument("could not parse the desired CA key") from error
    if not isinstance(key, ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey) or key.key_size < 256:
        raise InvalidArgument("the desired CA key must be an elliptic curve or RSA key")
    certificate = certificates[0]
    if key.public_key() != certificate.public_key():
        raise InvalidArgument("certificate key mismatch")
    if certificate.not_valid_after_utc < datetime.datetime.fromtimestamp(now + MIN_VALIDITY, datetime.UTC):
        raise InvalidArgument("CA certificate expires too soon")


def _cross_signed(cluster: Cluster, root: x509.Certificate, now: float) -> str:
    """The new root's subject and key, signed by the current root and valid as long as the current root."""
    issuer = x509.load_pem_x509_certificate(cluster.ca_certificate.encode())
    key = authority.load_key(cluster.ca_key)
    public_key = root.public_key()
    if not isinstance(public_key, ec.EllipticCurvePublicKey | rsa.RSAPublicKey):
        raise InvalidArgument("the desired CA key must be an elliptic curve or RSA key")
    validity = issuer.not_valid_after_utc.timestamp() - now
    certificate = (
        authority.certificate_builder(root.subject, issuer, public_key, now, validity, authority.key_identifier(root))
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(authority.key_usage(signs_certificates=True), critical=True)
        .sign(key, hashes.SHA256())
    )
    return certificate.public_bytes(Encoding.PEM).decode()


def _test_handshake(cluster: Cluster, rotation: RootRotation, now: float) -> None:
    """Try a handshake in memory between a manager and a worker with certificates of the new root.

    The handshake runs once with each root as the trust anchor. So a user's certificate that OpenSSL rejects fails here,
    before anything depends on it.
    """
    rotating = authority.with_rotation(cluster, rotation)
    manager, worker = (authority.issue(rotating, "trial", role, now) for role in (NodeRole.MANAGER, NodeRole.WORKER))
    for root in (cluster.ca_certificate, rotation.ca_certificate):
        try:
            _handshake(manager.with_trust_root(root), worker.with_trust_root(root))
        except ssl.SSLError as error:
            raise InvalidArgument(f"the desired CA certificate cannot be used: {error.reason or error}") from error


def _handshake(manager: authority.NodeIdentity, worker: authority.NodeIdentity) -> None:
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = (
        authority.client_context(worker).wrap_bio(to_client, to_server),
        authority.server_context(manager).wrap_bio(to_server, to_client, server_side=True),
    )
    done = [False, False]
    for _ in range(_HANDSHAKE_STEPS_MAX):
        for number, end in enumerate(ends):
            if not done[number]:
                try:
                    end.do_handshake()
                    done[number] = True
                except ssl.SSLWantReadError:
                    continue
        if all(done):
            return
    raise ssl.SSLError("the handshake did not complete")
