"""A release whose workers write invoices, simulated without a database. The counting and the judge are real."""

import contextlib
import functools
import random
from concurrent import futures
from types import SimpleNamespace as Fake

from pytest_swarm.analysis.audits.release.observations import Judgment
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.observers.effects import job_effects
from pytest_swarm.checks.release.observers.effects.confirmation import Confirmation
from pytest_swarm.checks.release.observers.effects.effects import JobEffect
from pytest_swarm.checks.release.observers.effects.rates import Rates
from pytest_swarm.runtime import clock

ORDERS = {
    State.OLD: 16,
    State.MIGRATED: 6,
    State.UPDATE: 15,
    State.NEW: 10,
    State.OLD_WORKERS: 6,
    State.OLD_WEB: 6,
    State.WORKER_STOP: 10,
}


def one_invoice(_):
    return 1


def at_once(function, _name):
    future = futures.Future()
    future.set_result(function())
    return future


class SimulatedRelease:
    """`old` and `new` get the release, and return the number of invoices that a worker writes for the next order."""

    def __init__(self, patch, seed, old=one_invoice, new=one_invoice, *, job_seconds=0.1, delay=lambda _: 0):
        self.random = random.Random(seed)
        self.workers = {False: old, True: new}
        self.job_seconds = job_seconds
        self.delay = delay
        self.time = self.busy_until = 1000.0
        self.state = State.OLD
        self.states = []
        self.orders = []
        self.invoices = []
        self.position = 0
        """The number of earlier orders in this state or round."""
        self.backlog = None
        patch.setattr(clock, "now", lambda: self.time)
        waiting = functools.partial(job_effects.wait_until, clock=clock.now, sleep=lambda _: self.sleep(3))
        patch.setattr(job_effects, "wait_until", waiting)
        patch.setattr(job_effects, "sleep", self.sleep)
        patch.setattr(job_effects, "in_background", at_once)
        patch.setattr(job_effects, "pause", lambda _: setattr(self, "backlog", []))
        patch.setattr(job_effects, "resume", self.resume)
        self.effects = job_effects.JobEffects(Fake(mark=clock.now), Fake(containers=list), self.order, 1)
        self.effects.read = self.read
        self.effects.writes_elsewhere = lambda: False

    def read(self):
        written = sorted(time for time in self.invoices if time <= self.time)
        self.effects.known = [JobEffect("orders", "invoices", 1, list(self.orders), written)]
        return self.effects.known

    def sleep(self, seconds):
        self.time += seconds

    def order(self):
        self.sleep(0.3)
        self.orders.append(self.time)
        job = self.workers[self.state.versions.are_workers_new](self), self.delay(self)
        self.position += 1
        if self.backlog is None:
            self.work(*job)
        else:
            self.backlog.append(job)

    def work(self, invoices, delay):
        self.busy_until = max(self.busy_until, self.time) + self.job_seconds
        self.invoices += [self.busy_until + delay] * invoices

    def resume(self, _):
        for job in self.backlog:
            self.work(*job)
        self.backlog = None

    def enter(self, state):
        self.sleep(0.1)
        self.state = state
        self.position = 0

    @contextlib.contextmanager
    def set_up(self, state):
        def cause_jobs():
            self.enter(state)
            self.effects.cause_backlog(self.order, [])

        yield cause_jobs

    def run(self):
        for state, orders in ORDERS.items():
            self.enter(state)
            self.states.append((self.time, state))
            for _ in range(orders):
                self.order()
            self.sleep(2 if state.has_new_server else max(self.busy_until - self.time, 0) + 0.1)
        self.enter(State.AFTER_LOAD)
        self.states.append((self.time, State.AFTER_LOAD))
        self.effects.conclude(list, is_only_witness=False)
        (effect,) = self.read()
        confirmation = Confirmation(self.effects, self.rates)
        confirmation.run(self.set_up, ORDERS, may_be_doubled=effect.is_ahead)
        self.rows = confirmation.rows()
        cells = confirmation.cells()
        self.failed = {(cell.state, cell.symptom) for cell in cells if cell.judgment is Judgment.FAILED}
        self.warns = any(cell.judgment is Judgment.SUSPECT for cell in cells)
        (self.count,) = (each.count(cells) for each in self.rates())
        return self

    def rates(self):
        def state_at(moment):
            return next(state for began, state in reversed(self.states) if began <= moment)

        return [Rates(each, each.missing(), self.effects.rounds, state_at) for each in self.effects.known]
