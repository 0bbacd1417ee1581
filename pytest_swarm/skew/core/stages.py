"""Advances a release, and starts copies of its versions, as far as each combination needs."""

from __future__ import annotations

import contextlib
from typing import NamedTuple

from pytest_swarm.audits.combinations import Combination
from pytest_swarm.skew.core.backend import START_SECONDS, Backend, Copy, CopyFailed
from pytest_swarm.skew.core.plan import Stage, stage_of
from pytest_swarm.skew.replay.versions import Probe, Version, wait_until_serving


class Pair(NamedTuple):
    """The versions of one combination. They are the same if only one version runs."""

    old: Version
    new: Version


class _Role(NamedTuple):
    """Identifies a copy. One of the old version starts after the migration, unless it is the control's twin."""

    is_new: bool
    with_back_ends: bool = True
    is_twin: bool = False


_TWIN, _NEW = _Role(is_new=False, is_twin=True), _Role(is_new=True)


class Stages:
    """A release never goes back a stage, so select the combinations in their order. The caller closes it."""

    def __init__(self, backend: Backend) -> None:
        self.backend = backend
        self.stage = Stage.DEPLOYED
        self.probe = Probe.of_origin(backend.origin)
        self.alone = "" if backend.layout.is_disposable else "no copies are started outside a disposable stack"
        """Why the versions cannot run side by side, if they cannot."""
        self._copies: dict[_Role, Copy] = {}
        self._ready: dict[_Role, Version] = {}
        self._failed: dict[_Role, CopyFailed] = {}

    def live(self) -> Version:
        layout = self.backend.layout
        return self.backend.live(layout.new if self.stage is Stage.UPDATED else layout.old)

    def advance(self, stage: Stage) -> None:
        """Raises OperationFailed and DeadlineExceeded."""
        backend = self.backend
        steps = {Stage.MIGRATED: backend.migrate, Stage.UPDATED: backend.update, Stage.ROLLED_BACK: backend.rollback}
        while self.stage < stage:
            following = Stage(self.stage + 1)
            steps[following]()
            self.stage, self._ready = following, {}

    def select(self, combination: Combination) -> Pair:
        """Return the versions of a combination, when they respond. Raises CopyFailed, and as `advance` does."""
        self.advance(stage_of(combination))
        live, role, layout = self.live(), self._role_of(combination), self.backend.layout
        if combination is Combination.OLD and not layout.has_migration:
            with contextlib.suppress(CopyFailed):  # the combination `new` reports it
                self._version(_NEW)
        if role is not None and role.is_new:
            return Pair(live, self._version(role))
        if self.stage > Stage.MIGRATED:
            wait_until_serving(live, self.probe)
        own = live if role is None else self._version(role)
        if self.stage is Stage.UPDATED:
            return Pair(own, live)
        with contextlib.suppress(CopyFailed):  # here, the new version is only a reference
            return Pair(own, self._version(_NEW, timeout=0) if _NEW in self._copies else own)
        return Pair(own, own)

    def start_early(self, combination: Combination) -> None:
        """Let the copy of a later combination start meanwhile. `select` reports a failure."""
        with contextlib.suppress(CopyFailed):
            if role := self._role_of(combination):
                self._copy(role)

    def twin(self) -> Version:
        """Return a second task of the old version. It shows what fails between any two tasks. Raises CopyFailed."""
        return self._version(_TWIN, START_SECONDS / 2)

    def remove_twin(self) -> bool:
        """Return whether the requests to the twin have reached a service that the release changes."""
        if (twin := self._copies.pop(_TWIN, None)) is None:
            return False
        with contextlib.closing(twin):
            return twin.was_reached()

    def close(self) -> None:
        """Remove the copies."""
        self._ready = {}
        while self._copies:
            self._copies.popitem()[1].close()

    def _role_of(self, combination: Combination) -> _Role | None:
        """Return the copy that gets requests in a combination."""
        match combination:
            case Combination.SECOND_TASK:
                return _TWIN
            case Combination.OLD | Combination.UPDATED | Combination.ROLLED_BACK:
                return None
            case Combination.NEW_WEB | Combination.OLD_WEB:
                return _Role(combination is Combination.NEW_WEB, with_back_ends=not self.backend.layout.back_ends)
        return _Role(is_new=combination is not Combination.OLD_RESTARTED)

    def _copy(self, role: _Role) -> Copy:
        if role in self._failed or self.alone:
            raise self._failed.get(role) or CopyFailed(self.alone)
        if role not in self._copies:
            self._copies[role] = self.backend.start(is_new=role.is_new, with_back_ends=role.with_back_ends)
        return self._copies[role]

    def _version(self, role: _Role, timeout: float = START_SECONDS) -> Version:
        if role not in self._ready:
            copy = self._copy(role)
            try:
                self._ready[role] = copy.ready(self.probe, timeout)
            except CopyFailed as error:
                # It may be waiting for a lock, which it would take during the update.
                self._copies.pop(role).close()
                self._failed[role] = error
                raise
        return self._ready[role]
