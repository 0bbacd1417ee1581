"""From the tasks' states and the requests of a restart, through the real diagnosis, to the budget and the verdict."""

from __future__ import annotations

import dataclasses
import math
from collections.abc import Callable, Sequence
from pathlib import Path

import pytest

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.release import ReleaseAudit, ReleasedService
from pytest_swarm.analysis.budget import BadBudget, Budget
from pytest_swarm.analysis.causes.hidden_losses import Safeguards, hidden_loss
from pytest_swarm.analysis.causes.recording import RunRecording
from pytest_swarm.analysis.causes.service_facts import ServiceFacts
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.analysis.phases import Operation, operations_in, split_into_phases
from pytest_swarm.analysis.task_lifetimes import TaskLifetime
from pytest_swarm.checks.downtime.acceptance import CheckedStart, accept_downtime
from pytest_swarm.checks.downtime.outage_logs import unrelated_lines
from pytest_swarm.checks.downtime.restarts import find_restarts
from pytest_swarm.cluster.services.service_spec import update_policy
from pytest_swarm.measure.recording_file import read_recording
from pytest_swarm.measure.result import ChangeOutcome, MeasureConfig, Observation, Result, ServiceInfo, evaluate
from pytest_swarm.report.junit import figures_in, properties_of
from pytest_swarm.report.summary import summarize_run
from pytest_swarm.runtime.messages import KEYWORDS, Dialect
from pytest_swarm.verdict.acceptance import limit_with_margin
from pytest_swarm.verdict.conclusion import verdict_of
from pytest_swarm.verdict.problems import problems_of
from tests.unit.pytest_swarm.books import record
from tests.unit.pytest_swarm.checks.budgets import pasted
from tests.unit.pytest_swarm.rollouts import EXPLAINERS

RECORDINGS = Path(__file__).parents[2] / "analysis/causes/recordings"
UPDATE = Operation("update", 10.0, 20.0)
OLD = TaskLifetime(1, 0.0, 12.0, stop_requested=11.0, task="old")
NEW = TaskLifetime(1, 16.0, math.inf, task="new")
WEB = ServiceFacts(1, "start-first", False, full_name="shop_web", is_entrance=True, callees=frozenset({"cache"}))
CACHE = ServiceFacts(
    1,
    "stop-first",
    False,
    name="cache",
    full_name="shop_cache",
    is_measured=False,
    is_proxied=True,
    caller="web",
    harm_of_second_task="is a database",
)


def is_down(at: float, path: str) -> bool:
    return 12.0 <= at < 16.0


def restart_of_cache(
    fails: Callable[[float, str], bool] = is_down,
    *,
    tasks: Sequence[TaskLifetime] = (OLD, NEW),
    log: Sequence[tuple[float, str]] = (),
    operations: Sequence[Operation] = (UPDATE,),
    seconds: Callable[[float], float] = lambda _: 0.01,
) -> RunRecording:
    """Two routes get two requests a second each, for 30 s. The cache has no task from 12 s to 16 s."""
    records = []
    for number in range(120):
        at = number / 4
        path = "/invoice" if number % 2 else "/"
        request = record(number, "http-error" if fails(at, path) else "answered", at=at, seconds=seconds(at))
        records.append(dataclasses.replace(request, path=path, status=500 if fails(at, path) else 200))
    ledger = balance(records, [], split_into_phases(0.0, 30.0, operations), len(records))
    web = [TaskLifetime(1, 0.0, math.inf, task="web")], dataclasses.replace(WEB, log=log)
    return RunRecording(dataclasses.replace(ledger, untouched_until=10.0), [web, (tasks, CACHE)])


def judged(recording: RunRecording, session: str = "", *, starts: dict | None = None, **marker: object) -> Result:
    budget = Budget.of(marker).over(Budget.parse(session) if session else Budget())
    ledger = recording.ledger
    causes = recording.causes()
    restarts = find_restarts(ledger, recording.services, causes)
    audit, rest, causes = accept_downtime(ledger, causes, restarts, budget.downtimes, starts=starts or {})
    audits = Audits(downtime=audit, release=ReleaseAudit(services=(ReleasedService("cache", "redis:1", "redis:2"),)))
    observed = Observation(
        LoadSettings(),
        ledger,
        operations_in(ledger.phases),
        None,
        causes=causes,
        service=ServiceInfo("orchestrator", "shop:1", 1, update_policy({}), engine_title="swarmd"),
        audits=audits,
        outside_downtime=None if rest is ledger else rest,
    )
    config = MeasureConfig("test", Path(), budget, explainers=EXPLAINERS, marked_budget=Budget.of(marker))
    return dataclasses.replace(evaluate(observed, config, ChangeOutcome()), measures_update=True)


def offered(run: Result, dialect: Dialect = KEYWORDS) -> str:
    """Return the line that the verdict prints, which is the same for all of its problems."""
    configs = [problem.config for problem in problems_of(run, dialect) if "accept the downtime" in problem.config]
    (line,) = {config.splitlines()[-1] for config in configs}
    return line


def test_the_marker_and_the_text_are_one_budget_and_merge_by_service() -> None:
    marked = Budget.of({"lost": 0, "p99": "1500ms", "downtime": {"my-cache": 10, "web.1": "1m"}})

    assert marked == Budget.parse("lost=0, p99=1.5, downtime.my-cache=10s, downtime.web.1=60")
    assert marked == Budget.parse(marked.as_option()) == Budget.of(pasted(f"mark({marked.as_keywords()})"))
    merged = marked.over(Budget.parse("downtime.db=5s,downtime.my-cache=1s"))
    assert merged.downtimes == {"db": 5, "my-cache": 10, "web.1": 60}


@pytest.mark.parametrize("value", ["10s", 10, {}, ["db"], {"": 10}, {"a b": 10}])
def test_a_downtime_without_a_service_is_an_error_that_shows_both_forms(value: object) -> None:
    with pytest.raises(BadBudget, match=r'write downtime={"db": "10s"} in a marker, or downtime.db=10s'):
        Budget.of({"downtime": value})


@pytest.mark.parametrize("text", ["downtime.db=soon", "downtime.db=-1", "downtime.db=1,downtime.db=2", "downtime=db:1"])
def test_an_invalid_text_is_an_error(text: str) -> None:
    with pytest.raises(BadBudget, match="downtime"):
        Budget.parse(text)


def test_the_printed_line_passes_under_the_defaults_of_the_action() -> None:
    recording = restart_of_cache(seconds=lambda at: 2.5 if at in (11.5, 11.75) else 0.01)
    failed = judged(recording, "lost=0,p99=2s", lost=0, longest_gap="1s")
    assert [verdict.key for verdict in failed.broken] == ["lost", "p99", "longest_gap"]
    assert offered(failed) == '@pytest.mark.loss_budget(lost=0, longest_gap="1s", downtime={"cache": "15s"})'

    run = judged(recording, "lost=0,p99=2s", **pasted(offered(failed)))

    conclusion, problems = verdict_of(run, KEYWORDS)
    assert (run.status, problems, conclusion.warnings) == ("passed", [], ())
    assert conclusion.safety["rollout"] == "downtime accepted"


def test_reports_count_the_accepted_requests_apart_and_a_baseline_leaves_them_out() -> None:
    run = judged(restart_of_cache(), lost=0, downtime={"cache": 10})

    summary = summarize_run(run)
    assert (summary.lost, summary.accepted_lost) == (16, 16)
    figures = figures_in(properties_of([run]))["load1"]
    assert (figures["lost"], figures["http_error"], figures["ratio"], figures["downtime.cache"]) == (0, 0, 0, 4.0)


def test_without_a_marker_the_line_is_the_text_of_the_option() -> None:
    command = type("Command", (Dialect,), {"is_command": True})()
    run = judged(restart_of_cache(), "lost=0,p99=2s")

    assert offered(run) == "lost=0,p99=2s,downtime.cache=15s"
    assert offered(run, command) == "--loss-budget lost=0,p99=2s,downtime.cache=15s"


def test_a_longer_downtime_fails_with_a_new_line() -> None:
    run = judged(restart_of_cache(), lost=0, downtime={"cache": "3s", "web": "30s"})

    broken = [(verdict.key, verdict.allowed, verdict.seen) for verdict in run.broken]
    assert broken == [("lost", 0, 16), ("downtime.cache", 3, 4)]
    assert pasted(offered(run)) == {"lost": 0, "downtime": {"cache": "15s", "web": "30s"}}


def test_a_late_recovery_counts_as_downtime() -> None:
    run = judged(restart_of_cache(lambda at, _: 12 <= at <= 24), lost=0, downtime={"cache": "10s"})

    assert str(run.broken[-1]) == "downtime.cache: allowed 10 s, seen 12 s"


@pytest.mark.parametrize(
    "recording",
    [
        restart_of_cache(lambda at, _: at >= 12),
        restart_of_cache(lambda at, path: is_down(at, path) or (at >= 12 and path == "/invoice")),
        restart_of_cache(lambda at, path: is_down(at, path) or at == 19),
        restart_of_cache(lambda at, path: is_down(at, path) or at == 19, log=[(19.005, "KeyError: 'total'")]),
        restart_of_cache(lambda at, path: is_down(at, path) or at == 5),
        restart_of_cache(log=[(14.005, "KeyError: 'total'")]),
        restart_of_cache(tasks=[TaskLifetime(1, 0.0, 12.0, has_failed=True), NEW]),
        restart_of_cache(tasks=[TaskLifetime(1, 0.0, math.inf)]),
        restart_of_cache(tasks=[OLD, dataclasses.replace(NEW, started=10.5)]),
        restart_of_cache(operations=[UPDATE, Operation("n2 paused", 10.5, 17.0, is_fault=True)]),
    ],
    ids=[
        "no recovery",
        "a route stays broken",
        "a later loss",
        "a later exception",
        "an earlier loss",
        "another exception",
        "a crash",
        "no restart",
        "no gap",
        "an injected fault",
    ],
)
@pytest.mark.parametrize("lost", [{"lost": 0}, {}], ids=["lost=0", "default"])
def test_any_other_loss_still_fails(recording: RunRecording, lost: dict[str, int]) -> None:
    run = judged(recording, downtime={"cache": "1m"}, **lost)

    has_fault = any(operation.is_fault for operation in run.operations)
    assert [verdict.key for verdict in run.broken] == ["unexpected_losses" if has_fault and not lost else "lost"]
    problems = problems_of(run)
    assert sum(problem.lost for problem in problems) == run.judged.lost
    assert not any("accept the downtime" in problem.config for problem in problems)


@pytest.mark.parametrize("fails_in_gap", [True, False])
def test_a_dead_connection_of_a_pool_extends_the_downtime(fails_in_gap: bool) -> None:
    log = [(19.005, "psycopg2.OperationalError: server closed the connection unexpectedly")]
    recording = restart_of_cache(lambda at, path: at == 19 or (fails_in_gap and is_down(at, path)), log=log)

    run = judged(recording, **pasted(offered(judged(recording, lost=0))))

    assert (run.status, run.audits.downtime.restarts[0].seconds) == ("passed", 7.0)
    assert judged(recording, lost=0, downtime={"cache": 5}).status == "over-budget"


def test_a_route_that_stays_broken_is_not_explained_by_the_restart() -> None:
    recording = restart_of_cache(lambda at, path: is_down(at, path) or (at >= 12 and path == "/invoice"))

    (problem,) = problems_of(judged(recording, lost=0, downtime={"cache": "1m"}))

    assert problem.code == "outside-downtime"
    assert [evidence.text.partition(":")[0] for evidence in problem.evidence if evidence.label == "lost"] == [
        "GET /invoice"
    ]


@pytest.mark.parametrize(
    "log",
    [[(14.005, "redis.exceptions.ConnectionError: Error 111")], [(1.0, "KeyError: 'a'"), (14.005, "KeyError: 'a'")]],
    ids=["of the connection", "as before"],
)
def test_an_exception_that_shows_no_other_fault_is_accepted(log: list) -> None:
    assert judged(restart_of_cache(log=log), lost=0, downtime={"cache": 10}).status == "passed"


@pytest.mark.parametrize(
    ("lines", "is_unrelated"),
    [
        (["psycopg.OperationalError: the database system is starting up"], False),
        (["pymysql.err.OperationalError: (2006, 'MySQL server has gone away')"], False),
        (["KeyError: 'pool'", "OSError: [Errno 113] No route to host"], False),
        (["RuntimeError: no reply from db:5432"], False),
        (["ERROR Internal Server Error: /orders"], False),
        (["KeyError: 'db'"], True),
        (['psycopg.errors.UndefinedColumn: column "connected_at" does not exist'], True),
    ],
)
def test_only_connection_errors_belong_to_a_downtime(lines: list[str], is_unrelated: bool) -> None:
    assert bool(list(unrelated_lines([(0.0, line) for line in lines], "db"))) is is_unrelated


def test_one_line_names_every_service_and_each_needs_its_own_limit() -> None:
    recording = read_recording(RECORDINGS / "helpdesk-13-logging-restarts-data.json.gz").losses

    marker = pasted(offered(judged(recording, lost=0)))

    assert marker == {"lost": 0, "downtime": {"db": "20s", "redis": "10s"}}
    assert judged(recording, **marker).status == "passed"
    assert judged(recording, lost=0, downtime={"db": "20s"}).judged.lost == 1


@pytest.mark.parametrize(
    ("name", "cause"),
    [
        ("stacks-14-proxy-gap-and-broken-version", "new-version-failed"),
        ("stacks-08-inner-gap-and-stale-route", "stale-upstream"),
        ("reports-11-varnish-resolves-once", "stale-upstream"),
        ("helpdesk-drain-moves-database", "empty-volume"),
    ],
)
def test_a_recorded_fault_beside_a_restart_still_fails(name: str, cause: str) -> None:
    recording = read_recording(RECORDINGS / f"{name}.json.gz").losses

    run = judged(recording, **pasted(offered(judged(recording, lost=0))))

    assert (run.status, run.causes[0].code) == ("over-budget", cause)


@pytest.mark.parametrize(
    "recording",
    [restart_of_cache(), restart_of_cache(lambda *_: False, seconds=lambda at: 16.1 - at if is_down(at, "") else 0.01)],
    ids=["requests fail", "requests wait"],
)
def test_the_wait_for_a_healthcheck_is_named_when_only_the_gap_is_too_long(recording: RunRecording) -> None:
    run = judged(recording, longest_gap="2s", starts={"new": CheckedStart(listened=13.0, interval=4.0)})

    downtime, share = (found.text for found in problems_of(run)[0].evidence if found.label == "down")
    assert downtime == "cache, for 4.0 s"
    assert share.startswith("3.0 s of that was the healthcheck's interval of 4 s")
    assert judged(recording, **pasted(offered(run))).status == "passed"


@pytest.mark.parametrize(
    ("start", "wait"),
    [
        (CheckedStart(1.0, 60.0), (59.0, 60.0)),
        (CheckedStart(59.0, 60.0), (0.0, 0.0)),
        (CheckedStart(1.0, 10.0), (10.0, 10.0)),
        (CheckedStart(1.0, 60.0, start_period=120.0, start_interval=1.0), (0.0, 0.0)),
    ],
    ids=["first check", "slow start", "checks failed", "start interval"],
)
def test_only_the_last_interval_after_a_task_listens_is_the_healthcheck_s(start: CheckedStart, wait: tuple) -> None:
    assert start.wait_of(TaskLifetime(1, 60.0, math.inf, begun=0.0)) == wait


def test_the_warning_on_a_drain_that_docker_would_not_bridge_has_the_line() -> None:
    run = judged(restart_of_cache(lambda *_: False), lost=0)
    hidden = hidden_loss(Safeguards(drained_replicas=1), CACHE)
    run = dataclasses.replace(run, service=dataclasses.replace(run.service, hidden_losses=(hidden,)))

    (warning,) = verdict_of(run, KEYWORDS)[0].warnings

    assert warning.endswith('\n@pytest.mark.loss_budget(lost=0, downtime={"cache": "20s"})')


def test_the_margin_grows_with_the_downtime() -> None:
    assert list(map(limit_with_margin, (0.4, 3.3, 5.7, 65.9))) == [10, 10, 15, 105]
