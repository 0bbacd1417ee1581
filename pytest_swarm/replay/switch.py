"""One base URL in front of a release, whose requests go to the version that the current combination chooses."""

from __future__ import annotations

import contextlib

from pytest_swarm.audits.replay import Combination
from pytest_swarm.replay.copies import Copy, CopyFailed
from pytest_swarm.replay.messages import Headers, Request
from pytest_swarm.replay.proxy import serving
from pytest_swarm.replay.sites import Site
from pytest_swarm.replay.transport import Upstream
from pytest_swarm.replay.versions import Version, wait_until_serving
from pytest_swarm.stack.release import Release


class Switch:
    """Advances the release only as far as the selected combinations need. The caller closes it."""

    def __init__(self, release: Release, site: Site, headers: Headers) -> None:
        if site.find_path is None:
            raise CopyFailed("both versions can run side by side only in a local cluster, not on an existing swarm")
        self._release = release
        self._site = site
        self._path = site.find_path()
        self._resources = contextlib.ExitStack()
        self._copies: dict[bool, Copy] = {}
        self._writes = self._reads = site.live(site.old)
        self._probe = Request("GET", "/", headers=(("Host", site.origin.partition("://")[2]),))
        self._status = self._reads.send(self._probe).status
        self._is_rolled_back = False
        self.is_migrated = False
        self.requests = 0
        """The number of requests so far."""
        self.base_url = self._resources.enter_context(serving(self._choose, site.origin, headers))

    def describe(self, combination: Combination | None) -> str:
        return combination.describe(self._site.old, self._site.new) if combination else f"on {self._site.old} alone"

    def select(self, combination: Combination | None) -> None:
        """Route the next requests; None selects the stack's own tasks. Raises CopyFailed and OperationFailed."""
        if combination is None:
            self._writes = self._reads = self._site.live(self._site.old)
            return
        if not self.is_migrated:
            self._release.migrate()
            self.is_migrated = True
        # Even if it gets no request: some applications migrate when they start.
        new = self._copy(is_new=True)
        if combination is Combination.ROLLED_BACK and not self._is_rolled_back:
            self._release.update()
            self._release.rollback()
            self._is_rolled_back = True
            wait_until_serving(self._site.live(self._site.old), self._probe, self._status)
        is_restarted = combination is Combination.OLD_RESTARTED
        old = self._copy(is_new=False) if is_restarted else self._site.live(self._site.old)
        self._writes, self._reads = combination.choose(old, new)

    def close(self) -> None:
        self._resources.close()

    def _choose(self, request: Request) -> Upstream:
        self.requests += 1
        return (self._writes if request.is_write else self._reads).upstream

    def _copy(self, *, is_new: bool) -> Version:
        name = self._site.new if is_new else self._site.old
        if is_new not in self._copies:
            self._copies[is_new] = Copy(self._path, name, is_new=is_new)
            self._resources.callback(self._copies[is_new].close)
        try:
            self._copies[is_new].start()
            return self._copies[is_new].ready(self._probe, self._status)
        except CopyFailed as error:
            raise CopyFailed(f"{name} does not start after the migration: {error}") from None
