"""Gossip on the wire: one datagram, encrypted with AES-256-GCM under a key of the cluster.

    version (1 byte), cluster id (4), key id (4), nonce (12), ciphertext and GCM tag (16)

The header is authenticated, and so is the receiver's id, which is not sent. So a recorded datagram cannot be replayed
to another node. The ids only help to find the key, which is what authenticates the sender. Keys and ids are derived by
HKDF (RFC 5869). Nonces are random: one key encrypts some 2**30 datagrams in the 12 hours of even a thousand nodes, and
GCM allows 2**32 (NIST SP 800-38D, section 8.3).
"""

import msgspec
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from msgspec import Struct

from orchestrator.model.gossip import Keyring
from orchestrator.network.gossip.message_rules import MAX_UPDATES, Message

MAX_DATAGRAM_BYTES = 1400
"""Fits into a standard MTU of 1500 bytes. A message with `MAX_UPDATES` updates is smaller."""
NONCE_BYTES = 12
_VERSION = b"\x01"
_ID_BYTES = 4
_KEY_BYTES = 32
_HEADER_BYTES = len(_VERSION) + 2 * _ID_BYTES
_MIN_DATAGRAM_BYTES = _HEADER_BYTES + NONCE_BYTES + 16

_decoder = msgspec.msgpack.Decoder(Message)


class InvalidDatagram(Exception):
    """The datagram is not from a member of this cluster to this node. `str(error)` is one of a few fixed reasons."""


class _Key(Struct, frozen=True):
    id: bytes
    cipher: AESGCM


class Sealer:
    """Seals and opens datagrams with the keys of one keyring. Without keys it opens nothing and must not seal."""

    def __init__(self, keyring: Keyring) -> None:
        self._cluster_id = _derive(keyring.cluster_id, b"gossip cluster", _ID_BYTES) if keyring.cluster_id else b""
        self._keys = [_key(secret) for secret in keyring.secrets]

    def seal(self, message: Message, to: str, nonce: bytes) -> bytes:
        """Encrypt the message for the node `to`. `nonce` must be random."""
        key = self._keys[0]
        header = _VERSION + self._cluster_id + key.id
        return header + nonce + key.cipher.encrypt(nonce, msgspec.msgpack.encode(message), header + to.encode())

    def open(self, datagram: bytes, to: str) -> Message:
        """Decrypt a datagram that was sealed for the node `to`. Raises `InvalidDatagram`."""
        if len(datagram) > MAX_DATAGRAM_BYTES:
            raise InvalidDatagram("oversize")
        if len(datagram) < _MIN_DATAGRAM_BYTES or not datagram.startswith(_VERSION):
            raise InvalidDatagram("bad header")
        header, rest = datagram[:_HEADER_BYTES], datagram[_HEADER_BYTES:]
        if header[1 : 1 + _ID_BYTES] != self._cluster_id:
            raise InvalidDatagram("cluster id mismatch")
        for key in self._keys:
            if header.endswith(key.id):
                return _open(key, header, rest, to)
        raise InvalidDatagram("unknown key")


def _open(key: _Key, header: bytes, rest: bytes, to: str) -> Message:
    try:
        plain = key.cipher.decrypt(rest[:NONCE_BYTES], rest[NONCE_BYTES:], header + to.encode())
    except InvalidTag:
        raise InvalidDatagram("authentication failed") from None
    try:
        message = _decoder.decode(plain)
    except msgspec.MsgspecError:
        raise InvalidDatagram("malformed") from None
    if len(message.updates) > MAX_UPDATES:
        raise InvalidDatagram("malformed")
    return message


def _key(secret: str) -> _Key:
    return _Key(_derive(secret, b"gossip key tag", _ID_BYTES), AESGCM(_derive(secret, b"gossip key", _KEY_BYTES)))


def _derive(secret: str, purpose: bytes, length: int) -> bytes:
    return HKDF(SHA256(), length, salt=None, info=purpose).derive(secret.encode())
