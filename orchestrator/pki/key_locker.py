"""Encrypts a manager's keys on its disk, so that a copy of the disk, or a restart by a thief, does not reveal them.

The keys are encrypted under a key of this node, and that key under the cluster's unlock key, in one small file. So
changing the unlock key is one atomic write. While that file exists, the keys can be used only after an operator has
provided the unlock key. Unlock keys have swarmkit's format (`manager/encryption/encryption.go`).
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
"""swarmkit's text."""
_PREFIX = "SWMKEY-1-"
_SEALED = "SEALED-1-"
_NONCE_BYTES = 12


def new_unlock_key() -> str:
    """A fresh unlock key: SWMKEY-1- and 43 characters of base64, unpadded."""
    return _PREFIX + base64.b64encode(identity.random_bytes(KEY_BYTES)).decode().rstrip("=")


def _bytes_of(unlock_key: str) -> bytes:
    text = unlock_key.removeprefix(_PREFIX)
    try:
        key = base64.b64decode(text + "=" * (-len(text) % 4), validate=True)
    except (binascii.Error, ValueError) as error:
        raise InvalidArgument(MALFORMED) from error
    if text == unlock_key or len(key) != KEY_BYTES:
        raise InvalidArgument(MALFORMED)
    return key


class KeyLocker:
    """The lock of one node. Every method that writes waits for the disk, and raises `OSError`.

    These may run in a thread, one at a time. Meanwhile the properties say what is true for the daemon.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._own_key: bytes | None = None
        self._seals = True
        self.unlock_key = ""
        """The unlock key of the file; "" without a file, or while it is locked."""

    @property
    def is_locked(self) -> bool:
        """Whether somebody has yet to give the unlock key."""
        return self._own_key is None and self._path.exists()

    def unlock(self, unlock_key: str) -> None:
        """Open the file. Raises `InvalidArgument` for a malformed key, `WrongKey` for a wrong one."""
        sealed = self._path.read_bytes()
        try:
            self._own_key = AESGCM(_bytes_of(unlock_key)).decrypt(sealed[:_NONCE_BYTES], sealed[_NONCE_BYTES:], None)
        except InvalidTag as error:
            raise WrongKey from error
        self.unlock_key = unlock_key

    def lock_with(self, unlock_key: str) -> None:
        """Require this key after the next restart. If there was no lock before, write the keys again after this."""
        if self._own_key is None:
            # Until the disk has this key, nothing may be sealed under it.
            self._own_key, self._seals = identity.random_bytes(KEY_BYTES), False
        nonce = identity.random_bytes(_NONCE_BYTES)
        sealed = nonce + AESGCM(_bytes_of(unlock_key)).encrypt(nonce, self._own_key, None)
        self._path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        durable_files.write_atomically(self._path, sealed)
        self.unlock_key = unlock_key
        self._seals = True

    def stop_sealing(self) -> None:
        """Let `seal` return texts in clear from now on. The lock stays until `remove`."""
        self._seals = False

    def relock(self) -> None:
        """Forget the unlock key, as after a restart."""
        self._own_key = None
        self._seals = True
        self.unlock_key = ""

    def remove(self) -> None:
        """Remove the lock: no key is needed any more."""
        # First the file: with it and without a key, this node would count as locked.
        durable_files.remove(self._path)
        self.relock()

    def seal(self, text: str) -> str:
        """The text as it is to be written: sealed, or unchanged without a lock."""
        if self._own_key is None or not self._seals or not text:
            return text
        nonce = identity.random_bytes(_NONCE_BYTES)
        sealed = nonce + AESGCM(self._own_key).encrypt(nonce, text.encode(), None)
        return _SEALED + base64.b64encode(sealed).decode()

    def open(self, text: str) -> str:
        """The text that `seal` returned this for. Raises `ValueError` when it is damaged or locked."""
        if not text.startswith(_SEALED):
            return text
        sealed = base64.b64decode(text.removeprefix(_SEALED))
        if self._own_key is None:
            raise ValueError("the keys of this node are locked")
        try:
            return AESGCM(self._own_key).decrypt(sealed[:_NONCE_BYTES], sealed[_NONCE_BYTES:], None).decode()
        except InvalidTag as error:
            raise ValueError("the sealed keys of this node are damaged") from error
