"""A harm for each budget key.

A new key needs a function with `@fails`, which gets a scripted load and returns the result.
"""

import contextlib
import dataclasses
import itertools
import json
import threading
from collections import Counter
from types import SimpleNamespace as Fake
from unittest import mock

import pytest

from pytest_swarm import DnsWatch, Fault
from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.combinations import Combination, Outcome
from pytest_swarm.analysis.audits.release.release import ReleaseAudit
from pytest_swarm.analysis.audits.release.skew import SkewAudit, SkewProblem, TestFailure, TestResult
from pytest_swarm.analysis.audits.release.statements import FailedStatement
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.shutdown import ShutdownAudit, ShutdownFault
from pytest_swarm.analysis.causes.service_facts import ServiceFacts
from pytest_swarm.analysis.load_settings.settings import LoadSettings, parse_settings
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.checks.registry import checks_for
from pytest_swarm.checks.release.observers.effects.observer import EffectsObserver
from pytest_swarm.checks.schema import migration_watch, probes
from pytest_swarm.checks.schema.locks import BlockedQuery
from pytest_swarm.checks.schema.row_counts import Count
from pytest_swarm.checks.shutdown import after_loads, earlier
from pytest_swarm.checks.statements import sql_check
from pytest_swarm.checks.statements.judge import SqlBaseline
from pytest_swarm.checks.statements.recording import SqlRecording
from pytest_swarm.checks.statements.shapes import Shape
from pytest_swarm.cluster.dns.ledger import check_responses
from pytest_swarm.cluster.orchestration_log import OrchestrationRecord
from pytest_swarm.cluster.services.service_spec import NAMESPACE_LABEL
from pytest_swarm.load import user_file
from pytest_swarm.measure import safeguards
from pytest_swarm.measure.measurement import result_of
from pytest_swarm.measure.result import ChangeOutcome, MeasureConfig, Observation
from pytest_swarm.plugin import shutdown
from pytest_swarm.plugin.recovery import RecoveryAfterTest
from pytest_swarm.plugin.run import BudgetBroken
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.stack.database import schemas
from pytest_swarm.stack.database.container_access import Shells
from pytest_swarm.stack.database.logins import POSTGRES
from pytest_swarm.stack.database.schemas import gather
from pytest_swarm.stack.database.snapshot import Column, Table
from swarm_loadgen.config import STREAMS_FILE, WEBSOCKETS_FILE
from swarm_loadgen.record import ACCEPTED, CUT, LOST_CLASSES, OPENED, WebSocketEvent
from swarm_loadgen.user_file.reports import TaskError
from swarm_loadgen.write_record import WRITES_FILE, Trial, WriteRecord
from tests.unit.pytest_swarm.books import finished
from tests.unit.pytest_swarm.checks.faults.healed_cluster import FAULT, HealedCluster
from tests.unit.pytest_swarm.checks.release.observers.effects.simulated_release import SimulatedRelease
from tests.unit.pytest_swarm.checks.release.schedules.under_load import test_queues_of_a_release as queues
from tests.unit.pytest_swarm.checks.release.scripted_stack import Site
from tests.unit.pytest_swarm.checks.release.steps.changed_code.traced_stack import TracedStack
from tests.unit.pytest_swarm.checks.shutdown.test_after_loads import STOP
from tests.unit.pytest_swarm.measure.scripted_load import BEGAN, HEALTHCHECK
from tests.unit.pytest_swarm.rollouts import books
from tests.unit.workloads.generator.swarm_loadgen.deploys import page, record_of

CASES = []


def fails(**measured):
    """Register a harm, with the value that it gives each of these keys."""

    def register(harm):
        CASES.extend(pytest.param(harm, key, value, id=f"{key}-{harm.__name__}") for key, value in measured.items())
        return harm

    return register


@fails(http_error=1, refused=2, reset=3, closed_early=4, truncated=5, timed_out=6)
@fails(lost=21, ratio=0.7, seconds_with_loss=21, longest_gap=22)
def lost_requests(load):
    seconds = iter(range(1, 22))
    for count, fate in enumerate(LOST_CLASSES, 1):
        load.lose(*itertools.islice(seconds, count), fate=fate)
    return load.measure()


@fails(slowest=4, p99=4)
def slow_response(load):
    load.delay(3, 4)
    return load.measure()


@fails(duplicates=1)
def write_served_twice(load):
    load.alter(4, method="POST")
    events = [finished(number, time=BEGAN + number - 4.6) for number in range(30)]
    events.append(dataclasses.replace(events[9], task="web.2.def"))
    return load.measure(lambda: load.patch.setattr(load.stage.logs, "finish", lambda _: events))


@fails(changed=15)
def other_title(load):
    for second in load.records:
        reply = record_of(page(f"<title>{'Sale' if second >= 10 else 'Shop'}</title><p>Tea</p>"))
        load.alter(second, shape=reply.shape, imprint=reply.imprint, values=reply.values, body_bytes=reply.body_bytes)
    return load.measure(lambda: load.operate(OperationKind.SCALE, 9.1, 9.9))


def cut_twice(load, file):
    events = [(-6, OPENED, ""), (3, CUT, "closed-1001"), (4, OPENED, ""), (9, CUT, "reset"), (14, OPENED, "")]
    lines = [WebSocketEvent(0, BEGAN + second, event, how) for second, event, how in events]
    return load.measure(lambda: load.write(file, lines))


@fails(websockets_cut=2, websockets_dropped=1, websocket_gap=5)
def cut_websockets(load):
    return cut_twice(load, WEBSOCKETS_FILE)


@fails(streams_cut=2, streams_dropped=1, stream_gap=5)
def cut_streams(load):
    return cut_twice(load, STREAMS_FILE)


@fails(update=19, min_replicas=0, policy_violations=1, **{"downtime.shop": 4})
def both_replicas_replaced_at_once(load):
    return load.measure(lambda: load.update(stops=(5, 5), starts=(9, 9)))


@fails(unexpected_losses=1)
def loss_before_a_fault(load):
    load.lose(2, 11, 12)
    return load.measure(lambda: load.operate(OperationKind.FAULT, 10, 13, subject="n1 isolated", disrupted=("n1",)))


@fails(unrecovered=1)
def node_without_dns_after_a_fault(load):
    load.measure()
    cluster = HealedCluster(load.patch)
    check = RecoveryAfterTest(None, cluster, lambda: [load.run], lambda: load.budget, ("", 0))
    cluster.dns["n2"] = []
    cluster.operations.append(FAULT)
    return after_test(load, check)


@fails(abandoned=3)
def stop_that_abandons_requests(load):
    load.measure(lambda: load.update(stops=(5, 10), starts=(7, 12), healthcheck=HEALTHCHECK))
    fault = ShutdownFault(code="exits-at-once", title="it exits", seen="", cost="", fix="Wait.")
    audit = ShutdownAudit(service="shop", abandoned=3, stops=(STOP,), fault=fault)
    load.service.is_declared_one_shot = False
    load.cluster.services = [load.service]
    load.patch.setattr(shutdown, "session_of", lambda _: None)
    load.patch.setattr(after_loads, "clients_of", lambda *_: None)
    load.patch.setattr(after_loads, "socket_tables", lambda *_: "")
    load.patch.setattr(after_loads, "ShutdownTrial", lambda *_: Fake(run=lambda: audit))
    load.patch.setattr(earlier, "_image_id", lambda *_: "sha256:1")
    item = Fake(config=Fake(stash=pytest.Stash()))
    check = shutdown.ShutdownAfterTest(
        item, load.cluster, (), lambda: [load.run], lambda: load.budget, is_turned_off=False
    )
    return after_test(load, check)


def after_test(load, check):
    try:
        check.after_pass()
    except BudgetBroken:
        assert load.run.broken
    else:
        assert not load.run.broken
    return load.run.result


@fails(dns_wrong=1, dns_stale=2, dns_incomplete=3, dns_gaps=4)
def bad_dns_responses(load):
    ledger = dataclasses.replace(
        check_responses([], []), wrong_answers=1, stale_answers=2, incomplete_answers=3, outages=4
    )
    watch = Fake(name="shop", samples=(), ledger=ledger, _unexpected_stale=lambda: [mock.Mock()])
    record = OrchestrationRecord(BEGAN, BEGAN + 20, DnsWatch._counts(watch))
    return load.measure(lambda: load.cluster.orchestration.records.append(record))


@fails(failover=7)
def slow_election(load):
    def kill_leader():
        fault = mock.Mock(Fault, started=BEGAN + 1, finished=BEGAN + 20)
        load.cluster.orchestration.add_poll("n1", BEGAN, BEGAN)
        load.cluster.orchestration.add_poll("n2", BEGAN + 8, BEGAN + 8, [fault])

    return load.measure(kill_leader)


@fails(writes_lost=1, writes_late=2, writes_duplicated=3)
def harmed_writes(load):
    fates = [{"copies": 0}] + [{"copies": 1, "missing_for": 999}] * 2 + [{"copies": 2}] * 3 + [{"copies": 1}]
    writes = [
        WriteRecord(f"run-{number:06d}", f"m{number}", BEGAN + number, True, was_seen=fate["copies"] > 0, **fate)
        for number, fate in enumerate(fates)
    ]
    load.write("read-back.json", [Trial()])
    settings = parse_settings({"method": "POST", "body": "{id}", "read_back": "/notes/{id}", "requests": 1})
    return load.measure(lambda: load.write(WRITES_FILE, writes), settings)


def with_locustfile(load, change=lambda: None):
    load.patch.setattr(user_file.UserFileGenerator, "finish", lambda generator, _: generator.output())
    (load.folder / "users.json").write_text(json.dumps({"running": 1, "is_spawning": False}))
    return load.measure(change, parse_settings({"locustfile": load.folder / "f.py", "before": 0, "sweep": False}))


@fails(task_errors=2)
def new_exception_in_a_task(load):
    error = TaskError(BEGAN + 9, "f.py:4", "", "KeyError", "'token'", "", follows_failure=False, count=2)
    return with_locustfile(load, lambda: load.write("task-errors.jsonl", [error]))


@fails(routes_rejected=1)
def route_with_only_accepted_errors(load):
    load.records |= {
        (second, tenth): dataclasses.replace(each, request_id=f"{each.request_id}-{tenth}")
        for second, each in load.records.items()
        for tenth in range(5)
    }
    for key, each in load.records.items():
        if each.scheduled > BEGAN + 1:
            load.alter(key, status=409, error=ACCEPTED)
    return with_locustfile(load, lambda: load.operate(OperationKind.UPDATE, 1, 3, images=("shop:1", "shop:2")))


@fails(deploy_refused=1)
def config_that_changes_under_its_name(load):
    audit = ReleaseAudit(refusals=("the config nginx has changed, but not its name",))
    return load.measure(lambda: load.stage.target.add_release(lambda: audit))


@fails(hidden_losses=1)
def start_without_a_healthcheck(load):
    facts = ServiceFacts(replicas=2, order="stop-first", has_healthcheck=False, awaits_listening=True)
    load.patch.setattr(safeguards, "LossInspection", lambda *_: Fake(facts_on_path=lambda _, **__: facts))
    return load.measure(lambda: load.update(stops=(5, 10), starts=(7, 12)))


def in_a_stack(load, before=None, after=None):
    """Put the service into a stack, whose database has these schemas, if any."""
    load.spec["Labels"] = {NAMESPACE_LABEL: "stack"}
    database = Fake(read_before=lambda: None, unread=dict, servers=dict, before={"db": before} if before else {})
    database.read_each, database.reached_limits = gather, {}
    database.other_stores, database.is_schemaless = {}, lambda _: False
    database.read_again = lambda *_: ({"db": (None, after)}, {})
    database.containers = lambda: {"db": None}
    database.shells = Shells()
    load.patch.setattr(schemas, "StackSchemas", lambda *_: database)


@fails(services_failed=1)
def crash_after_an_update(load):
    def change():
        load.update(stops=(5, 10), starts=(7, 12), healthcheck=HEALTHCHECK)
        load.end_tasks(22, "failed", "new1")

    in_a_stack(load)
    load.patch.setattr("pytest_swarm.measure.observers.stack_tasks.read_task_log", lambda *_: [])
    load.patch.setattr("pytest_swarm.measure.observers.stack_tasks.lack_of_memory", lambda *_: "")
    load.patch.setattr("pytest_swarm.cluster.logs.log_archive.LogArchive.read", lambda *_, **__: None)
    return load.measure(change)


def schema_with(*columns):
    return {"shop": {"users": Table({name: Column("text", True, False, 1) for name in columns})}}


@fails(schema_changes=2)
def dropped_columns(load):
    in_a_stack(load, schema_with("id", "name", "email"), schema_with("id"))
    return load.measure()


@fails(rows_lost=500)
def migration_that_deletes_rows(load):
    def counts():
        return {("shop", "orders"): Count(("id",), 100 if load.now > 1 else 600)}

    def migrate():
        with load.stage.target.during_state(State.MIGRATION):
            load.now = 2

    in_a_stack(load, schema_with("id"), schema_with("id"))
    load.patch.setattr(probes, "SqliteProbe", lambda *_: Fake(queries=list, counts=counts, innodb_ids=dict))
    load.patch.setattr(migration_watch, "_RECOUNT_SECONDS", 0)
    return load.measure(migrate)


@fails(migration_lock=11.5)
def migration_that_blocks_a_request(load):
    has_sampled = threading.Event()

    def waits(_):
        if load.now < 15:
            return []
        has_sampled.set()
        return [BlockedQuery(12, "users")]

    def migrate():
        with load.stage.target.during_state(State.MIGRATION):
            load.now = 15
            assert has_sampled.wait(30)

    in_a_stack(load, schema_with("id"), schema_with("id"))
    probe = Fake(queries=list, counts=dict, innodb_ids=dict, waits=waits)
    load.patch.setattr(probes, "SqliteProbe", lambda *_: probe)
    load.patch.setattr(migration_watch, "_RECOUNT_SECONDS", 0)
    load.patch.setattr(migration_watch, "_POLL_SECONDS", 0.001)
    load.delay(3, 12)
    return load.measure(migrate)


def swept(load, **script):
    return Site(load.patch, **script).release(load.budget.as_option()).result


def on_new(response, usual=200, paths=("/list", "/export")):
    return lambda state, path, _: response if state is State.NEW and path in paths else usual


@fails(routes_failed=2)
def routes_that_fail_on_the_new_version(load):
    return swept(load, respond=on_new(500))


@fails(assets_missing=1)
def script_that_the_new_version_lacks(load):
    return swept(load, respond=on_new(404, paths=["/new.js"]), has_new_script=True)


@fails(rollback_unsafe=1)
def old_version_that_no_longer_starts(load):
    return swept(load, unstartable=("old web",))


@fails(routes_changed=2)
def field_that_becomes_null(load):
    return swept(load, respond=on_new({"cents": None}, {"cents": 5}))


@fails(responses_changed=1)
def page_with_another_price(load):
    return swept(load, app=lambda request: f"It costs {13 if request.state is State.NEW else 12}")


@fails(routes_slower=1)
def long_wait_during_the_update(load):
    return swept(load, slowest_in_update=19)


@fails(errors_logged=1)
def exception_in_a_worker(load):
    return swept(load, log=lambda state: [("worker", "KeyError: 'locale'")] * (state is State.NEW))


@fails(jobs_failed=5)
def jobs_that_the_new_worker_fails(load):
    return swept(load, jobs=lambda state: ["finished"] * 9 + ["failed" if state is State.NEW else "finished"])


@fails(jobs_lost=2)
def jobs_that_a_stop_cuts(load):
    return swept(load, cut_by_update=2, stop={"outcome": "lost"})


@fails(effects_changed=1)
def invoices_that_the_new_worker_writes_twice(load):
    with pytest.MonkeyPatch.context() as patch:
        rates = SimulatedRelease(patch, 0, new=lambda _: 2).run().rates()
    load.patch.setattr(EffectsObserver, "_rates", lambda _: rates)
    return swept(load)


@fails(queues_stalled=1)
def queue_without_its_consumer(load):
    return swept(load, queues=queues.queues({queues.MAIL: queues.EMPTY}, queues.GROWING))


@fails(code_not_run=0.5)
def changed_function_that_no_request_reaches(load):
    return of_skew(load, Audits(changed_code=TracedStack(load.patch, server=[2]).trace()))


@fails(statements_failed=1)
def statement_that_the_new_schema_rejects(load):
    insert = Shape("INSERT INTO users VALUES (?)")
    baseline = SqlBaseline("db", "shop", {"users": Table()}, Counter([insert]), {})
    failure = FailedStatement(service="db", statement=insert.text, error="null value in column email")
    load.patch.setattr(
        sql_check, "replay", mock.Mock(on_old_schema=lambda *_: baseline, on_new_schema=lambda *_: [failure])
    )
    load.patch.setattr(sql_check, "StatementLogs", lambda _: Fake(read=dict))
    load.patch.setattr(sql_check, "ServerProbe", lambda *_: Fake(counts=dict))
    database = schemas.ServerSchema(mock.Mock(), {"shop": {}})
    backend = mock.MagicMock(
        audits=Audits, schemas=Fake(servers=lambda: {"db": database}, server_now=lambda _: database)
    )
    sql = Fake(recordings={"db": SqlRecording(POSTGRES, {})}, unreadable={}, run=Fake(cases=[], status=0))
    check = sql_check.SqlCheck(backend, sql, Progress(None))
    check.run(lambda: contextlib.nullcontext(backend))
    return of_skew(load, check.audits())


@fails(tests_failed=1)
def rerun_that_fails_on_the_new_version(load):
    """This starts from the audit, because a rerun is a subprocess."""
    tests = [TestResult(name=outcome, cells={Combination.NEW: outcome}) for outcome in (Outcome.PASSED, Outcome.FAILED)]
    failure = TestFailure(name=Outcome.FAILED, combination=Combination.NEW, message="assert 1 == 2")
    problem = SkewProblem(cause="old-data", message="", fix="", combinations=(Combination.NEW,), tests=(failure,))
    audit = SkewAudit(old="shop:1", new="shop:2", methods=(), tests=tuple(tests), problems=(problem,))
    return of_skew(load, Audits(skew=audit))


def of_skew(load, audits):
    """`swarm-rollout skew` runs no load generator."""
    observed = Observation(LoadSettings(), books(10)[0], (), expected=None)
    config = MeasureConfig("skew", load.folder, load.budget)
    return result_of(observed, config, ChangeOutcome(audits=audits), checks_for(LoadSettings()))
