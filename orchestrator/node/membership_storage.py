"""A member's persistent state: its certificate and key, and a few settings.

With autolock, a manager's keys are encrypted on disk (`pki/autolock.py`).

Changes during membership are written in a thread. All nodes write at the same moment, and a busy disk is slow: if the
event loop blocked on it, the leader would miss heartbeats and lose leadership.
"""

import asyncio
import contextlib
import logging
import shutil
import threading
from collections.abc import Callable
from pathlib import Path

import msgspec
from msgspec import Struct, field

from orchestrator.durable_files import remove, temporary_path, write_atomically
from orchestrator.model.node import MANAGEMENT_PORT, NodeRole
from orchestrator.model.replacing import replace
from orchestrator.pki.authority import NodeIdentity
from orchestrator.pki.autolock import AutolockKeyStore

logger = logging.getLogger(__name__)

RAFT_DIRECTORY = "raft"
MEMBERSHIP = "membership.json"
_LOCK = "lock"
STATE_FILES = (RAFT_DIRECTORY, "resolvers", _LOCK, MEMBERSHIP)
"""Everything that `swarmd` stores in its state directory. An administrator may keep other files there."""
FORMAT = 1
"""The format version of `membership.json`. An older `swarmd` rejects a higher one, so raise it only for changes that it
would misread."""


class MemberSettings(Struct, frozen=True):
    """A member's persistent settings, stored next to its identity."""

    address: str
    managers: tuple[str, ...]
    """The last known "address:port" of all managers."""
    secrets_key: str = ""
    """Managers only: see `manager/secret_vault.py`."""
    raft_peers: tuple[str, ...] = ()
    term: int = 0
    """The highest leader term that this node has accepted. It fences off leaders of earlier terms."""
    management_port: int = MANAGEMENT_PORT
    """The port on which this node listens as a manager."""
    data_path_address: str = field(default="", name="data_path")
    """The address that overlay networks use to reach this node; empty = `address`."""

    @property
    def management_address(self) -> str:
        """ "address:port" of this node as a manager."""
        return f"{self.address}:{self.management_port}"


class _Content(Struct, frozen=True):
    """The content of `membership.json`.

    This is a single file, because a manager that kept its certificate but lost its settings would bootstrap a swarm of
    its own.
    """

    identity: NodeIdentity
    settings: MemberSettings = field(name="remembered")
    format: int = FORMAT


class _Version(Struct, frozen=True):
    """The part of the file that every version can read. The earliest versions wrote no format."""

    format: int = FORMAT


class MembershipStorage:
    """This node's membership, in memory and on its disk. Every method that writes raises `OSError`."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._key_store = AutolockKeyStore(directory / _LOCK)
        self.identity: NodeIdentity | None = None
        """None before `save` or `load`, and after `delete` or `relock`; so is `settings`."""
        self.settings: MemberSettings | None = None
        self._writing = threading.RLock()
        self._settings_lock = threading.Lock()
        """Guards `settings`, which a thread and the event loop both change. Never held during disk I/O."""
        self._is_lock_synced = True
        """Whether the latest `set_unlock_key` is completely on disk."""

    @property
    def identity_and_settings(self) -> tuple[NodeIdentity, MemberSettings]:
        """The identity and the settings. The node must be a member."""
        assert self.identity is not None
        assert self.settings is not None
        return self.identity, self.settings

    @property
    def exists(self) -> bool:
        return self._path.exists()

    @property
    def is_locked(self) -> bool:
        return self._key_store.is_locked

    def save(self, identity: NodeIdentity, settings: MemberSettings) -> None:
        """Write the identity and settings, then adopt them in memory. A crash leaves the old or the new ones."""
        with self._writing:
            self._write(identity, settings)
            self.identity, self.settings = identity, settings

    async def update(
        self, identity: NodeIdentity, change: Callable[[MemberSettings], MemberSettings] = lambda current: current
    ) -> None:
        """Like `save`, but in a thread; `change` is applied to the settings that are current at that time."""
        await asyncio.to_thread(self._update, identity, change)

    def _update(self, identity: NodeIdentity, change: Callable[[MemberSettings], MemberSettings]) -> None:
        with self._writing:
            self._write(identity, change(self.identity_and_settings[1]))
            with self._settings_lock:
                # The node may have accepted another leader during the write.
                self.identity, self.settings = identity, change(self.identity_and_settings[1])

    async def save_managers(self, managers: tuple[str, ...]) -> None:
        """Save the current managers. A disk error is only logged: the node must keep running."""
        await self._update_settings("list of managers", lambda current: replace(current, managers=managers))

    async def save_term(self, term: int) -> None:
        """Save the term of the accepted leader. A disk error is only logged."""
        await self._update_settings("leader's term", lambda current: replace(current, term=term))

    async def _update_settings(self, what: str, change: Callable[[MemberSettings], MemberSettings]) -> None:
        with self._settings_lock:
            if self.settings is None:
                return
            self.settings = change(self.settings)
        try:
            await asyncio.to_thread(self._write_current)
        except OSError as error:
            logger.error("could not save the %s: %s", what, error)

    def _write_current(self) -> None:
        """Write the current in-memory state, unless the node has left meanwhile."""
        with self._writing:
            identity, settings = self.identity, self.settings
            if identity is not None and settings is not None:
                self._write(identity, settings)

    def load(self) -> tuple[NodeIdentity, MemberSettings]:
        """Read the membership. Raises `OSError` when there is none, `ValueError` when it is corrupt or locked."""
        identity, settings = self.load_sealed()
        unsealed = replace(settings, secrets_key=self._key_store.open(settings.secrets_key))
        self.identity, self.settings = replace(identity, key_pem=self._key_store.open(identity.key_pem)), unsealed
        return self.identity_and_settings

    def load_sealed(self) -> tuple[NodeIdentity, MemberSettings]:
        """As `load`, but with the keys still sealed, and without keeping anything in memory."""
        data = self._path.read_bytes()
        try:
            version = msgspec.json.decode(data, type=_Version).format
            if version > FORMAT:
                raise ValueError(
                    f"{self._path} was written by a newer swarmd (format {version}, this one reads {FORMAT}): "
                    "install that version again"
                )
            content = msgspec.json.decode(data, type=_Content)
        except msgspec.DecodeError as error:
            raise ValueError(f"{self._path} is damaged: {error}") from error
        return content.identity, content.settings

    def unlock(self, unlock_key: str) -> None:
        """Let `load` decrypt the keys. Raises `InvalidArgument` for a malformed key, `WrongKey` for a wrong one."""
        self._key_store.unlock(unlock_key)
        # After a crash, keys that should be sealed may still be in plaintext.
        self._is_lock_synced = False

    def relock(self) -> None:
        """Forget the unlock key, as after a restart."""
        with self._writing:
            self.identity = self.settings = None
            self._key_store.relock()

    def needs_resealing(self, unlock_key: str) -> bool:
        """Whether the keys still need to be sealed with `unlock_key`, or stored in plaintext if it is ""."""
        # The node may have left or been demoted. Workers are never locked, because no operator would unlock them.
        if self.identity is None or (unlock_key and self.identity.role is NodeRole.WORKER):
            return False
        return not self._is_lock_synced or unlock_key != self._key_store.unlock_key

    async def set_unlock_key(self, unlock_key: str) -> bool:
        """Seal the keys with `unlock_key`, or store them in plaintext if it is "". Returns whether that was needed."""
        return await asyncio.to_thread(self._set_unlock_key, unlock_key)

    def _set_unlock_key(self, unlock_key: str) -> bool:
        with self._writing:
            if not self.needs_resealing(unlock_key):
                return False
            self._is_lock_synced = False
            if unlock_key:
                self._key_store.lock_with(unlock_key)
                self._write_current()
            else:
                # First write the keys in plaintext, then remove the lock. After a crash in between, the old key still
                # opens it.
                self._key_store.stop_sealing()
                self._write_current()
                self._key_store.remove()
            self._is_lock_synced = True
        return True

    def delete(self) -> None:
        """Delete this node's state files. The directory stays, because `swarmd` holds a lock on it."""
        with self._writing:
            self.identity = self.settings = None
            self._key_store.remove()
            # Delete this file first: a manager that has lost only its log would bootstrap a swarm of its own.
            remove(self._path)
        for file in (self._directory / name for name in STATE_FILES):
            for path in (file, temporary_path(file)):
                shutil.rmtree(path, ignore_errors=True)
                with contextlib.suppress(OSError):
                    path.unlink()

    @property
    def _path(self) -> Path:
        return self._directory / MEMBERSHIP

    def _write(self, identity: NodeIdentity, settings: MemberSettings) -> None:
        seal = self._key_store.seal
        content = _Content(
            replace(identity, key_pem=seal(identity.key_pem)),
            replace(settings, secrets_key=seal(settings.secrets_key)),
        )
        self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        write_atomically(self._path, msgspec.json.encode(content))
