"""A Locust file whose responses a scripted `Site` decides."""

import dataclasses
import functools
import itertools

from pytest_swarm.analysis.audits.release.states import State
from swarm_loadgen.json_shape import json_shape
from swarm_loadgen.masking import Mask
from swarm_loadgen.record import ClientRecord, Shape
from swarm_loadgen.sweep.messages import ReadRecord, Result, Revisit, Step


def record(path, response=200, at=0.0, seconds=0.01):
    """`response` is a status, or the JSON body of a success."""
    status = response if isinstance(response, int) else 200
    shape, values = (Shape(), "") if isinstance(response, int) else json_shape(response, Mask())
    fields = {
        "status": status,
        "shape": shape,
        "values": values,
        "finished": at + seconds,
        "finished_monotonic": seconds,
    }
    return ClientRecord(
        str(at), "", at, 0.0, path=path, request_class="answered" if status < 400 else "http-error", **fields
    )


class Locust:
    def __init__(self, site, tasks):
        self.site = site
        self.tasks = [f"Agent.{task}" for task in tasks]
        self.started = {}

    def send(self, order):
        self.order = order

    def receive(self):
        site = self.site
        state = State.OLD_WEB if self.order.target else State.OLD_WORKERS if site.has_worker_copy else site.live
        if self.order.target == "new copy:80" or (site.worker_copy == "new worker" and site.has_worker_copy):
            state = State.NEW_COPIES
        elif self.order.target and site.has_worker_copy:
            state = State.OLD_COPIES
        if self.order.reads_back:
            update = site.cluster.operations[-1]
            times = (1.8e9, update.started + 0.1, update.finished + 0.0001)
            found = [
                (time, sign == "+", 500 * (sign == "!"))
                for time, own in zip(times, site.read_back, strict=True)
                for sign in own
            ]
            return Result(1, (), records=[ReadRecord(site.created_by, "its id", *each) for each in found])
        if self.order.target.startswith("old"):
            return Result(1, self.tasks, steps=self._steps(self._respond_in_control, "copy"))
        if self.order.target.startswith("fresh"):
            return Result(1, self.tasks, steps=self._steps(self._respond_in_experiment, "copy"))
        steps = self._steps(functools.partial(site.respond, state), state)
        paths = ["/tickets/7", "/app.js", *(["/new.js"] if site.has_new_script and site.live is State.NEW else [])]
        revisits = []
        for number, path in enumerate(paths if self.order.revisits else []):
            response = record(path, site.respond(state, path, None))
            revisits.append(Revisit(number, "Agent.list", path if number else "", response, path, path == "/new.js"))
        sent = [each for step in steps for each in step.records] + [revisit.record for revisit in revisits]
        has_failure = any(each.status >= 500 for each in sent)
        if state is State.NEW and site.hangs_on_new and has_failure:
            site.records += [record("/list", 500, at=site.advance()) for _ in range(site.hangs_on_new)]
            site.advance(60)
        if steps:
            site.write_logs(state)
            site.enqueue(state, site.jobs(state))
        return Result(1, self.tasks, steps=steps, revisits=revisits, has_records=bool(site.read_back))

    def _steps(self, respond, place):
        steps = []
        for cohort, task in itertools.product(self.order.cohorts, self.tasks):
            if task not in self.order.skipped:
                path = self.site.path(task.partition(".")[2])
                records = [record(path, respond(path, self.started.setdefault(cohort, place)))]
                steps.append(Step(cohort, task, [*records, *self._posts(task, path)]))
        return steps

    def _posts(self, task, path):
        if self.site.form:
            targets = self.order.target, self.order.second_target if task in self.order.switches else self.order.target
            is_old = [target == "copy:80" or self.site.live is not State.NEW for target in targets]
            status = self.site.form(*("old" if old else "new" for old in is_old))
            yield dataclasses.replace(record(path, status), method="POST")

    def _respond_in_experiment(self, path, started):
        if self.site.in_experiment is None:
            return self.site.respond(State.NEW, path, State.NEW)
        return self.site.in_experiment(set(self.order.target.split()[1:]), path, started)

    def _respond_in_control(self, path, _):
        return self.site.in_control(set(self.order.target.split()[1:]), path)
