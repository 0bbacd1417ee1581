"""Advances a release, and starts copies of its versions, as far as each combination needs."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from typing import NamedTuple

from pytest_swarm.analysis.audits.release.combinations import Combination
from pytest_swarm.checks.release.judging.symptoms import VersionAge
from pytest_swarm.checks.release.plan import ReleaseStage, needs_copy, stage_of
from pytest_swarm.checks.release.stages.backend import Backend, Copy
from pytest_swarm.stack.client.versions import START_SECONDS, CopyFailed, Probe, Version, wait_until_serving


class Pair(NamedTuple):
    """The versions of one combination. They are the same if only one version runs."""

    old: Version
    new: Version

    def of(self, age: VersionAge) -> Version:
        return self.new if age is VersionAge.NEW else self.old


class _CopyRole(NamedTuple):
    """Identifies a copy. A copy of the old version starts after the migration, unless it is the control's twin."""

    is_new: bool
    with_back_ends: bool = True
    is_twin: bool = False


_TWIN = _CopyRole(is_new=False, is_twin=True)
_NEW = _CopyRole(is_new=True)


class Stages:
    """Advances a release. It never goes back a stage, so select the combinations in order. The caller closes it."""

    def __init__(self, backend: Backend) -> None:
        self.backend = backend
        self.stage = ReleaseStage.DEPLOYED
        self.probe = Probe.of_origin(backend.origin)
        self.why_no_copy = None if backend.layout.is_disposable else "no copies are started outside a disposable stack"
        """Why the versions cannot run side by side, if they cannot."""
        self._copies: dict[_CopyRole, Copy] = {}
        self._ready: dict[_CopyRole, Version] = {}
        self._failed: dict[_CopyRole, CopyFailed] = {}
        self._reached: set[_CopyRole | ReleaseStage] = set()
        self._new_workers: contextlib.ExitStack | None = None

    def live(self) -> Version:
        layout = self.backend.layout
        return self.backend.live(layout.new if self.stage is ReleaseStage.UPDATED else layout.old)

    def advance(self, stage: ReleaseStage, before_migration: Callable[[], None] = lambda: None) -> None:
        """Take the release's steps up to `stage`. Raises OperationFailed and DeadlineExceeded."""
        backend = self.backend
        steps = {
            ReleaseStage.MIGRATED: lambda: self._migrate(before_migration),
            ReleaseStage.UPDATED: backend.update,
            ReleaseStage.ROLLED_BACK: backend.rollback,
        }
        while self.stage < stage:
            following = ReleaseStage(self.stage + 1)
            self._stop_new_workers()
            self._ready = {}
            steps[following]()
            self.stage = following

    def _migrate(self, before: Callable[[], None]) -> None:
        with self.backend.watching_migration():
            before()
            self.backend.migrate()
            if not self.backend.layout.has_migration:  # the new version may migrate as it starts
                with contextlib.suppress(CopyFailed):  # the combination `new` reports it
                    self._version(_NEW)

    def select(self, combination: Combination) -> Pair:
        """Return a combination's versions once they respond. Raises CopyFailed, and the errors of `advance`."""
        self.advance(stage_of(combination))
        live = self.live()
        role = self._role_of(combination)
        if combination is Combination.BOTH_WORKERS and self._new_workers is None:
            (workers := contextlib.ExitStack()).enter_context(self.backend.overlapping_workers())
            self._new_workers = workers
        if role is not None and role.is_new:
            return Pair(live, self._version(role))
        if self.stage > ReleaseStage.MIGRATED:
            wait_until_serving(live, self.probe)
        own = live if role is None else self._version(role)
        if self.stage is ReleaseStage.UPDATED:
            return Pair(own, live)
        with contextlib.suppress(CopyFailed):  # here, the new version is only a reference
            return Pair(own, self._version(_NEW, timeout=0) if _NEW in self._copies else own)
        return Pair(own, own)

    def was_reached(self, combination: Combination) -> bool:
        """Whether the containers of the selected combination have received requests through their entrance."""
        role = self._role_of(combination)
        receivers: dict[_CopyRole | ReleaseStage, Copy | Backend] = {role: self._copies[role]} if role else {}
        if role is None or combination.is_split:
            receivers[self.stage] = self.backend
        self._reached |= {key for key in receivers if key not in self._reached and receivers[key].was_reached()}
        return receivers.keys() <= self._reached

    def start_early(self, combination: Combination) -> None:
        """Start the copy of a later combination in the background. `select` reports a failure."""
        with contextlib.suppress(CopyFailed):
            if role := self._role_of(combination):
                self._copy(role)

    def twin(self) -> Version:
        """Return a second task of the old version. It shows what fails between any two tasks. Raises CopyFailed."""
        return self._version(_TWIN, START_SECONDS / 2)

    def remove_twin(self) -> bool:
        """Remove the twin, and return whether its requests have reached a service that the release changes."""
        if (twin := self._copies.pop(_TWIN, None)) is None:
            return False
        with contextlib.closing(twin):
            return twin.was_reached()

    def close(self) -> None:
        """Remove the copies."""
        self._stop_new_workers()
        self._ready = {}
        while self._copies:
            self._copies.popitem()[1].close()

    def _stop_new_workers(self) -> None:
        workers = self._new_workers
        self._new_workers = None
        if workers is not None:
            workers.close()

    def _role_of(self, combination: Combination) -> _CopyRole | None:
        """Return the copy that gets requests in a combination."""
        match combination:
            case Combination.SECOND_TASK:
                return _TWIN
            case _ if not needs_copy(combination):
                return None
            case Combination.NEW_WEB | Combination.OLD_WEB:
                return _CopyRole(combination is Combination.NEW_WEB, with_back_ends=not self.backend.layout.back_ends)
        return _CopyRole(is_new=combination is not Combination.OLD_RESTARTED)

    def _copy(self, role: _CopyRole) -> Copy:
        if role in self._failed:
            raise self._failed[role]
        if self.why_no_copy:
            raise CopyFailed(self.why_no_copy)
        if role not in self._copies:
            self._copies[role] = self.backend.start(is_new=role.is_new, with_back_ends=role.with_back_ends)
        return self._copies[role]

    def _version(self, role: _CopyRole, timeout: float = START_SECONDS) -> Version:
        if role not in self._ready:
            copy = self._copy(role)
            try:
                self._ready[role] = copy.ready(self.probe, timeout)
            except CopyFailed as error:
                # The copy may be waiting for a lock, which it would take during the update.
                self._copies.pop(role).close()
                self._failed[role] = error
                raise
        return self._ready[role]
