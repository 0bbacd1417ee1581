"""The fixtures `record` and `version_switch`: version skew in tests."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from types import TracebackType
from typing import Self, Unpack

import pytest

from pytest_swarm.audits.replay import Combination
from pytest_swarm.cluster.service import Service
from pytest_swarm.load.node_targets import published_port, resolve_url
from pytest_swarm.load.proxy_route import wait_for_route
from pytest_swarm.load.settings import LoadOptions, LoadSettings, parse_settings
from pytest_swarm.measure.release_change import ReleaseChange
from pytest_swarm.plugin.load import Load, LoadRun, prepare_run
from pytest_swarm.plugin.markers import CONTROL, HAS_PASSED_KEY, VERSION_SKEW
from pytest_swarm.plugin.run import apply_change
from pytest_swarm.providers.local import Cluster
from pytest_swarm.replay.sites import Site, stack_site
from pytest_swarm.replay.skew_check import SkewCheck
from pytest_swarm.replay.switch import Switch
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.stack.release import Release

__tracebackhide__ = is_expected
_DEFAULT_RATE = 20.0


class Recording:
    """A visit to the old version. Inside the `with` block, send requests to `base_url` with any HTTP client."""

    def __init__(
        self, load: Load, release: Release, through: Service | None, settings: LoadOptions, allow_writes: bool
    ) -> None:
        self._load = load
        self._release = release
        self._through = through
        self._rate = settings.get("rate")
        self._workload = parse_settings({"targets": "all-nodes", **settings, "rate": self._rate or _DEFAULT_RATE})
        site = _site_of(release, through, self._workload)
        allow_writes = allow_writes or isinstance(release.swarm, Cluster)
        self._check = SkewCheck(site, release.swarm.progress, allow_writes=allow_writes)
        self._proxy = contextlib.ExitStack()
        self.base_url: str = ""
        """The address of the recording proxy, such as http://127.0.0.1:40123."""

    def __enter__(self) -> Self:
        self.base_url = self._proxy.enter_context(self._check.recording(self._workload))
        return self

    def __exit__(self, kind: object, error: BaseException | None, trace: TracebackType | None) -> None:
        self._proxy.close()

    def replay(self, *, hold: float = 0.0, rollback: bool = False) -> LoadRun:
        """Apply the release with the recording as its load, and replay it against each combination of versions.

        `run.result.audits.replay` has the matrix. Raises NothingRecorded, and the errors of `load` and the release.
        """
        with contextlib.closing(self._check) as check:
            workload = check.establish(self._workload, self._rate)
            run = prepare_run(self._load, self._release.services[self._release.main], workload, self._through)
            apply_change(run, ReleaseChange(self._release, hold, rollback, check).apply)
        return run

    def close(self) -> None:
        """Remove the copies of the services. The fixture does this at the end of the test."""
        self._check.close()


class Record:
    """The `record` fixture: call it with a prepared release to get a recording."""

    def __init__(self, load: Load, cleanup: contextlib.ExitStack) -> None:
        self._load = load
        self._cleanup = cleanup

    def __call__(
        self,
        release: Release,
        *,
        through: Service | None = None,
        allow_writes: bool = False,
        **settings: Unpack[LoadOptions],
    ) -> Recording:
        """Prepare a recording. On an existing swarm, writes are replayed only with `allow_writes`."""
        recording = Recording(self._load, release, through, settings, allow_writes)
        return self._cleanup.enter_context(contextlib.closing(recording))


class VersionSwitch:
    """The `version_switch` fixture: sends the requests of tests marked `version_skew` to the chosen versions."""

    def __init__(self, cleanup: contextlib.ExitStack) -> None:
        self._cleanup = cleanup
        self._switch: Switch | None = None

    def serve(self, release: Release, *, through: Service | None = None, **settings: Unpack[LoadOptions]) -> str:
        """Return the base URL for a prepared release. `url`, `port`, `scheme` and `headers` work as in `load`."""
        workload = parse_settings(settings)
        switch = Switch(release, _site_of(release, through, workload), tuple(workload.headers.items()))
        self._switch = self._cleanup.enter_context(contextlib.closing(switch))
        return switch.base_url

    @contextlib.contextmanager
    def _selected(self, name: str, item: pytest.Item) -> Iterator[None]:
        """Route the requests of one test. Tests without the marker get the stack's own tasks."""
        switch, combination = self._switch, None if name == CONTROL else Combination(name)
        if switch is None:
            pytest.fail(f"the marker {VERSION_SKEW} needs a base_url that returns version_switch.serve(release)", False)
        if combination is None and switch.is_migrated:
            pytest.skip("the control must run before the migration: keep pytest's order of tests")
        switch.select(combination)
        item.add_report_section("setup", "versions", f"This test ran {switch.describe(combination)}.")
        before = switch.requests
        try:
            yield
        finally:
            switch.select(None)
        if switch.requests == before and item.stash.get(HAS_PASSED_KEY, False):
            pytest.fail("the test sent no request to base_url, so it tested no version", False)


def _site_of(release: Release, through: Service | None, workload: LoadSettings) -> Site:
    """Raises BadLoad if the service that receives the requests publishes no such port."""
    swarm, measured = release.swarm, release.services[release.main]
    entrance = through or measured
    workload = resolve_url(swarm, entrance, workload)
    published_port(entrance, workload.port)
    wait_for_route(swarm, measured, entrance, workload)
    return stack_site(release, entrance, workload)
