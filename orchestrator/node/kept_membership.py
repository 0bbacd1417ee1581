"""A member's persistent state: its certificate and key, and a few settings.

With autolock, a manager's keys are encrypted on disk (`pki/key_locker.py`).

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
from msgspec import Struct

from orchestrator.durable_files import draft_of, remove, write_atomically
from orchestrator.model.node import MANAGEMENT_PORT, NodeRole
from orchestrator.model.replacing import replace
from orchestrator.pki.authority import NodeIdentity
from orchestrator.pki.key_locker import KeyLocker

logger = logging.getLogger(__name__)

LOG = "raft"
MEMBERSHIP = "membership.json"
_LOCK = "lock"
OWN_FILES = (LOG, "resolvers", _LOCK, MEMBERSHIP)
"""All that `swarmd` keeps in its state folder. An administrator may have something else beside it."""
FORMAT = 1
"""The version of `membership.json`. Raise it only for what an older `swarmd` would misread: that refuses it then."""


class Remembered(Struct, frozen=True):
    """What a member keeps besides its certificate."""

    address: str
    managers: tuple[str, ...]
    """"address:port" of all managers as last heard."""
    secrets_key: str = ""
    """Managers only: see `manager/secret_vault.py`."""
    raft_peers: tuple[str, ...] = ()
    term: int = 0
    """The latest term whose leader this node has obeyed. It refuses orders from leaders of earlier terms."""
    management_port: int = MANAGEMENT_PORT
    """The port on which this node listens as a manager."""
    data_path: str = ""
    """The address that overlay networks use to reach this node; empty = `address`."""

    @property
    def management_address(self) -> str:
        """ "address:port" of this node as a manager."""
        return f"{self.address}:{self.management_port}"


class _Content(Struct, frozen=True):
    """The content of `membership.json`.

    It is one file, because a manager that kept its certificate but lost the rest would found a swarm of its own.
    """

    identity: NodeIdentity
    remembered: Remembered
    format: int = FORMAT


class _Version(Struct, frozen=True):
    """The part that every version reads. The first ones wrote none."""

    format: int = FORMAT


class KeptMembership:
    """This node's membership, in memory and on its disk. Every method that writes raises `OSError`."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._locker = KeyLocker(directory / _LOCK)
        self.identity: NodeIdentity | None = None
        """None before `save` or `load`, and after `forget` or `relock`; so is `remembered`."""
        self.remembered: Remembered | None = None
        self._writing = threading.RLock()
        self._remembering = threading.Lock()
        """Held for a moment, never while the disk is busy: a thread and the event loop change `remembered`."""
        self._is_settled = True
        """Whether the disk has all that the latest `lock_as` was to write."""

    @property
    def pair(self) -> tuple[NodeIdentity, Remembered]:
        """The identity and the rest. Only for a node that is a member."""
        assert self.identity is not None
        assert self.remembered is not None
        return self.identity, self.remembered

    @property
    def exists(self) -> bool:
        return self._path.exists()

    @property
    def is_locked(self) -> bool:
        return self._locker.is_locked

    def save(self, own: NodeIdentity, membership: Remembered) -> None:
        """Write both, and keep them in memory once the disk has them. A crash leaves the old or the new ones."""
        with self._writing:
            self._write(own, membership)
            self.identity, self.remembered = own, membership

    async def renew(self, own: NodeIdentity, change: Callable[[Remembered], Remembered] = lambda same: same) -> None:
        """As `save`, but in a thread, and the rest is what is remembered by then, with this change."""
        await asyncio.to_thread(self._renew, own, change)

    def _renew(self, own: NodeIdentity, change: Callable[[Remembered], Remembered]) -> None:
        with self._writing:
            self._write(own, change(self.pair[1]))
            with self._remembering:
                # The node may have heard of another leader while the disk was busy.
                self.identity, self.remembered = own, change(self.pair[1])

    async def remember_managers(self, managers: tuple[str, ...]) -> None:
        """Store the present managers. If the disk fails, that is only logged: the node must go on."""
        await self._keep("list of managers", lambda before: replace(before, managers=managers))

    async def remember_term(self, term: int) -> None:
        """Store the term of the leader that is to be obeyed. If the disk fails, that is only logged, too."""
        await self._keep("leader's term", lambda before: replace(before, term=term))

    async def _keep(self, what: str, change: Callable[[Remembered], Remembered]) -> None:
        with self._remembering:
            if self.remembered is None:
                return
            self.remembered = change(self.remembered)
        try:
            await asyncio.to_thread(self._write_present)
        except OSError as error:
            logger.error("could not save the %s: %s", what, error)

    def _write_present(self) -> None:
        """Write what is in memory when its turn comes, unless the node has left meanwhile."""
        with self._writing:
            own, membership = self.identity, self.remembered
            if own is not None and membership is not None:
                self._write(own, membership)

    def load(self) -> tuple[NodeIdentity, Remembered]:
        """Read the membership. Raises `OSError` when there is none, `ValueError` when it is damaged or locked."""
        own, membership = self.load_sealed()
        opened = replace(membership, secrets_key=self._locker.open(membership.secrets_key))
        self.identity, self.remembered = replace(own, key_pem=self._locker.open(own.key_pem)), opened
        return self.pair

    def load_sealed(self) -> tuple[NodeIdentity, Remembered]:
        """As `load`, but with the keys still sealed, and without keeping anything in memory."""
        data = self._path.read_bytes()
        try:
            found = msgspec.json.decode(data, type=_Version).format
            if found > FORMAT:
                raise ValueError(
                    f"{self._path} was written by a newer swarmd (format {found}, this one reads {FORMAT}): "
                    "install that version again"
                )
            content = msgspec.json.decode(data, type=_Content)
        except msgspec.DecodeError as error:
            raise ValueError(f"{self._path} is damaged: {error}") from error
        return content.identity, content.remembered

    def unlock(self, unlock_key: str) -> None:
        """Let `load` open the keys. Raises `InvalidArgument` for a malformed key, `WrongKey` for a wrong one."""
        self._locker.unlock(unlock_key)
        # After a crash, keys that were to be sealed may still be in clear.
        self._is_settled = False

    def relock(self) -> None:
        """Forget the unlock key, as after a restart."""
        with self._writing:
            self.identity = self.remembered = None
            self._locker.relock()

    def needs_lock(self, unlock_key: str) -> bool:
        """Whether the keys are yet to be sealed under this unlock key, or stored in clear if it is ""."""
        # The node may have left or been demoted. Nobody would be there to unlock a worker.
        if self.identity is None or (unlock_key and self.identity.role is NodeRole.WORKER):
            return False
        return not self._is_settled or unlock_key != self._locker.unlock_key

    async def lock_as(self, unlock_key: str) -> bool:
        """Seal the keys under this unlock key, or store them in clear if it is "". Returns whether that was needed."""
        return await asyncio.to_thread(self._lock_as, unlock_key)

    def _lock_as(self, unlock_key: str) -> bool:
        with self._writing:
            if not self.needs_lock(unlock_key):
                return False
            self._is_settled = False
            if unlock_key:
                self._locker.lock_with(unlock_key)
                self._write_present()
            else:
                # First write the keys in clear, then remove the lock. After a crash in between, the old key still opens
                # it.
                self._locker.stop_sealing()
                self._write_present()
                self._locker.remove()
            self._is_settled = True
        return True

    def forget(self) -> None:
        """Erase what is ours in the folder. The folder itself stays, because `swarmd` has locked it."""
        with self._writing:
            self.identity = self.remembered = None
            self._locker.remove()
            # This comes first: a manager that has lost only its log would found a swarm of its own.
            remove(self._path)
        for file in (self._directory / name for name in OWN_FILES):
            for path in (file, draft_of(file)):
                shutil.rmtree(path, ignore_errors=True)
                with contextlib.suppress(OSError):
                    path.unlink()

    @property
    def _path(self) -> Path:
        return self._directory / MEMBERSHIP

    def _write(self, own: NodeIdentity, membership: Remembered) -> None:
        seal = self._locker.seal
        content = _Content(
            replace(own, key_pem=seal(own.key_pem)),
            replace(membership, secrets_key=seal(membership.secrets_key)),
        )
        self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        write_atomically(self._path, msgspec.json.encode(content))
