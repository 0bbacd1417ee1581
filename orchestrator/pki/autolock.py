"""Encrypts a manager's keys on its disk, so that a copied or stolen disk does not reveal them (autolock).

The keys are encrypted with a per-node data encryption key (DEK). One small file holds the DEK, encrypted with the
cluster's unlock key. So changing the unlock key is one atomic write. While that file exists, the keys can be used only
after an operator has provided the unlock key. Unlock keys have swarmkit's format (`manager/encryption/encryption.go`).
"""

import base64
import binascii
from pathlib import Path

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from orchestrator import durable_files, identity
from orchestrator.model.errors import InvalidArgument, WrongKey

KEY_BYTES = 32
MALFORMED = "invalid key string"
"""swarmkit's error message."""
_PREFIX = "SWMKEY-1-"
_SEALED = "SEALED-1-"
_NONCE_BYTES = 12


def new_unlock_key() -> str:
    """A fresh unlock key: SWMKEY-1- and 43 characters of base64, unpadded."""
    return _PREFIX + base64.b64encode(identity.random_bytes(KEY_BYTES)).decode().rstrip("=")


def _decode_key(unlock_key: str) -> bytes:
    text = unlock_key.removeprefix(_PREFIX)
    try:
        key = base64.b64decode(text + "=" * (-len(text) % 4), validate=True)
    except (binascii.Error, ValueError) as error:
        raise InvalidArgument(MALFORMED) from error
    if text == unlock_key or len(key) != KEY_BYTES:
        raise InvalidArgument(MALFORMED)
    return key


class AutolockKeyStore:
    """One node's wrapped DEK file. Every method that writes blocks on the disk, and raises `OSError`.

    Those methods may run in a thread, one at a time. The properties stay valid for the event loop meanwhile.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._data_key: bytes | None = None
        self._is_encryption_enabled = True
        self.unlock_key = ""
        """The unlock key of the file; "" without a file, or while it is locked."""

    @property
    def is_locked(self) -> bool:
        """Whether the unlock key has yet to be provided."""
        return self._data_key is None and self._path.exists()

    def unlock(self, unlock_key: str) -> None:
        """Decrypt the DEK. Raises `InvalidArgument` for a malformed key, `WrongKey` for a wrong one."""
        sealed = self._path.read_bytes()
        try:
            self._data_key = AESGCM(_decode_key(unlock_key)).decrypt(sealed[:_NONCE_BYTES], sealed[_NONCE_BYTES:], None)
        except InvalidTag as error:
            raise WrongKey from error
        self.unlock_key = unlock_key

    def lock_with(self, unlock_key: str) -> None:
        """Require this key after the next restart. If there was no lock before, write the keys again after this."""
        if self._data_key is None:
            # Nothing may be sealed with the DEK until it is durable.
            self._data_key, self._is_encryption_enabled = identity.random_bytes(KEY_BYTES), False
        nonce = identity.random_bytes(_NONCE_BYTES)
        sealed = nonce + AESGCM(_decode_key(unlock_key)).encrypt(nonce, self._data_key, None)
        self._path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        durable_files.write_atomically(self._path, sealed)
        self.unlock_key = unlock_key
        self._is_encryption_enabled = True

    def stop_sealing(self) -> None:
        """Let `seal` return plaintext from now on. The lock stays until `remove`."""
        self._is_encryption_enabled = False

    def relock(self) -> None:
        """Forget the unlock key, as after a restart."""
        self._data_key = None
        self._is_encryption_enabled = True
        self.unlock_key = ""

    def remove(self) -> None:
        """Remove the lock: no key is needed any more."""
        # Remove the file first: with the file and no DEK, this node would appear locked.
        durable_files.remove(self._path)
        self.relock()

    def seal(self, text: str) -> str:
        """Encrypt the text for storage; without a lock, return it unchanged."""
        if self._data_key is None or not self._is_encryption_enabled or not text:
            return text
        nonce = identity.random_bytes(_NONCE_BYTES)
        sealed = nonce + AESGCM(self._data_key).encrypt(nonce, text.encode(), None)
        return _SEALED + base64.b64encode(sealed).decode()

    def open(self, text: str) -> str:
        """Decrypt the result of `seal`. Raises `ValueError` if it is corrupt or the node is locked."""
        if not text.startswith(_SEALED):
            return text
        sealed = base64.b64decode(text.removeprefix(_SEALED))
        if self._data_key is None:
            raise ValueError("the keys of this node are locked")
        try:
            return AESGCM(self._data_key).decrypt(sealed[:_NONCE_BYTES], sealed[_NONCE_BYTES:], None).decode()
        except InvalidTag as error:
            raise ValueError("the sealed keys of this node are damaged") from error
