"""Encrypts the log and its snapshots, so that the disk of a manager with locked keys reveals nothing.

AES-256-GCM with a key derived from the secrets key. All managers have that key, and it is never in the log.
"""

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from orchestrator import identity

NONCE_BYTES = 12


class KeyMismatch(ValueError):
    """An entry or a snapshot was encrypted with another key. Checksums have ruled out disk corruption."""


class EntryCipher:
    """Encrypts entries and snapshots with one cluster's key, given in hex."""

    def __init__(self, key: str) -> None:
        derived = HKDF(hashes.SHA256(), length=32, salt=None, info=b"raft log").derive(bytes.fromhex(key))
        self._cipher = AESGCM(derived)

    def seal(self, data: bytes) -> bytes:
        nonce = identity.random_bytes(NONCE_BYTES)
        return nonce + self._cipher.encrypt(nonce, data, None)

    def open(self, sealed: bytes) -> bytes:
        """Decrypt the data. Raises `KeyMismatch`."""
        try:
            return self._cipher.decrypt(sealed[:NONCE_BYTES], sealed[NONCE_BYTES:], None)
        except InvalidTag as error:
            raise KeyMismatch("this manager's Raft log cannot be decrypted with its key") from error


class NoCipher:
    """A cipher that leaves data in plaintext, for the simulation."""

    def seal(self, data: bytes) -> bytes:
        return data

    def open(self, sealed: bytes) -> bytes:
        return sealed
