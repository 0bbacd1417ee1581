"""The stages of a replay around a release: record, control, and one pass for each combination of versions."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator, Sequence

from pytest_swarm.audits.collection import Audits
from pytest_swarm.audits.replay import Combination, MissingAsset, Notice, ReplayAudit, ReplayCode
from pytest_swarm.load.settings import LoadSettings
from pytest_swarm.replay import as_load, asset_check
from pytest_swarm.replay.control import establish_control
from pytest_swarm.replay.copies import START_SECONDS, Copy, CopyFailed, RequestPath
from pytest_swarm.replay.explorer import Scope
from pytest_swarm.replay.matrix import Matrix, control_problem, notice
from pytest_swarm.replay.messages import Request
from pytest_swarm.replay.proxy import serving
from pytest_swarm.replay.recording import NothingRecorded, Recorder, Sources, visit
from pytest_swarm.replay.replayer import Attempt, Replayer, Routing, in_time
from pytest_swarm.replay.sites import Site
from pytest_swarm.replay.steps import MAX_ROUTES, Step, around_writes, is_logged_in, secrets_of, steps_of
from pytest_swarm.replay.versions import Version, wait_until_serving
from pytest_swarm.runtime.progress import Progress
from swarm_loadgen.masking import Mask


class SkewCheck:
    """Call `prepare` (or `recording` and `establish`) before the load, the `after_` methods during it, and `close`."""

    def __init__(self, site: Site, progress: Progress, *, allow_writes: bool) -> None:
        self._site = site
        self._progress = progress
        self._allow_writes = allow_writes
        self._recorder = Recorder(Scope(allow_writes))
        self._copies = contextlib.ExitStack()
        self._path: RequestPath | None = None
        self._twin: Copy | None = None
        self._new: Copy | None = None
        self._notices: list[Notice] = []
        self._passes: dict[Combination, list[Attempt]] = {}
        self._missing_assets: list[MissingAsset] = []
        self._restart_failure = ""
        self._seconds = self._recording_seconds = 0.0

    def prepare(self, sources: Sources, workload: LoadSettings, rate: float | None) -> LoadSettings:
        """Record what the sources send, and return what `establish` does."""
        self._progress("recording a visit to the old version")
        with self.recording(workload) as base_url:
            visit(sources, base_url, self._recorder, self._progress)
        return self.establish(workload, rate)

    @contextlib.contextmanager
    def recording(self, workload: LoadSettings) -> Iterator[str]:
        """Yield the base URL of a proxy that records the requests to the old version."""
        started, old = time.monotonic(), self._site.live(self._site.old)
        self._start_twin()
        headers, recorder = tuple(workload.headers.items()), self._recorder
        proxy = serving(lambda _: old.upstream, self._site.origin, headers, recorder, recorder.screen)
        with self._progress.durations.of("recording"), proxy as base_url:
            yield base_url
        self._recording_seconds += time.monotonic() - started

    def establish(self, workload: LoadSettings, rate: float | None) -> LoadSettings:
        """Establish the control, and return the recording as a load. Raises NothingRecorded."""
        steps, old = self._steps(), self._site.live(self._site.old)
        self._replayer.status_only = workload.status_only
        with self._timed("replaying the recording on the old version"):
            self._control = establish_control(self._replayer, steps, old.send, can_log_in=self._allow_writes)
            if problem := control_problem(self._control, self._replayer.mask):
                raise NothingRecorded(ReplayCode[problem.code](**problem.params).message)
            self._matrix = Matrix(self._control, self._replayer.mask)
            captured = as_load.capture(self._replayer, self._control.attempts, old.send)
            self._on_copies = self._split = self._control.steps
            self._assets = asset_check.served(self._recorder.assets.values(), old.send)
            if self._twin is not None:
                self._compare_with_twin(self._twin, old)
                self._twin.close()
            if self._path is None and any(each.is_login for each in steps):
                self._replayer.replay(around_writes(self._control.steps), Routing(old.send, old.send))
            # Verified after another replay, whose login may end the session of the load.
            routes = as_load.verified(self._replayer, captured, old.send)
            return as_load.with_routes(workload, routes, rate, self._replayer.mask.values)

    def after_migration(self) -> None:
        with self._timed("replaying the recording on both versions"):
            new = self._start_new()
            old = self._site.live(self._site.old)
            self._replay(Combination.OLD, self._control.steps, old, new or old)
            if new is None or self._path is None:
                return
            self._replay(Combination.NEW, self._on_copies, old, new)
            # The new version has now written whatever may keep the old one from starting.
            with contextlib.closing(Copy(self._path, self._site.old, is_new=False)) as restarted:
                with contextlib.suppress(CopyFailed):  # the next call reports it
                    restarted.start()
                if any(each.is_write for each in self._split):
                    self._replay(Combination.NEW_WRITES, self._split, old, new)
                    # The new version has already read the lists that the old one wrote to.
                    self._replay(Combination.OLD_WRITES, around_writes(self._split), old, new)
                self._replay_on_restarted(restarted, new)

    def after_update(self) -> None:
        if Combination.NEW not in self._passes:
            with self._timed("replaying the recording on the new version"):
                new = self._site.live(self._site.new)
                wait_until_serving(new, *self._probe())
                self._replay(Combination.NEW, self._control.steps, new, new)

    def after_rollback(self) -> None:
        with self._timed("replaying the recording after the rollback"):
            old, new = self._site.live(self._site.old), None
            wait_until_serving(old, *self._probe())
            if self._new is not None:
                with contextlib.suppress(CopyFailed):
                    new = self._new.ready(*self._probe(), timeout=0)
            self._replay(Combination.ROLLED_BACK, self._control.steps, old, new or old)

    def audits(self) -> Audits:
        audit = ReplayAudit(
            old=self._site.old,
            new=self._site.new,
            combinations=self._matrix.combinations,
            routes=self._matrix.routes(),
            failures=self._matrix.failures,
            excluded=self._matrix.excluded(),
            restart_failure=self._replayer.mask(self._restart_failure),
            missing_assets=self._missing_assets,
            is_logged_in=is_logged_in(self._recorder.exchanges),
            notices=[*self._matrix.notices(), *self._notices],
            recording_seconds=self._recording_seconds,
            seconds=self._seconds,
        )
        return Audits(replay=audit)

    def close(self) -> None:
        self._copies.close()

    @contextlib.contextmanager
    def _timed(self, step: str) -> Iterator[None]:
        started = time.monotonic()
        self._progress(step)
        with self._progress.durations.of(step):
            yield
        self._seconds += time.monotonic() - started

    def _steps(self) -> list[Step]:
        recorded, limits = self._recorder.exchanges, self._recorder.limits
        if not recorded:
            raise NothingRecorded("no request was recorded: send requests to the recording's base URL")
        secrets = secrets_of(recorded)
        self._site.confidential.update(secrets)
        exchanges = [each for each in recorded if self._allow_writes or not each[0].is_write]
        if len(exchanges) < len(recorded):
            self._notices.append(notice(ReplayCode.WRITES_NOT_REPLAYED, count=len(recorded) - len(exchanges)))
        steps, beyond = steps_of(exchanges)
        if beyond:
            limits[f"{beyond} routes beyond the first {MAX_ROUTES} were not replayed"] = None
        self._notices += [notice(ReplayCode.RECORDING_LIMITED, limit=each) for each in limits]
        self._replayer = Replayer(steps, Mask.of(secrets), self._site.origin, self._recorder.scope)
        return steps

    def _start_twin(self) -> None:
        """Start a second copy of the old version. It shows what fails between any two tasks, whatever their version."""
        if self._site.find_path is None or self._twin is not None:
            return
        try:
            self._path = self._site.find_path()
            twin = self._copies.enter_context(contextlib.closing(Copy(self._path, self._site.old, is_new=False)))
            twin.start()
        except CopyFailed as error:
            self._run_alone(str(error))
        else:
            self._twin = twin

    def _compare_with_twin(self, copy: Copy, old: Version) -> None:
        steps = self._control.steps
        try:
            twin = copy.ready(*self._probe(), timeout=START_SECONDS / 2)
        except CopyFailed as error:
            self._run_alone(f"a second task of the old version did not start: {error}")
            return
        attempts = self._replayer.replay(steps, Routing(old.send, twin.send))
        attempts += self._replayer.replay(around_writes(steps), Routing(twin.send, old.send))
        self._assets = asset_check.served(self._assets, twin.send)
        if not copy.was_reached():
            self._run_alone("no request reached a copy of a service that the release changes")
        elif local := {each.step for each in attempts if not each.is_good}:
            self._split = [each for each in steps if each not in local]
            alone = self._replayer.replay(steps, Routing(twin.send, twin.send))
            self._on_copies = [each.step for each in alone if each.is_good]
            # A step that fails on the twin alone, too, has only stopped repeating.
            if count := len({each.name for each in local.intersection(self._on_copies)}):
                self._notices.append(notice(ReplayCode.LOCAL_STATE, count=count))

    def _start_new(self) -> Version | None:
        """This also migrates, if the application does that when it starts."""
        if self._path is None:
            return None
        copy = self._copies.enter_context(contextlib.closing(Copy(self._path, self._site.new, is_new=True)))
        try:
            copy.start()
            new = copy.ready(*self._probe())
        except CopyFailed as error:
            copy.close()
            self._run_alone(f"{self._site.new} did not start beside the old version: {error}")
            return None
        self._new = copy
        return new

    def _replay_on_restarted(self, copy: Copy, new: Version) -> None:
        try:
            copy.start()
            restarted = copy.ready(*self._probe())
        except CopyFailed as error:
            if error.has_exited:
                self._restart_failure = str(error)
            else:
                self._notices.append(notice(ReplayCode.RESTART_UNTESTED, reason=str(error)))
        else:
            self._replay(Combination.OLD_RESTARTED, self._on_copies, restarted, new)

    def _run_alone(self, reason: str) -> None:
        self._path = None
        self._notices.append(notice(ReplayCode.NOT_SIDE_BY_SIDE, reason=reason))

    def _probe(self) -> tuple[Request, int]:
        """Return a harmless request, and its status on the old version."""
        read = next((each for each in self._control.steps if not each.is_write), None)
        host = ("Host", self._site.origin.partition("://")[2])
        return (read.request, read.response.status) if read else (Request("GET", "/", headers=(host,)), 404)

    def _replay(self, name: Combination, steps: Sequence[Step], old: Version, new: Version) -> None:
        """`old` and `new` are the same if only one version runs."""
        self._progress.update(f"replaying {len(steps)} requests {name.describe(self._site.old, self._site.new)}")
        writes, reads = name.choose(old, new)
        attempts = self._replayer.replay(
            steps, Routing(writes.send, reads.send, {old.send: new.send, new.send: old.send})
        )
        if name in (Combination.OLD_RESTARTED, Combination.ROLLED_BACK):
            attempts += self._read_new_data(reads)
        if name is Combination.NEW:
            found = asset_check.missing(self._assets, new.send, None if old is new else old.send, self._replayer.mask)
            self._missing_assets = list(dict.fromkeys(found))
        self._passes[name] = attempts
        self._matrix.add(name, attempts, writes, reads)

    def _read_new_data(self, old: Version) -> Iterator[Attempt]:
        """Read what the new version created. It may have been deleted since, so only a server error counts."""
        for each in in_time(self._passes.get(Combination.NEW, ())):
            if each.is_good and not each.step.is_write and each.request.target != each.step.request.target:
                tries = (self._replayer.judged(each.step, each.request, old.send) for _ in range(2))
                if all((last := attempt).response.status >= 500 for attempt in tries):
                    yield last
