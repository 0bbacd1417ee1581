"""Everything before the release: records a visit, chooses the methods, and runs their controls on the old version."""

from __future__ import annotations

import contextlib
import dataclasses
import time
from collections.abc import Iterator, Sequence

from pytest_swarm.audits.combinations import Combination, Outcome
from pytest_swarm.audits.replay import Notice, ReplayCode
from pytest_swarm.audits.skew import Method
from pytest_swarm.load.settings import LoadSettings
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.skew.core.backend import CopyFailed
from pytest_swarm.skew.core.logged_errors import logged_errors
from pytest_swarm.skew.core.plan import Choices, plan
from pytest_swarm.skew.core.replays import Replays
from pytest_swarm.skew.core.reruns import CONTROL_RUNS, Reruns
from pytest_swarm.skew.core.stages import Pair, Stages
from pytest_swarm.skew.core.stored_data import StoredData
from pytest_swarm.skew.core.tally import Tally
from pytest_swarm.skew.core.trials import Trials, recorded_trial
from pytest_swarm.skew.replay import as_load, asset_check
from pytest_swarm.skew.replay.comparison import Judgement
from pytest_swarm.skew.replay.control import MAX_STEP_SECONDS
from pytest_swarm.skew.replay.destructive import is_destructive
from pytest_swarm.skew.replay.matrix import notice
from pytest_swarm.skew.replay.messages import Request
from pytest_swarm.skew.replay.proxy import serving
from pytest_swarm.skew.replay.recording import NothingRecorded, Recorder, Sources, visit
from pytest_swarm.skew.replay.replayer import Attempt, Replayer, Routing, Send
from pytest_swarm.skew.replay.steps import MAX_ROUTES, Step, around_writes, is_logged_in, secrets_of, steps_of
from pytest_swarm.skew.replay.suite import SuiteRun
from pytest_swarm.skew.replay.versions import Probe, Version
from swarm_loadgen.masking import Mask


@dataclasses.dataclass(frozen=True)
class Visit:
    """What the old version was sent. `tests` is the run of the sources' command."""

    recorder: Recorder
    seconds: float
    sources: Sources = dataclasses.field(default_factory=Sources)
    tests: SuiteRun | None = None


@dataclasses.dataclass(frozen=True, kw_only=True)
class Control:
    """What the old version does alone, and the methods that compare each combination with that."""

    visit: Visit
    workload: LoadSettings
    """The recording as a load."""
    combinations: Sequence[Combination]
    tally: Tally
    reruns: Reruns | None
    replays: Replays | None
    replay_reason: str
    stored: StoredData | None
    """None outside a disposable stack, where other clients change the data."""
    assets: Sequence[Request]
    notices: Sequence[Notice]
    mask: Mask
    seconds: float

    @property
    def methods(self) -> list[Reruns | Replays]:
        return [each for each in (self.reruns, self.replays) if each is not None]

    @property
    def is_logged_in(self) -> bool:
        return is_logged_in(self.visit.recorder.exchanges)


@contextlib.contextmanager
def recording(stages: Stages, workload: LoadSettings, recorder: Recorder) -> Iterator[str]:
    """Yield the base URL of a proxy that records the requests to the old version."""
    old, headers = stages.live(), tuple(workload.headers.items())
    stages.start_early(Combination.SECOND_TASK)
    with serving(lambda _: old.upstream, stages.backend.origin, headers, recorder, recorder.screen) as base_url:
        yield base_url


def record(stages: Stages, sources: Sources, workload: LoadSettings, progress: Progress) -> Visit:
    """Record what the sources send. Raises NothingRecorded."""
    recorder, started = Recorder(sources.scope), time.monotonic()
    progress("recording a visit to the old version")
    with progress.durations.of("recording"), recording(stages, workload, recorder) as base_url:
        tests = visit(sources, base_url, recorder, progress, stages.backend.run_tests)
    return Visit(recorder, time.monotonic() - started, sources, tests)


def establish(
    stages: Stages, visited: Visit, workload: LoadSettings, rate: float | None, choices: Choices, progress: Progress
) -> Control:
    """Run the controls. `rate` is that of the load, if the user has chosen it. Raises NothingRecorded."""
    backend, old, tally, started = stages.backend, stages.live(), Tally(), time.time()
    replayer, notices = _replayer(visited.recorder, stages)
    replayer.status_only, steps = workload.status_only, list(replayer.expected)
    if read := next(
        (
            each
            for each in steps
            if not each.is_write and 0 < each.response.status < 400 and not is_destructive(each.request)
        ),
        None,
    ):
        stages.probe = Probe(read.request, read.response.status)
    combinations = plan(backend.layout, choices, has_writes=any(each.is_write for each in steps))
    reruns, reason = None, _why_not_rerun(visited, stages, choices, combinations, progress)
    if visited.tests is not None and reason is None:
        trials = Trials(visited.sources, backend, tuple(workload.headers.items()), visited.tests, steps[0].public)
        reruns = Reruns(trials, recorded_trial(visited.tests, visited.recorder.exchanges), old, tally, replayer.mask)
        reason = _why_also_replay(reruns, choices)
        reruns = reruns if reruns.counted else None
    replays, is_asked = None, visited.sources.explore_seconds or visited.sources.has_visits
    if reruns is None or reason or is_asked:
        progress("replaying the recording on the old version")
        try:
            replays = Replays(replayer, stages, tally, can_log_in=visited.recorder.scope.allow_writes)
        except NothingRecorded as error:
            if reruns is None or is_asked:
                raise
            notices.append(notice(ReplayCode.RECORDING_LIMITED, limit=f"nothing was replayed: {error}"))
    captured = as_load.capture(replayer, replays.control.attempts if replays else _as_recorded(steps, reruns), old.send)
    assets = _served_assets(list(visited.recorder.assets.values()), old.send, replayer.mask, notices)
    methods = [each for each in (reruns, replays) if each]
    stored = StoredData(backend, tally, status_only=workload.status_only) if backend.layout.is_disposable else None
    try:
        if stored and not stages.alone:
            # This comes first, because further runs may end the sessions of the control.
            stored.compare_tasks([each for method in methods for each in method.reads()], old, stages.twin())
            twin = _compare_tasks(stages, methods, tally)
            assets = asset_check.served(assets, twin.send)
    except CopyFailed as error:
        stages.alone = f"a second task of the old version did not start: {error}"
    if backend.layout.is_disposable:  # while the second task still has its log
        tally.excused |= logged_errors(backend.logs(started - visited.seconds)).keys()
    if not stages.alone and not stages.remove_twin():
        stages.alone = "no request reached a copy of a service that the release changes"
    if stages.alone and replays and any(each.is_login for each in steps):
        replayer.replay(around_writes(replays.control.steps), Routing(old.send, old.send))
    # Verified after other logins, which may end the session of the load.
    routes = as_load.verified(replayer, captured, old.send)
    return Control(
        visit=visited,
        workload=as_load.with_routes(workload, routes, rate, replayer.mask.values),
        combinations=combinations,
        tally=tally,
        reruns=reruns,
        replays=replays,
        replay_reason=(reason or "") if replays else "",
        stored=stored,
        assets=assets,
        notices=notices,
        mask=replayer.mask,
        seconds=time.time() - started,
    )


def _served_assets(recorded: Sequence[Request], old: Send, mask: Mask, notices: list[Notice]) -> list[Request]:
    """Return the assets that the old version serves again, and add a notice of the others."""
    served = asset_check.served(recorded, old)
    if failing := [each for each in recorded if each not in served]:
        example = asset_check.shown(failing[0].path, mask)
        notices.append(notice(ReplayCode.ASSETS_FAIL_ON_OLD, count=len(failing), total=len(recorded), example=example))
    return served


def _replayer(recorder: Recorder, stages: Stages) -> tuple[Replayer, list[Notice]]:
    """Return a replayer of the recording's steps, and notes on what they leave out."""
    recorded, limits = recorder.exchanges, list(recorder.limits)
    exchanges = [each for each in recorded if recorder.scope.allow_writes or not each[0].is_write]
    if not recorded:
        raise NothingRecorded("no request was recorded: send requests to the recording's base URL")
    secrets = secrets_of(recorded)
    stages.backend.confidential.update(secrets)
    steps, beyond = steps_of(exchanges)
    limits += [f"{beyond} routes beyond the first {MAX_ROUTES} were not replayed"] * bool(beyond)
    notices = [
        notice(ReplayCode.WRITES_NOT_REPLAYED, count=count) for count in [len(recorded) - len(exchanges)] if count
    ]
    notices += [notice(ReplayCode.RECORDING_LIMITED, limit=each) for each in limits]
    return Replayer(steps, Mask.of(secrets), stages.backend.origin, recorder.scope), notices


def _why_not_rerun(
    visited: Visit, stages: Stages, choices: Choices, combinations: Sequence[Combination], progress: Progress
) -> str | None:
    """Return None if the tests are to be rerun, and "" if it is evident why they are not."""
    if visited.tests is None or choices.method is Method.REPLAY:
        return ""
    if not stages.backend.layout.is_disposable:
        return "tests are repeated only in a disposable stack"
    runs = CONTROL_RUNS - 1 + sum(each in choices.combinations for each in combinations)
    seconds = runs * visited.tests.seconds
    if choices.method is None and seconds > choices.rerun_seconds:
        return f"{runs} more runs would take {seconds:.0f} s, and --rerun-time allows {choices.rerun_seconds:g} s"
    progress(f"the tests took {visited.tests.seconds:.0f} s: {runs} more runs will take about {seconds:.0f} s")
    return None


def _why_also_replay(reruns: Reruns, choices: Choices) -> str:
    """Raises NothingRecorded if no test counts, and the user has ruled out a replay."""
    if not reruns.counted:
        if choices.method is Method.RERUN:
            raise NothingRecorded(
                "no test passes twice on the old version: make them repeatable, or remove --skew-method"
            )
        return "no test passes twice on the old version"
    count = 0 if choices.method is Method.RERUN else len(reruns.not_repeating)
    return f"{count} of the tests {'passes' if count == 1 else 'pass'} only once" if count else ""


def _as_recorded(steps: Sequence[Step], reruns: Reruns | None) -> list[Attempt]:
    """Return the recorded requests that a load may send beside the tests: not those to what the tests delete."""
    served = reruns.control[-1].served if reruns else ()
    destructive = [each.request for each in served if is_destructive(each.request)]
    deleted = {
        each.path if each.method == "DELETE" else each.path.rstrip("/").rpartition("/")[0] for each in destructive
    }
    return [
        Attempt(each, each.request, each.response, Judgement(Outcome.PASSED))
        for each in steps
        if each.response.status and each.response.finished - each.response.started <= MAX_STEP_SECONDS
        if not is_destructive(each.request) and each.request.path.rstrip("/") not in deleted - {""}
    ]


def _compare_tasks(stages: Stages, methods: Sequence[Reruns | Replays], tally: Tally) -> Version:
    """Run each method across two tasks of the old version, and return the second one. Raises CopyFailed."""
    pair = Pair(stages.live(), stages.twin())
    for method in methods:
        found = method.compare_tasks(pair)
        # A rejection may only show that the sessions are in memory, which a sticky proxy handles.
        errors = {each: one for each, one in found.items() if one.status is not None and not 0 < one.status < 500}
        if stages.backend.layout.has_overlap:
            tally.add(Combination.SECOND_TASK, errors)
    return pair.new
