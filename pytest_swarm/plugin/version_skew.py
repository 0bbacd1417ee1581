"""The fixtures `record` and `version_switch`: version skew in tests."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator
from types import TracebackType
from typing import Self, Unpack

import pytest

from pytest_swarm.analysis.audits.release.combinations import Combination
from pytest_swarm.analysis.load_settings.keywords import LoadOptions
from pytest_swarm.analysis.load_settings.settings import parse_settings
from pytest_swarm.checks.release.plan import Choices
from pytest_swarm.checks.release.probes.replay.explorer import Scope
from pytest_swarm.checks.release.probes.replay.recording import Recorder
from pytest_swarm.checks.release.schedules.side_by_side.control import Visit, recording
from pytest_swarm.checks.release.schedules.side_by_side.entry import prepare_check
from pytest_swarm.checks.release.schedules.side_by_side.switch import Switch
from pytest_swarm.checks.release.stages.stages import Stages
from pytest_swarm.checks.release.stages.swarm.backend import SwarmBackend
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.load.keyword_files import with_files_read
from pytest_swarm.plugin.load import Load, LoadRun
from pytest_swarm.plugin.markers import CONTROL, HAS_PASSED_KEY, LAST_REQUESTS_KEY, VERSION_SKEW
from pytest_swarm.runtime.arguments import reads_arguments
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.values import Duration
from pytest_swarm.stack.release import Release
from pytest_swarm.stack.release_change import ReleaseChange

__tracebackhide__ = is_expected
_DEFAULT_RATE = 20.0


@reads_arguments
class Recording:
    """A visit to the old version. Inside the `with` block, send requests to `base_url` with any HTTP client."""

    def __init__(
        self, load: Load, release: Release, through: Service | None, settings: LoadOptions, allow_writes: bool
    ) -> None:
        self._load = load
        self._release = release
        self._through = through
        self._rate = settings.get("rate")
        self._workload = parse_settings(
            {"targets": "all-nodes", **with_files_read(settings), "rate": self._rate or _DEFAULT_RATE}
        )
        self._backend = SwarmBackend(release, through, self._workload)
        self._stages = Stages(self._backend)
        self._recorder = Recorder(Scope(allow_writes or isinstance(release.swarm, Cluster)))
        self._proxy = contextlib.ExitStack()
        self._seconds = 0.0
        self.base_url: str = ""
        """The address of the recording proxy, such as http://127.0.0.1:40123."""

    def __enter__(self) -> Self:
        self._seconds -= time.monotonic()
        self.base_url = self._proxy.enter_context(recording(self._stages, self._workload, self._recorder))
        return self

    def __exit__(self, kind: object, error: BaseException | None, trace: TracebackType | None) -> None:
        self._proxy.close()
        self._seconds += time.monotonic()

    def replay(self, *, hold: Duration = 0.0, rollback: bool = False) -> LoadRun:
        """Apply the release with the recording as its load, and replay it against each combination of versions.

        Args:
            hold: How long half of each service's tasks run the new version before the update goes on.
            rollback: Also roll the release back, and replay the recording then.

        Returns:
            The ended run. Its `result.audits.replay` has the result of each route in each combination.

        Raises:
            NothingRecorded: The visit gave nothing to replay.
            BudgetBroken: The run exceeded the test's loss budget.
            InvalidRun: The run proves nothing.

        Examples:
            ```python
            import requests


            def test_old_requests_still_work(swarm, record):
                stack = swarm.deploy_stack("compose.yml")
                with record(stack.prepare_release("shop:3")) as recording:
                    requests.get(f"{recording.base_url}/", timeout=10)
                run = recording.replay(rollback=True)
                assert run.result.audits.replay.headline() == "", run.explain()
            ```
        """
        release = self._release
        self._backend.hold = hold
        with contextlib.closing(self._stages) as stages:
            visit = Visit(self._recorder, self._seconds)
            progress = release.swarm.progress
            check, control = prepare_check(stages, visit, self._workload, self._rate, Choices(rollback), progress)
            run = self._load.prepare(release.services[release.main], control.workload, self._through)
            run.apply_change(ReleaseChange(check.run, check.outcome).apply)
        return run

    def close(self) -> None:
        """Remove the copies of the services. The fixture does this at the end of the test."""
        self._stages.close()


@reads_arguments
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
        """Prepare a recording of the requests that the `with` block sends to the old version.

        Args:
            release: The result of `Stack.prepare_release`, which the replay applies.
            through: A proxy that receives the requests and forwards them to the application.
            allow_writes: Also replay requests that may write on an existing swarm. A local cluster always replays them.
            **settings: Any setting of `load`, such as `url`, `headers` or `rate`.

        Raises:
            BadLoad: A setting is invalid.

        Examples:
            ```python
            import requests


            def test_old_requests_still_work(swarm, record):
                stack = swarm.deploy_stack("compose.yml")
                with record(stack.prepare_release("shop:3")) as recording:
                    requests.get(f"{recording.base_url}/", timeout=10)
                run = recording.replay(rollback=True)
                assert run.result.audits.replay.headline() == "", run.explain()
            ```
        """
        recording = Recording(self._load, release, through, settings, allow_writes)
        return self._cleanup.enter_context(contextlib.closing(recording))


@reads_arguments
class VersionSwitch:
    """The `version_switch` fixture: sends the requests of tests marked `version_skew` to the chosen versions."""

    def __init__(self, cleanup: contextlib.ExitStack) -> None:
        self._cleanup = cleanup
        self._switch: Switch | None = None

    def serve(self, release: Release, *, through: Service | None = None, **settings: Unpack[LoadOptions]) -> str:
        """Return the base URL at which the tests marked `version_skew` reach each combination of a release's versions.

        Args:
            release: The result of `Stack.prepare_release`. Its steps are taken as the combinations need them.
            through: A proxy that receives the requests and forwards them to the application.
            **settings: Any setting of `load`. No load runs, so only those apply that say how to reach the site, such as
                `url`, `port`, `scheme` and `headers`.

        Examples:
            ```python
            import pytest
            import requests


            @pytest.fixture(scope="session")
            def base_url(swarm, version_switch):
                stack = swarm.deploy_stack("compose.yml")
                return version_switch.serve(stack.prepare_release("shop:3"))


            @pytest.mark.version_skew
            def test_order(base_url):
                assert requests.post(f"{base_url}/orders", {"item": "tea", "address": "1 Main Street"}, timeout=10).ok
            ```
        """
        workload = parse_settings(with_files_read(settings))
        switch = Switch(SwarmBackend(release, through, workload), tuple(workload.headers.items()))
        self._switch = self._cleanup.enter_context(contextlib.closing(switch))
        return switch.base_url


@contextlib.contextmanager
def selected(switch: Switch | None, name: str, item: pytest.Item) -> Iterator[None]:
    """Route the requests of one test. Tests without the marker get the stack's own tasks."""
    combination = None if name == CONTROL else Combination(name)
    if switch is None:
        pytest.fail(
            f"the marker {VERSION_SKEW} needs a base_url that returns the URL from compose_switch or version_switch",
            False,
        )
    if combination is None and switch.is_migrated:
        pytest.skip("the control must run before the migration: keep pytest's order of tests")
    if combination is not None and not switch.occurs(combination):
        pytest.skip("the release changes no worker or back end that this combination would mix")
    switch.select(combination)
    item.add_report_section("setup", "versions", f"This test ran {switch.describe(combination)}.")
    item.stash[LAST_REQUESTS_KEY] = switch.last_requests
    try:
        yield
    finally:
        requests = switch.requests
        if combination is not None:
            switch.note_test(
                item.nodeid.partition("[")[0], combination, is_judged=item.stash.get(HAS_PASSED_KEY, False)
            )
        switch.select(None)
    if not requests and item.stash.get(HAS_PASSED_KEY, False):
        pytest.fail("the test sent no request to base_url, so it tested no version", False)


def require_evidence(switch: Switch | None, session: pytest.Session) -> None:
    """Fail a session that would pass, unless its marked tests have tested the release."""
    is_passing = not (session.testsfailed or session.exitstatus)
    if switch is not None and is_passing and (missing := switch.missing_evidence()):
        pytest.fail(f"the release is unproven: {missing[0]}", False)
