"""Jobs on a broker that cannot be read: a simulated worker writes to a SQLite file, which the real probe follows."""

import contextlib
import functools
import sqlite3
from types import SimpleNamespace as Fake

import msgspec
import pytest

from pytest_swarm.analysis.audits.release.jobs import DROPPED
from pytest_swarm.analysis.audits.release.observations import Aspect, Example, Judgment, Subject, Weight, failure
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.observers.effects import job_effects
from pytest_swarm.checks.release.observers.effects.confirmation import Confirmation
from pytest_swarm.checks.release.observers.effects.job_effects import JobEffects
from pytest_swarm.checks.release.observers.effects.rates import Rates
from pytest_swarm.checks.release.observers.jobs.brokers.broker_probe import Report
from pytest_swarm.checks.release.observers.jobs.brokers.probe import table_poller
from pytest_swarm.checks.release.observers.jobs.brokers.table_watch import TableWatch, _Database
from pytest_swarm.runtime import clock

pytestmark = pytest.mark.skipif(sqlite3.sqlite_version_info < (3, 37), reason="needs the SQLite version of the nodes")

INVOICE = "INSERT INTO invoices VALUES (NULL, :id)"
UPDATE = "UPDATE orders SET status = 'billed' WHERE id = :id"


class Shop:
    """Each sweep adds an order. `job` returns the statements of its job, which runs after `delay`."""

    def __init__(self, database, path, patch):
        self.database = database
        self.path = path
        self.time = 1000.0
        self.is_paused = False
        self.is_in_order = False
        self.queue = []
        self.source = "orders"
        self.delay = 0.1
        self.job = lambda _: [INVOICE]
        self.states = [(0, State.OLD)]
        self.jobs = {}
        for table in ("orders (id INTEGER PRIMARY KEY, status, worker)", "invoices (id INTEGER PRIMARY KEY, order_id)"):
            database.execute(f"CREATE TABLE {table}")
        database.execute("CREATE TABLE receipts (order_id)")
        patch.setattr(clock, "now", self.now)
        patch.setattr(table_poller, "time", Fake(time=self.now))
        waiting = functools.partial(job_effects.wait_until, clock=self.now, sleep=lambda _: self.sleep(1))
        patch.setattr(job_effects, "wait_until", waiting)
        patch.setattr(job_effects, "pause", lambda _: setattr(self, "is_paused", True))
        patch.setattr(job_effects, "resume", lambda _: setattr(self, "is_paused", False))
        self.tables = self.watch()
        self.effects = JobEffects(self.tables, Fake(containers=list), self.order, 1)

    def watch(self):
        poller = table_poller.Poller({"source": {"path": self.path}})
        tables = TableWatch(None, None)
        probe = Fake(request=lambda request: msgspec.convert(poller.report(request), Report), close=lambda: None)
        tables._probes[_Database("db", "")] = probe
        tables.is_searching = True
        tables.afresh = self.watch
        tables.read()
        return tables

    def now(self):
        self.time += 0.001
        return self.time

    def sleep(self, seconds):
        self.time += seconds
        for job in [job for job in self.queue if job[0] <= self.time and not self.is_paused]:
            if self.is_in_order and job is not self.queue[0]:
                return
            self.queue.remove(job)
            for statement in job[2]:
                self.database.execute(statement, {"id": job[1]})

    def order(self):
        key = self.database.execute(f"INSERT INTO {self.source} VALUES (NULL, 'placed', NULL)").lastrowid
        self.queue.append((self.time + self.delay, key, self.job(key)))
        self.sleep(0.2)

    def learn(self):
        self.jobs[State.OLD] = self.job
        self.effects.learn(lambda: None, has_other_queue=False, may_sleep=True)
        self.effects.old_until = self.now()
        return [(each.table, each.ratio) for each in self.effects.read()]

    def run(self, state, job, orders=4, delay=0.1):
        began = self.now()
        self.states.append((began, state))
        self.jobs[state] = job
        self.job, self.delay = job, delay
        self.effects.cause(lambda _: False, orders)
        self.delay = 0.1
        if state is State.NEW:
            self.effects.end_new(began, is_only_witness=True)

    @contextlib.contextmanager
    def set_up(self, state):
        earlier = self.job
        self.job = self.jobs.get(state, self.jobs[State.OLD])
        yield lambda: self.effects.cause_backlog(self.order, [])
        self.job = earlier

    def count(self, others=()):
        def state_at(moment):
            return [state for began, state in self.states if began <= moment][-1]

        def rates():
            return [Rates(each, each.missing(), self.effects.rounds, state_at) for each in self.effects.known]

        self.states.append((self.now(), State.AFTER_LOAD))
        self.effects.conclude(list, is_only_witness=True)
        confirmation = Confirmation(self.effects, rates, others)
        confirmation.run(self.set_up, self.jobs)
        cells = confirmation.cells()
        self.failed = {cell.symptom for cell in cells if cell.judgment is Judgment.FAILED}
        (count,) = self.effects.final or [each.count(cells) for each in rates()]
        return count


@pytest.fixture
def shop(tmp_path, monkeypatch):
    path = str(tmp_path / "shop.db")
    with contextlib.closing(sqlite3.connect(path, isolation_level=None, check_same_thread=False)) as database:
        database.execute("PRAGMA synchronous = OFF")
        yield Shop(database, path, monkeypatch)


@pytest.mark.parametrize(
    ("job", "expected"),
    [
        (lambda _: [INVOICE], [("invoices", 1)]),
        (lambda _: [INVOICE, INVOICE, UPDATE], [("invoices", 2), ("orders", 1)]),
        (lambda key: [INVOICE] * (key % 2), []),
        (lambda _: [], []),
    ],
    ids=["a row", "two rows and an update", "some requests", "nothing"],
)
def test_the_control_learns_only_a_fixed_ratio(shop, job, expected):
    shop.job = job

    assert sorted(shop.learn()) == expected
    assert not shop.is_paused
    assert shop.tables.names == []


@pytest.mark.parametrize("statement", ["DELETE FROM orders", "UPDATE orders SET status = 'done'"])
def test_a_table_that_fills_and_drains_is_a_queue(shop, statement):
    shop.job = lambda _: [f"{statement} WHERE id = :id"]
    shop.learn()

    assert shop.tables.names == ["orders"]


def test_a_queue_is_found_if_its_worker_claims_all_rows_at_once(shop):
    def job(key):
        shop.queue.append((shop.time + 3, key, ["DELETE FROM orders WHERE id = :id"]))
        return ["UPDATE orders SET status = 'picked' WHERE id = :id"]

    shop.job = job
    shop.learn()

    assert shop.tables.names == ["orders"]


def test_a_queue_is_found_if_it_drains_later_than_the_effects_show(shop):
    def job(key):
        shop.database.execute("INSERT INTO receipts VALUES (?)", [key])
        shop.queue.append((shop.time + key * 2, key, ["DELETE FROM receipts WHERE order_id = :id"]))
        return [INVOICE]

    shop.job = job
    shop.order()
    for _ in range(2):
        shop.tables.read()
        shop.sleep(2)
    shop.learn()

    assert shop.tables.names == ["receipts"]


@pytest.mark.integration
@pytest.mark.parametrize(("status", "lost"), [("succeeded", []), ("doing", [State.WORKER_STOP])])
def test_a_finished_job_need_not_keep_the_id_of_its_stopped_worker(shop, status, lost):
    def job(status, worker):
        return lambda _: [f"UPDATE orders SET status = '{status}', worker = {worker} WHERE id = :id"]

    shop.job = job("succeeded", 1)
    shop.learn()
    shop.run(State.NEW, job("succeeded", 2))
    shop.run(State.WORKER_STOP, job(status, "NULL"), orders=2)
    shop.run(State.AFTER_LOAD, job("succeeded", 2))

    assert list(shop.count().lost) == lost


@pytest.mark.integration
@pytest.mark.parametrize("statement", [INVOICE, UPDATE])
def test_lost_jobs_belong_to_the_state_that_added_their_rows(shop, statement):
    shop.job = lambda _: [statement]
    shop.learn()
    shop.run(State.UPDATE, lambda key: [statement] * (key % 2), orders=6)
    shop.run(State.NEW, lambda _: [statement])
    shop.run(State.OLD_WEB, lambda _: [], orders=2)
    shop.run(State.WORKER_STOP, lambda _: [statement])

    count = shop.count()

    assert count.lost == {State.UPDATE: 3, State.OLD_WEB: 12}
    assert [(count.rows,)] == shop.database.execute("SELECT count(*) FROM orders").fetchall()


@pytest.mark.integration
@pytest.mark.parametrize(("delay", "lost"), [(45, {}), (900, {State.UPDATE: 4})])
def test_a_late_job_is_not_lost(shop, delay, lost):
    shop.learn()
    shop.run(State.UPDATE, lambda _: [INVOICE], delay=delay)
    shop.run(State.NEW, lambda _: [INVOICE])

    assert shop.count().lost == lost


@pytest.mark.integration
@pytest.mark.parametrize(
    "job",
    [
        lambda _: ["INSERT INTO receipts VALUES (:id)"],
        lambda _: [UPDATE],
        lambda key: [INVOICE] * (key % 5 == 0),
        lambda key: [INVOICE if key % 2 else "INSERT INTO receipts VALUES (:id)"],
    ],
    ids=["another table", "an update", "batches", "partly another table"],
)
def test_a_change_of_design_is_no_loss(shop, job):
    shop.learn()
    shop.run(State.UPDATE, job, orders=13)
    shop.run(State.NEW, job)

    count = shop.count()

    assert (count.has_changed, count.lost, shop.effects.reached_limits) == (True, {}, [])
    assert not shop.failed


@pytest.mark.integration
def test_a_new_worker_that_leaves_out_some_updates_fails(shop):
    shop.job = lambda _: [UPDATE]
    shop.learn()
    shop.run(State.NEW, lambda key: [UPDATE] * (key % 5 == 0), orders=6)

    assert (shop.count().lost, shop.failed) == ({}, {DROPPED})


@pytest.mark.parametrize(("source", "job", "surplus"), [("orders", [INVOICE] * 2, 4), ("purchases", [INVOICE], 0)])
def test_jobs_run_twice_only_if_their_requests_still_write_the_same_table(shop, source, job, surplus):
    shop.learn()
    shop.database.execute("CREATE TABLE purchases (id INTEGER PRIMARY KEY, status, worker)")
    shop.source = source
    shop.run(State.NEW, lambda _: job)

    assert sum(jobs for *_, jobs in shop.effects.surpluses(shop.now(), shop.now())) == surplus


def test_a_new_worker_that_logs_errors_needs_no_repetition(shop):
    shop.learn()
    shop.run(State.NEW, lambda key: [INVOICE] * (key % 2))

    error = failure(State.NEW, Subject(Aspect.LOG, "worker", is_worker=True), "KeyError", Example(), Weight.PROOF)

    assert (shop.count([error]).lost[State.NEW], shop.effects.rounds) == (2, [])


def test_a_new_worker_that_does_nothing_loses_its_jobs(shop):
    shop.learn()
    shop.run(State.NEW, lambda _: [])

    count = shop.count()

    assert (count.is_idle, count.has_changed, count.total_lost) == (True, False, 7)


def test_without_a_later_effect_the_run_is_unproven(shop):
    shop.learn()
    shop.run(State.NEW, lambda _: [INVOICE])
    shop.sleep(10)
    shop.run(State.WORKER_STOP, lambda _: [])

    shop.effects.conclude(list, is_only_witness=True)

    assert (shop.effects.known, len(shop.effects.reached_limits)) == ([], 1)


@pytest.mark.integration
def test_a_backlog_that_stalls_behind_failing_jobs_is_not_lost(shop):
    shop.learn()
    shop.run(State.UPDATE, lambda _: [])
    shop.run(State.NEW, lambda _: [INVOICE])
    shop.run(State.WORKER_STOP, lambda _: [INVOICE], delay=150)
    shop.is_in_order = True

    assert shop.count().lost == {State.UPDATE: 4}


@pytest.mark.integration
def test_a_loss_behind_a_backlog_of_the_new_version_is_no_change_of_design(shop):
    shop.learn()
    delays = iter([0.1, *[30] * 24])

    def job(_):
        shop.delay = next(delays, 0.1)
        return [INVOICE]

    shop.run(State.NEW, job, orders=25)
    shop.run(State.OLD_WEB, lambda _: [], orders=3)
    shop.run(State.WORKER_STOP, lambda _: [INVOICE])

    assert State.OLD_WEB in shop.count().lost
