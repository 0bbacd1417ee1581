"""Prepares the check before the release: records a visit, chooses the methods, and runs their controls."""

from __future__ import annotations

import contextlib
import dataclasses
import time
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.audits.release.combinations import Combination, Outcome
from pytest_swarm.analysis.audits.release.observations import Weight
from pytest_swarm.analysis.audits.release.replay import Notice, ReplayCode
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.checks.release.judging.symptoms import VersionAge
from pytest_swarm.checks.release.observers.logged_errors import logged_errors
from pytest_swarm.checks.release.plan import Choices, plan
from pytest_swarm.checks.release.probes.replay import as_load, asset_check
from pytest_swarm.checks.release.probes.replay.comparison import ReplayResult
from pytest_swarm.checks.release.probes.replay.control import MAX_STEP_SECONDS, around_writes
from pytest_swarm.checks.release.probes.replay.destructive import deleted_path, is_destructive
from pytest_swarm.checks.release.probes.replay.json_fields import fields_in
from pytest_swarm.checks.release.probes.replay.matrix import notice
from pytest_swarm.checks.release.probes.replay.recording import NothingRecorded, Recorder, Sources, visit
from pytest_swarm.checks.release.probes.replay.replayer import Attempt, Replayer, ReplayRouting, Send
from pytest_swarm.checks.release.probes.replay.replays import Replays
from pytest_swarm.checks.release.probes.replay.steps import MAX_ROUTES, ReplayStep, is_logged_in, secrets_of, steps_of
from pytest_swarm.checks.release.probes.replay.stored_data import StoredData
from pytest_swarm.checks.release.probes.suite.intent import Intent
from pytest_swarm.checks.release.probes.suite.leftovers import Leftovers
from pytest_swarm.checks.release.probes.suite.reference import FreshStack, Reference
from pytest_swarm.checks.release.probes.suite.reruns import Reruns
from pytest_swarm.checks.release.probes.suite.traffic import ServedExchange
from pytest_swarm.checks.release.probes.suite.trials import Effort, SuiteTrials, Trial
from pytest_swarm.checks.release.probes.symptom_rows import SymptomRows
from pytest_swarm.checks.release.schedules.side_by_side.method_choice import MethodChoice, choose_methods
from pytest_swarm.checks.release.stages.proxy import serving
from pytest_swarm.checks.release.stages.runner.suite import Suite, SuiteRun
from pytest_swarm.checks.release.stages.stages import Pair, Stages
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.stack.client import asset_paths
from pytest_swarm.stack.client.messages import Request
from pytest_swarm.stack.client.versions import CopyFailed, Probe
from swarm_loadgen.masking import Mask


@dataclasses.dataclass(frozen=True)
class Visit:
    """The requests that the old version received. `tests` is the run of the sources' command."""

    recorder: Recorder
    seconds: float
    sources: Sources = dataclasses.field(default_factory=Sources)
    tests: SuiteRun | None = None


@dataclasses.dataclass(frozen=True)
class Resources:
    """What a check can use beyond its own stack: a fresh one, and the results of an earlier attempt."""

    fresh: FreshStack | None = None
    not_repeating: frozenset[str] = frozenset()
    """The tests that an earlier attempt has found to pass only once."""
    effort: Effort = dataclasses.field(default_factory=Effort)


@dataclasses.dataclass(frozen=True, kw_only=True)
class SkewControl:
    """The old version's behaviour without a release, and the methods that compare each combination with it."""

    visit: Visit
    workload: LoadSettings
    """The recording as a load."""
    send_load: Send
    """Sends a request of the load to the old version."""
    combinations: Sequence[Combination]
    rows: SymptomRows
    reference: Reference | None
    """The tests' results on the old version. None without tests, or outside a disposable stack."""
    intent: Intent | None
    """The new version's own tests, or None if it has none."""
    reruns: Reruns | None
    replays: Replays | None
    replay_reason: str
    has_tried_replay: bool
    stored: StoredData | None
    """The reads of old data. None outside a disposable stack, where other clients change the data."""
    assets: Sequence[Request]
    notices: Sequence[Notice]
    mask: Mask
    seconds: float

    @property
    def methods(self) -> list[Reruns | Replays]:
        return [method for method in (self.reruns, self.replays) if method is not None]

    @property
    def is_logged_in(self) -> bool:
        return is_logged_in(self.visit.recorder.exchanges)


@contextlib.contextmanager
def recording(stages: Stages, workload: LoadSettings, recorder: Recorder) -> Iterator[str]:
    """Yield the base URL of a proxy that records the requests to the old version."""
    old = stages.live()
    headers = tuple(workload.headers.items())
    stages.start_early(Combination.SECOND_TASK)
    with serving(lambda _: old.upstream, stages.backend.origin, headers, recorder, recorder.screen) as base_url:
        yield base_url


def record(stages: Stages, sources: Sources, workload: LoadSettings, progress: Progress) -> Visit:
    """Record what the sources send. Raises NothingRecorded."""
    recorder = Recorder(sources.scope)
    started = time.monotonic()

    def run_tests(suite: Suite, base_url: str) -> SuiteRun:
        """Run the tests, and clamp their times to this run, so that no test includes another source's requests."""
        begin = clock.now()
        run = stages.backend.run_tests(suite, base_url)
        end = clock.now()
        cases = [
            dataclasses.replace(case, started=max(case.started, begin), finished=min(case.finished, end))
            for case in run.cases
        ]
        return dataclasses.replace(run, cases=cases)

    progress("recording a visit to the old version")
    with progress.durations.of("recording"), recording(stages, workload, recorder) as base_url:
        tests = visit(sources, base_url, recorder, progress, run_tests)
    return Visit(recorder, time.monotonic() - started, sources, tests)


def establish(
    stages: Stages,
    visited: Visit,
    workload: LoadSettings,
    rate: float | None,
    choices: Choices,
    progress: Progress,
    resources: Resources | None = None,
) -> SkewControl:
    """Run the controls. `rate` is the load's rate, if the user has chosen it. Raises NothingRecorded."""
    backend = stages.backend
    old = stages.live()
    started = clock.now()
    replayer, recording_notices = _replayer(visited.recorder, stages)
    replayer.status_only = workload.status_only
    rows = SymptomRows(backend.layout, replayer.mask)
    steps = list(replayer.expected)
    if probe := _probe_among(steps):
        stages.probe = probe
    combinations = plan(backend.layout, choices, has_writes=any(step.is_write for step in steps))
    reference = _reference(stages, visited, workload, rows, replayer.mask, resources or Resources())
    intent = Intent(reference) if reference and visited.sources.old_folder else None
    choice = choose_methods(reference, old, choices, combinations, progress) if reference else _replay_only(visited)
    reruns = Reruns(reference, intent) if reference and choice.reruns else None
    replays, has_tried_replay, replay_notices = _replay_control(choice, visited, replayer, stages, rows, progress)

    attempts, send = _load_requests(steps, reruns, replays, old.send)
    captured = as_load.capture(replayer, attempts, old.send)
    assets, asset_notices = _served_assets(list(visited.recorder.assets.values()), old.send, replayer.mask)
    stored = None
    if backend.layout.is_disposable:
        stored = StoredData(backend, rows, status_only=workload.status_only)
        assets = _compare_tasks(stages, stored, reruns, replays, rows, assets)
        # The second task still has its log.
        rows.add_control(failed=logged_errors(backend.logs(started - visited.seconds)))
    _remove_second_task(stages, replayer, replays, old.send)
    # Verified after other logins, which may end the session of the load.
    routes = as_load.verified(replayer, captured, send)
    return SkewControl(
        visit=visited,
        workload=as_load.with_routes(workload, routes, rate, replayer.mask.values),
        send_load=send,
        combinations=combinations,
        rows=rows,
        reference=reference,
        intent=intent,
        reruns=reruns,
        replays=replays,
        replay_reason=choice.reason if replays else "",
        has_tried_replay=has_tried_replay,
        stored=stored,
        assets=assets,
        notices=[*recording_notices, *replay_notices, *asset_notices],
        mask=replayer.mask,
        seconds=clock.now() - started,
    )


def _probe_among(steps: Sequence[ReplayStep]) -> Probe | None:
    for step in steps:
        is_harmless = not step.is_write and not is_destructive(step.request)
        if is_harmless and 0 < step.response.status < 400:
            return Probe(step.request, step.response.status)
    return None


def _replay_only(visited: Visit) -> MethodChoice:
    reason = "tests are repeated only in a disposable stack" if visited.tests else ""
    return MethodChoice(reruns=False, replays=True, reason=reason)


class _ReplayControl(NamedTuple):
    replays: Replays | None
    was_tried: bool
    notices: Sequence[Notice] = ()


def _replay_control(
    choice: MethodChoice, visited: Visit, replayer: Replayer, stages: Stages, rows: SymptomRows, progress: Progress
) -> _ReplayControl:
    """Raises NothingRecorded, unless the reruns cover all sources."""
    is_required = bool(not choice.reruns or visited.sources.explore_seconds or visited.sources.has_visits)
    if not (is_required or choice.replays):
        return _ReplayControl(None, was_tried=False)
    progress("replaying the recording on the old version")
    try:
        replays = Replays(replayer, stages, rows, can_log_in=visited.recorder.scope.allow_writes)
    except NothingRecorded as error:
        if is_required:
            raise
        limited = notice(ReplayCode.RECORDING_LIMITED, limit=f"nothing was replayed: {error}")
        return _ReplayControl(None, was_tried=True, notices=[limited])
    return _ReplayControl(replays, was_tried=True)


def _remove_second_task(stages: Stages, replayer: Replayer, replays: Replays | None, old: Send) -> None:
    """Without a copy, the replay logs in again on the remaining task."""
    if stages.why_no_copy is None and not stages.remove_twin():
        stages.why_no_copy = "no request reached a copy of a service that the release changes"
    if stages.why_no_copy and replays and any(step.is_login for step in replayer.expected):
        replayer.replay(around_writes(replays.control.steps), ReplayRouting(old, old))


def _served_assets(recorded: Sequence[Request], old: Send, mask: Mask) -> tuple[list[Request], list[Notice]]:
    """Return the assets that the old version serves again, and a notice about the others."""
    served = asset_check.served(recorded, old)
    failing = [asset for asset in recorded if asset not in served]
    if not failing:
        return served, []
    example = asset_paths.shown(failing[0].path, mask)
    return served, [notice(ReplayCode.ASSETS_FAIL_ON_OLD, count=len(failing), total=len(recorded), example=example)]


def _replayer(recorder: Recorder, stages: Stages) -> tuple[Replayer, list[Notice]]:
    """Return a replayer of the recording's steps, and notes on what they leave out."""
    recorded = recorder.exchanges
    limits = list(recorder.limits)
    may_write = recorder.scope.allow_writes
    exchanges = [(request, response) for request, response in recorded if may_write or not request.is_write]
    if not recorded:
        raise NothingRecorded("no request was recorded: send requests to the recording's base URL")
    secrets = secrets_of(*(request for request, _ in recorded))
    stages.backend.confidential.update(secrets)
    steps, beyond = steps_of(exchanges)
    if beyond:
        limits.append(f"{beyond} routes beyond the first {MAX_ROUTES} were not replayed")
    writes = len(recorded) - len(exchanges)
    notices = [notice(ReplayCode.WRITES_NOT_REPLAYED, count=writes)] if writes else []
    notices += [notice(ReplayCode.RECORDING_LIMITED, limit=limit) for limit in limits]
    return Replayer(steps, Mask.of(secrets), stages.backend.origin, recorder.scope), notices


def _reference(
    stages: Stages, visited: Visit, workload: LoadSettings, rows: SymptomRows, mask: Mask, resources: Resources
) -> Reference | None:
    if (run := visited.tests) is None or not stages.backend.layout.is_disposable:
        return None
    sources = visited.sources
    exchanges = visited.recorder.exchanges
    suite = Suite(sources.command, sources.old_folder, is_quiet=True)
    headers = tuple(workload.headers.items())
    served = [
        ServedExchange(VersionAge.OLD, request, response, fields_in(response.document))
        for request, response in exchanges
    ]
    trials = SuiteTrials(suite, stages.backend, headers, sources.scope, resources.effort, Leftovers(served), run)
    trials.effort.add(run)
    reference = Reference(trials, Trial({case.name: case for case in run.cases}, served), rows, mask, resources.fresh)
    reference.note_not_repeating(resources.not_repeating)
    return reference


def _load_requests(
    steps: Sequence[ReplayStep], reruns: Reruns | None, replays: Replays | None, old: Send
) -> tuple[Sequence[Attempt], Send]:
    """Return the requests that the load may repeat, and how to send one to the old version."""
    if replays:
        return replays.control.attempts, old
    assert reruns is not None
    reference = reruns.reference
    attempts = _as_recorded(steps, reference)
    if not reference.fresh:
        return attempts, old
    # No run of the tests follows before the release, so the load must leave nothing behind.
    untidy = set(_untidy_writes(reference))
    return [attempt for attempt in attempts if attempt.request not in untidy], reference.trials.leftovers.undoing(old)


def _as_recorded(steps: Sequence[ReplayStep], reference: Reference) -> list[Attempt]:
    """Return the recorded requests that a load may send beside the tests, except for paths that the tests delete."""
    served = reference.on_own_stack[-1].served
    deleted = {deleted_path(exchange.request) for exchange in served if is_destructive(exchange.request)}
    return [
        Attempt(step, step.request, step.response, ReplayResult(Outcome.PASSED))
        for step in steps
        if step.response.status and step.response.finished - step.response.started <= MAX_STEP_SECONDS
        if not is_destructive(step.request) and step.request.path.rstrip("/") not in deleted - {""}
    ]


def _untidy_writes(reference: Reference) -> Iterator[Request]:
    """Yield the writes that their test may undo in a way that a load cannot."""
    for own in reference.recorded.requests.values():
        last_deletion = 0
        for index, served in enumerate(own):
            if is_destructive(served.request) and deleted_path(served.request):
                last_deletion = index
        for served in own[:last_deletion]:
            if served.request.is_write and not reference.trials.leftovers.deletion_of(served):
                yield served.request


def _compare_tasks(
    stages: Stages,
    stored: StoredData,
    reruns: Reruns | None,
    replays: Replays | None,
    rows: SymptomRows,
    assets: list[Request],
) -> list[Request]:
    """Run the methods across two tasks of the old version, if it can have two. Return the assets that all serve."""
    if stages.why_no_copy:
        return assets
    try:
        reads = [read for method in (reruns, replays) if method for read in method.reads()]
        pair = Pair(stages.live(), stages.twin())
        # This comes first, because further runs may end the sessions of the control.
        stored.compare_tasks(reads, pair.old, pair.new)
        # A proxy may have served the stable reads itself, and then only the tests show whether a copy gets requests.
        if reruns and not (reruns.reference.fresh and stages.was_reached(Combination.SECOND_TASK)):
            reruns.reference.compare_tasks(pair)
        if replays:
            found = replays.compare_tasks(pair)
            rows.add(Combination.SECOND_TASK, found, Weight.PROOF)
            rows.excuse_on_second_task(found, has_overlap=stages.backend.layout.has_overlap)
        return asset_check.served(assets, pair.new.send)
    except CopyFailed as error:
        stages.why_no_copy = f"a second task of the old version did not start: {error}"
        return assets
