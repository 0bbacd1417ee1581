"""A fabricated rolling update for the tests of the report: three tasks on three nodes, each replaced under load."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.findings import Code, RunFinding
from pytest_swarm.analysis.guards import Control
from pytest_swarm.analysis.ledger import ClientRecord, Ledger, ServerEvent, balance
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.analysis.phases import Operation, Replacement, split_into_phases
from pytest_swarm.checks.registry import checks_for
from pytest_swarm.checks.shutdown.check import ShutdownCheck
from pytest_swarm.cluster.lifecycle.boot import BootTimes
from pytest_swarm.cluster.services.service_spec import update_policy
from pytest_swarm.measure.measurement import result_of
from pytest_swarm.measure.result import ChangeOutcome, MeasureConfig, Observation, Result, ServiceInfo
from pytest_swarm.plugin.options import resolve
from pytest_swarm.report.model import FailedTest
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.session.session import Session
from pytest_swarm.watch.verdict import DeployExplainer
from tests.unit.pytest_swarm.books import record

_ALL_CHECKS = checks_for(LoadSettings(locustfile=Path("locustfile.py")), ShutdownCheck())
EXPLAINERS = (*(explainer for check in _ALL_CHECKS for explainer in check.explainers), DeployExplainer())
STARTED = 1_700_000_000.0
_TASK_ID = "k3id8cs7epkf7pm1wfsp41ea"


def update_within(seconds: float) -> Operation:
    """An update in the middle third of a run of this length, one slot after the other."""
    started, each = STARTED + seconds / 3, seconds / 9
    slots = (Replacement(f"slot {n}", started + (n - 1) * each, started + n * each) for n in (1, 2, 3))
    return Operation("update", started, started + 3 * each, tuple(slots), ("web:1", "web:2"))


def books(
    requests: int, fates: Mapping[int, str] | None = None, *, users: int = 10, seconds: float = 1.0, detail: str = "EOF"
) -> tuple[Ledger, Operation]:
    """A closed load whose requests take `seconds` each; `fates` maps the numbers of failed ones, from 1, to classes."""
    length = requests / users * seconds
    update = update_within(length)
    records, events = [], []
    for number in range(1, requests + 1):
        at = STARTED + ((number - 1) // users + (number - 1) % users / users) * seconds
        one = _request(number, (fates or {}).get(number, "answered"), at, seconds, update, detail)
        records.append(one)
        events += list(_service_log(one, number % 3, update))
        if fates and fates.get(number) == "duplicate":
            events.append(dataclasses.replace(events[-1], time=one.finished - 0.002, node="n4"))
    phases = split_into_phases(STARTED, max(each.finished for each in records), [update])
    return balance(records, events, phases, requests), update


def _request(number: int, fate: str, at: float, seconds: float, update: Operation, detail: str) -> ClientRecord:
    version = "2" if at >= update.replacements[number % 3].started else "1"
    client_fate = "answered" if fate == "duplicate" else fate
    one = record(number, client_fate, at=at, seconds=seconds * 0.95, version=version)
    return dataclasses.replace(
        one,
        status=200 if client_fate == "answered" else None,
        target=f"198.18.0.{number % 4 + 1}:8080",
        detail=None if client_fate == "answered" else detail,
    )


def _service_log(one: ClientRecord, slot: int, update: Operation) -> Iterator[ServerEvent]:
    if one.request_class in ("refused", "unsent"):
        return
    task = f"web.{slot + 1}.{'n' if one.scheduled >= update.replacements[slot].started else 'o'}{_TASK_ID}"
    yield ServerEvent("received", one.request_id, one.scheduled + 0.001, task, f"n{slot + 1}")
    if one.request_class == "answered":
        yield ServerEvent("finished", one.request_id, one.finished - 0.001, task, f"n{slot + 1}")


def load_run(
    ledger: Ledger,
    operations: Sequence[Operation],
    *,
    name: str = "load1",
    budget: str = "lost=0",
    scenario: str = "test_shop.py::test_update[stop-first]",
    violations: Sequence[str] = (),
    findings: Sequence[RunFinding] = (),
) -> Result:
    """The result of a run on a service. Each of `violations` makes it invalid."""
    limits = Budget.parse(budget) if budget else Budget()
    policy = update_policy({"UpdateConfig": {"Parallelism": 1, "Order": "stop-first"}})
    return Result(
        config=MeasureConfig(scenario, Path(), limits, name, ("tests/test_shop.py", 7), explainers=EXPLAINERS),
        settings=LoadSettings(),
        ledger=ledger,
        operations=tuple(operations),
        control=Control(asked=40, failed=0, slowest=0.01),
        verdicts=tuple(limits.judge(ledger)),
        findings=(*(Code.CUT_SHORT(reason=each) for each in violations), *findings),
        service=ServiceInfo("orchestrator", "shop:1", 3, policy, engine_title="swarmd"),
    )


def revised(audits: Audits) -> Audits:
    """The audits as the checks leave them for the verdict."""
    observed = Observation(LoadSettings(), books(10)[0], (), None, audits=audits)
    return result_of(observed, MeasureConfig("test", Path()), ChangeOutcome(), _ALL_CHECKS).audits


def session_of(*runs: Result) -> Session:
    """A session of a four-node cluster with these runs."""
    options = resolve(lambda name: None, {}, lambda name: None)
    return Session(options, Progress(None), clusters={"orchestrator": cluster_of("orchestrator")}, runs=list(runs))


def failed_test(test: str) -> FailedTest:
    """A test whose error is that of its own run, if that has failed."""
    return FailedTest(test=test, stage="call", error="BudgetBroken: lost", file="tests/test_shop.py", line=7)


def cluster_of(engine: str) -> Any:
    """A cluster of four nodes, as far as the report reads it."""
    times = BootTimes(1.0, 2.0, 1.0, 0.5)
    return SimpleNamespace(
        engine=SimpleNamespace(name=engine), nodes=[None] * 4, managers=3, boot_times=times, docker_version="26.1.5"
    )
