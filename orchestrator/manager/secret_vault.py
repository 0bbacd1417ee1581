"""Encrypts secrets before they are proposed, and decrypts them only for a node that runs a task with them.

AES-256-GCM under one data key of the cluster. The key is generated when the cluster is initialized and sent to each
manager as it joins; it is stored next to the manager's certificate and never in the Raft journal or a snapshot. So a
copy of those files, or of a worker's disk, holds no secret.
"""

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from orchestrator import identity
from orchestrator.model.errors import Unavailable

NONCE_BYTES = 12
"""GCM's recommended nonce size (NIST SP 800-38D); random nonces are safe for up to 2**32 secrets."""


def new_key() -> str:
    """Generate a data key, hex-encoded."""
    return AESGCM.generate_key(bit_length=256).hex()


class AesGcmVault:
    """`interfaces.SecretVault` under one data key."""

    def __init__(self, key: str) -> None:
        self._cipher = AESGCM(bytes.fromhex(key))

    def seal(self, secret_id: str, payload: bytes) -> bytes:
        """Return nonce and ciphertext. The id is authenticated too, so one secret cannot be swapped for another."""
        nonce = identity.random_bytes(NONCE_BYTES)
        return nonce + self._cipher.encrypt(nonce, payload, secret_id.encode())

    def open(self, secret_id: str, sealed: bytes) -> bytes:
        """Decrypt the payload. Raises `Unavailable` if it was encrypted with another key or for another secret."""
        try:
            return self._cipher.decrypt(sealed[:NONCE_BYTES], sealed[NONCE_BYTES:], secret_id.encode())
        except InvalidTag as error:
            raise Unavailable(f"secret {secret_id} cannot be decrypted with this manager's key") from error
