"""Sweeps the Locust file of a load, and the old version's file beside it if that differs."""

from __future__ import annotations

import dataclasses
import itertools
from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.audits.release.replay import MissingAsset
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import EarlyFailure, TaskFailure, Visitor
from pytest_swarm.load.sweep_channel import SweepChannel
from pytest_swarm.stack.client.asset_paths import shown
from pytest_swarm.stack.sweeps.control import Control, Judged, Symptom, failed_request, judge, lacks_account
from pytest_swarm.stack.sweeps.latencies import Latencies
from swarm_loadgen.masking import Mask
from swarm_loadgen.record import ANSWERED, ClientRecord
from swarm_loadgen.sweep.messages import START, Order, Result, Revisit


@dataclasses.dataclass(frozen=True)
class Revisited:
    """The numbers of the URLs that were `served`, and what failed."""

    served: set[int]
    symptoms: dict[Symptom, list[TaskFailure]]
    missing_assets: dict[int, MissingAsset]


class _File:
    control: Control

    def __init__(self, channel: SweepChannel, *, is_old: bool) -> None:
        self.channel = channel
        self.is_old = is_old
        self.tasks: Sequence[str] = ()
        self.own_loops: Sequence[str] = ()


class LocustFiles:
    """Call `learn` first. The methods raise SweepFailed. `confidential` gains the users' cookies and tokens."""

    def __init__(self, new: SweepChannel, old: SweepChannel | None, confidential: set[str]) -> None:
        self._new = _File(new, is_old=False)
        self._old = _File(old, is_old=True) if old else self._new
        self._files = list(dict.fromkeys([self._old, self._new]))
        self._confidential = confidential
        self._names = map(str, itertools.count(1))
        self._returning: dict[str, Visitor] = {}
        self._unstable_urls: set[int] = set()
        self._failed_on_new: set[str] = set()
        self._retired: set[str] = set()
        self._arriving: set[str] = set()
        self.latencies = Latencies()
        self.lacks_accounts = False
        """Whether a new user could not log in, because the file had handed out all its accounts."""
        self.early_failures: list[EarlyFailure] = []

    @property
    def tasks(self) -> list[str]:
        return list(dict.fromkeys([*self._new.tasks, *self._old.tasks]))

    @property
    def own_loops(self) -> Sequence[str]:
        return self._new.own_loops

    def why_not_judged(self, task: str) -> str:
        """A task that needs the new version is judged there."""
        file = self._old if task in self._old.tasks else self._new
        reason = file.control.why_not_judged(task)
        return "" if task in self._arriving else reason

    def applies(self, task: str, state: State) -> bool:
        if task in self._retired:
            return not state.has_new_server
        return task not in self._arriving or not state.has_old_server

    def warm_up(self) -> list[Result]:
        """Run the first half of the control, whose users return in all later sweeps."""
        first = next(self._names)
        self._returning[first] = Visitor.FROM_OLD
        return self._run([Order(cohorts=[first])] * len(self._files))

    def learn(self, first: Sequence[Result], of_load: Sequence[ClientRecord], *, status_only: bool) -> set[str]:
        """Run the second half, and return the tasks that passed."""
        fresh = next(self._names)
        endless = [[step.task for step in result.steps if step.is_cut] for result in first]
        orders = [Order(cohorts=[*self._returning, fresh], teacher=fresh, skipped=skipped) for skipped in endless]
        for file, earlier, result in zip(self._files, first, self._run(orders), strict=True):
            file.tasks = result.tasks
            file.own_loops = result.own_loops
            steps = [*earlier.steps, *result.steps]
            self.latencies.add(steps, is_new=False)
            file.control = Control(steps, of_load if file is self._new else (), status_only=status_only)
        # A task may move to another class.
        kept = {task.rpartition(".")[2] for task in self._new.tasks}
        self._retired = {task for task in self._old.tasks if task.rpartition(".")[2] not in kept}
        if self._old is not self._new:
            self.early_failures = self._new.control.failures_beyond(self._old.control)
            self._arriving = self._new.control.tasks_with(self.early_failures).difference(self._old.tasks)
        revisits = self._revisit(State.OLD, "")
        self._unstable_urls = {revisit.number for revisit in revisits if not self._is_served(revisit)}
        names = {step.task for result in first for step in result.steps}.union(self.tasks)
        return {name for name in names if not all(file.control.why_not_judged(name) for file in self._files)}

    def sweep(self, state: State, target: str = "") -> Judged:
        """Run the tasks as new users and as returning ones. `target` is the address of a copy."""
        fresh = next(self._names)
        visitors = {**self._returning, fresh: Visitor.NEW}
        is_first_on_new = state is State.NEW and Visitor.FROM_NEW not in visitors.values()
        if is_first_on_new:
            self._returning[fresh] = Visitor.FROM_NEW
        # A user who has started on the new version adds nothing to a new one there.
        cohorts = [name for name in visitors if visitors[name] is not Visitor.FROM_NEW or state.has_old_server]
        common = Order(cohorts=cohorts, teacher=fresh if is_first_on_new else "", only_assets=True, target=target)
        orders = [dataclasses.replace(common, skipped=self._skipped(file, state)) for file in self._files]
        whole = Judged({}, set())
        for file, result in zip(self._files, self._run(orders), strict=True):
            # Only the old version excuses what the new file cannot do there.
            normal = file.control if state.has_old_server else self._old.control
            judged = judge(result.steps, visitors, file.control, normal, is_of_old_file=file.is_old)
            if not state.has_old_server:
                self.latencies.add(result.steps, is_new=True)
            whole.symptoms.update({key: found for key, found in judged.symptoms.items() if not self._is_inherited(key)})
            whole.passed.update(judged.passed)
        if is_first_on_new:
            self._failed_on_new = {symptom.task for symptom in whole.symptoms if symptom.visitor is Visitor.NEW}
        return whole

    def revisit(self, state: State, target: str = "") -> Revisited:
        """Request the URLs and the assets again that were stable on the old version, and the new pages' assets."""
        found = Revisited(set(), {}, {})
        for revisit in self._revisit(state, target):
            record = revisit.record
            if self._is_served(revisit):
                found.served.add(revisit.number)
            elif revisit.number in self._unstable_urls:
                continue
            elif revisit.asset:
                path = shown(revisit.asset, Mask.of(self._confidential))
                found.missing_assets[revisit.number] = MissingAsset(path=path, status=record.status or 0)
            elif fault := self._old.control.fault_of(record):
                is_old = self._old.is_old
                symptom = Symptom(revisit.task, Visitor.EARLIER_URL, fault.what, is_old, revisit.number)
                failure = failed_request(revisit.task, Visitor.EARLIER_URL, record, fault, is_of_old_file=is_old)
                found.symptoms[symptom] = [failure]
        return found

    def wait_for_users(self) -> None:
        """Wait until the load's users have ended."""
        self._new.channel.send(Order(follows_load=True))
        self._new.channel.receive()

    def _is_inherited(self, symptom: Symptom) -> bool:
        """A user who has already failed on the new version, as in its login, says nothing about the old one."""
        starts = [task.removesuffix(START) for task in self._failed_on_new if task.endswith(f".{START}")]
        has_failed = symptom.task in self._failed_on_new or symptom.task.startswith(tuple(starts))
        return symptom.visitor is Visitor.FROM_NEW and has_failed

    def _is_served(self, revisit: Revisit) -> bool:
        record = revisit.record
        if not revisit.asset:
            return self._old.control.fault_of(record) is None
        # A single-page application returns its page for any unknown path.
        return record.request_class == ANSWERED and not (record.shape and "html" in record.shape.media_type)

    def _skipped(self, file: _File, state: State) -> list[str]:
        retired = self._retired if file.is_old and state.has_new_server else ()
        return sorted({*file.control.endless, *retired})

    def _revisit(self, state: State, target: str) -> Iterator[Revisit]:
        self._old.channel.send(Order(revisits=True, skipped=self._skipped(self._old, state), target=target))
        return iter(self._old.channel.receive().revisits)

    def _run(self, orders: Sequence[Order]) -> list[Result]:
        for file, order in zip(self._files, orders, strict=True):
            file.channel.send(order)
        results = [file.channel.receive() for file in self._files]
        self._confidential.update(secret for result in results for secret in result.secrets)
        self.lacks_accounts |= any(lacks_account(step) for result in results for step in result.steps)
        return results
