"""Carries out the plugin's orders for sweeps.

It runs in the load's process, so a file's setup runs once, and its modules give the sweeps' users other accounts and
ids than the load's. The requests of those users reach no listener: neither Locust's statistics nor the file's own.
"""

from __future__ import annotations

import functools
import itertools
import random
import warnings
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple, cast

import gevent
from gevent.event import Event
from gevent.pool import Pool
from locust import User
from locust.env import Environment
from locust.exception import StopUser
from urllib3.exceptions import InsecureRequestWarning

from swarm_loadgen import patches
from swarm_loadgen.config import DEFAULT_USERS, Config, UserLocustfile
from swarm_loadgen.crawl.addresses import route_of
from swarm_loadgen.crawl.crawler import Crawler
from swarm_loadgen.crawl.leads import Leads
from swarm_loadgen.record import ANSWERED, ClientRecord
from swarm_loadgen.record_files import write_atomically
from swarm_loadgen.sweep.context import SweepContext, current_sweep, spawn_in
from swarm_loadgen.sweep.created import CreatedRecords
from swarm_loadgen.sweep.messages import ORDER_FILE, RESULT_FILE, SWEEP_SECONDS, Offer, Order, Result, Step
from swarm_loadgen.sweep.repetitions import Repetitions
from swarm_loadgen.sweep.revisits import Revisits
from swarm_loadgen.sweep.shares import Shares, shows_limit
from swarm_loadgen.sweep.task_tree import Node, tree_of
from swarm_loadgen.sweep.think_time import intercept_sleeps
from swarm_loadgen.sweep.visitor import Habits, Span, Visitor
from swarm_loadgen.targets import Target, parse_target
from swarm_loadgen.user_file.events import SENT, record_of_event
from swarm_loadgen.user_file.reads import Reads
from swarm_loadgen.user_file.task_errors import TaskErrors
from swarm_loadgen.user_file.users import live_users

_POLL_SECONDS = 0.05
_KILL_SECONDS = 1.0
_END_SECONDS = 900.0
"""How long Locust's end waits for the next order."""
_GAVE_UP = "a user skipped its remaining tasks, because its failing ones took too long"
_CONTROL_COHORTS = 2
_REFILL_SECONDS = 1.0
"""The usual period of a rate limit that only a divided class reaches."""


class _Part(NamedTuple):
    """What one user does in a sweep."""

    tree: Node
    cohort: str
    share: int = 0
    last_task: str = ""
    """The task that stops it."""


class _OutOfTime(Exception):
    pass


class Sweeper:
    def __init__(
        self, environment: Environment, config: Config, leads: Leads, created: CreatedRecords, reads: Reads
    ) -> None:
        self._reads = reads
        self._created = created
        self._leads = leads
        self._environment = environment
        self._load = cast(UserLocustfile, config.workload)
        self._order_file = Path(config.targets_file).with_name(ORDER_FILE)
        self._result_file = Path(config.results, RESULT_FILE)
        self._order = Order()
        self._visitors: dict[_Part, Visitor] = {}
        self._habits = Habits()
        self._revisits = Revisits()
        self._repetitions: Repetitions | None = None
        self._lessons: list[tuple[Step, ClientRecord, Any]] = []
        """The teacher's responses in this sweep. Only its end shows which sessions last."""
        self._starts: list[Step] = []
        """Those of the users of this crawl."""
        self._has_load_ended = Event()
        self._has_ended = Event()

    @functools.cached_property
    def _trees(self) -> list[Node]:
        """By the first order, Locust has selected the tasks by their tags, and the file's listeners have run."""
        return [tree_of(user, user.__name__) for user in self._environment.user_classes if user.run is User.run]

    @functools.cached_property
    def _users(self) -> int:
        """The number of the load's users."""
        return self._load.users or getattr(self._environment.parsed_options, "num_users", None) or DEFAULT_USERS

    @functools.cached_property
    def _shares(self) -> Shares:
        return Shares(self._users // _CONTROL_COHORTS)

    @functools.cached_property
    def _crawler(self) -> Crawler:
        random.seed(0)  # so that the file's users do the same in each twin
        return Crawler([functools.partial(self._sign_in, tree) for tree in self._trees], self._record)

    @property
    def has_begun(self) -> bool:
        return self._order.number > 0

    def serve(self) -> None:
        """Carry out each order, until the last one."""
        while not self._order.is_last:
            gevent.sleep(_POLL_SECONDS)
            if not self._order_file.exists():
                continue
            order = Order.from_json(self._order_file.read_text(encoding="utf-8"))
            if order.number > self._order.number:
                if not self.has_begun:
                    _isolate(self._environment)
                    intercept_sleeps()
                    assert self._environment.runner is not None
                    self._habits.lenders = list(live_users(self._environment.runner).values())
                self._order = order
                self._habits.limit_factor = order.limit_factor
                write_atomically(self._result_file, self._result_of(order).to_json())
        self._has_ended.set()

    def outlast_load(self) -> None:
        """Call this when the load's users have ended. It delays the file's teardown until the last order."""
        self._has_load_ended.set()
        latest = None
        while latest is not self._order:
            latest = self._order
            self._has_ended.wait(_END_SECONDS * latest.limit_factor)

    def _result_of(self, order: Order) -> Result:
        try:
            return self._sweep(order)
        except _OutOfTime:
            reason = f"a sweep took over {SWEEP_SECONDS * order.limit_factor:g} s"
            return Result(order.number, (), failure=reason, reached_limit=reason)
        except Exception as error:  # noqa: BLE001 - a file may change any part of Locust, and its load must go on
            return Result(order.number, (), failure=self._describe(error))

    def _describe(self, error: Exception) -> str:
        """Name the innermost line of the user's files. If the error passed through none, the line is the plugin's."""
        errors = TaskErrors(self._load.path)
        errors.on_error(error, error.__traceback__)
        (found,) = errors.take()
        return f"outside the tasks, {found.location} raised {found.kind}: {found.message}".removesuffix(": ")

    def _sweep(self, order: Order) -> Result:
        if order.follows_load and not self._load.only_sweeps:
            self._has_load_ended.wait()
        target = parse_target(order.target) if order.target else None
        if order.crawls:
            return self._crawl(order, target)
        if order.reads_back:
            return self._read_back(order, target)
        if order.repeated or self._repetitions is not None:
            return Result(order.number, (), steps=self._repeat(order, target), secrets=SENT.values())
        trees = [tree for tree in self._trees if not tree.is_skipped(order.skipped)]
        visitors = self._visit(order, self._assign_parts(order, trees))
        if order.is_control:
            visitors = self._reunite(order, trees, visitors)
            self._divide(order, trees, visitors)
        self._teach([visitor for visitor, part in visitors.items() if not part.last_task])
        if order.revisits:
            self._revisit(order, target)
        return Result(
            number=order.number,
            tasks=[name for tree in self._trees for name in tree.task_names()],
            reached_limit=_GAVE_UP if any(visitor.has_given_up for visitor in visitors) else "",
            own_loops=[user.__name__ for user in self._environment.user_classes if user.run is not User.run],
            steps=[step for visitor in visitors for step in visitor.steps],
            revisits=sorted(self._revisits.results, key=lambda each: each.number) if order.revisits else (),
            has_records=order.follows_load and bool(self._created),
            leads=list(self._offers_of_leads()) if order.follows_load else (),
            reads=list(self._reads.of_site()) if order.follows_load else (),
            secrets=SENT.values(),
        )

    def _offers_of_leads(self) -> Iterator[Offer]:
        users = {tree.name: number for number, tree in enumerate(self._trees)}
        for number, (url, name) in enumerate(self._leads.reads.items()):
            yield from [Offer(users[name], number, route_of(url), url, is_lead=True)] if name in users else ()

    def _crawl(self, order: Order, target: Target | None) -> Result:
        warnings.simplefilter("ignore", InsecureRequestWarning)
        self._starts = []
        running = spawn_in(SweepContext(lambda **_: None, target), functools.partial(self._crawler.crawl, order))
        _await([running], 1, order)
        generated, note = running.get()
        return Result(
            order.number,
            (),
            reached_limit=note,
            steps=self._starts,
            generated=generated,
            starts=self._crawler.starts,
            offered=self._crawler.offered,
            reads=list(self._reads.of_site()),
            is_out_of_time=self._crawler.is_out_of_time,
            secrets=SENT.values(),
        )

    def _read_back(self, order: Order, target: Target | None) -> Result:
        warnings.simplefilter("ignore", InsecureRequestWarning)
        running = spawn_in(
            SweepContext(lambda **_: None, target, is_confined=True),
            lambda: list(self._created.read_back(order.excluded)),
        )
        _await([running], 1, order)
        return Result(order.number, (), records=running.get())

    def _sign_in(self, tree: Node) -> tuple[Any, list[Any]]:
        """Run the tasks as a new user. Return it, and its successful responses."""
        responses = []

        def record(step: Step, event: Mapping[str, Any]) -> ClientRecord:
            found = self._record(event)
            if found.request_class == ANSWERED and found.shape and hasattr(event["response"], "request"):
                responses.append((id(step), found, event["response"]))
            return found

        visitor = Visitor(tree, "", self._environment, self._load.path, record, self._habits)
        target = parse_target(self._order.target) if self._order.target else None
        try:
            _await([visitor.start_sweep(self._order.skipped, target, "")], 1, self._order)
        finally:
            visitor.end_sweep()
        self._starts += [step for step in visitor.steps if step.is_start]
        live = set(map(id, visitor.live_steps))
        lasting = [(found, response) for step, found, response in responses if step in live]
        for found, response in lasting:
            self._reads.on_response(found, response)
        return visitor.user, [response for _, response in lasting]

    def _repeat(self, order: Order, target: Target | None) -> list[Step]:
        """Begin, redirect or end the repetitions. Only their end has steps."""
        repetitions = self._repetitions
        if repetitions is None:
            users = {}
            for task in order.repeated:
                tree = next(tree for tree in self._trees if tree.contains(task))
                users[self._new_visitor(task, tree)] = set(tree.task_names()) - {task}
            self._repetitions = Repetitions(users, target)
            self._repetitions.await_start()
        elif order.redirects:
            repetitions.redirect(target)
        else:
            self._repetitions = None
            return repetitions.finish()
        return []

    def _visit(self, order: Order, visitors: dict[Visitor, _Part]) -> dict[Visitor, _Part]:
        """Run these users. A division never leads to more at once than the load has, or than the control had."""
        target = parse_target(order.target) if order.target else None
        span = Span(order.switches, parse_target(order.second_target) if order.second_target else None)
        in_control = min(self._users, _CONTROL_COHORTS * sum(map(self._shares.count, self._trees)))
        undivided = sum(not part.share for part in visitors.values())

        def start(visitor: Visitor, part: _Part) -> gevent.Greenlet[Any, Any]:
            skipped = {*order.skipped, *self._shares.others(part.tree, part.share)}
            return visitor.start_sweep(skipped, target, part.last_task, span)

        try:
            _await(itertools.starmap(start, visitors.items()), max(in_control, undivided), order)
        finally:
            for visitor in visitors:
                visitor.end_sweep()
        return visitors

    def _divide(self, order: Order, trees: list[Node], visitors: dict[Visitor, _Part]) -> None:
        """Divide the large classes. Their further users run once now, so that they return in the next sweep."""
        steps = [step for visitor in visitors for step in visitor.steps]
        for tree in trees:
            self._shares.divide(tree, steps)
        further = [part for part in self._parts(order, trees) if part not in self._visitors]
        self._visit(order, {self._visitor(part): part for part in further})

    def _reunite(self, order: Order, trees: list[Node], visitors: dict[Visitor, _Part]) -> dict[Visitor, _Part]:
        """Sweep the classes again whose division has changed a result, and discard that."""
        steps = [step for visitor in visitors for step in visitor.steps]
        for tree in trees:
            self._shares.review(tree, steps, order.skipped)
        divided = {part.tree for part in visitors.values() if part.share}
        reunited = [tree for tree in trees if tree in divided and self._shares.count(tree) == 1]
        for tree in reunited:
            self._visitors.pop(_Part(tree, order.teacher), None)  # it is no longer a new user
        gevent.sleep(_REFILL_SECONDS if reunited else 0)
        kept = {visitor: part for visitor, part in visitors.items() if part.tree not in reunited}
        return kept | self._visit(order, self._assign_parts(order, reunited))

    def _parts(self, order: Order, trees: list[Node]) -> list[_Part]:
        shares = [(tree, share) for tree in trees for share in range(self._shares.count(tree))]
        return [_Part(tree, cohort, share) for cohort in order.cohorts for tree, share in shares]

    def _assign_parts(self, order: Order, trees: list[Node]) -> dict[Visitor, _Part]:
        """Return the sweep's visitors.

        A task that stops its user needs one whose session has no later use. Extra users count towards the last cohort.
        """
        visitors = {self._visitor(part): part for part in self._parts(order, trees)}
        can_leave = order.leaving in order.cohorts and order.leaving != order.teacher
        for tree in trees if order.cohorts else ():
            stoppers = sorted(filter(tree.contains, self._habits.stoppers.difference(order.skipped)))
            if stoppers and can_leave:
                leaving = _Part(tree, order.leaving, self._shares.owner(stoppers[-1]))
                visitors[self._visitor(leaving)] = leaving._replace(last_task=stoppers.pop())
            for task in stoppers:
                extra = _Part(tree, order.cohorts[-1], self._shares.owner(task), task)
                visitors[self._new_visitor(extra.cohort, tree)] = extra
        return visitors

    def _teach(self, visitors: list[Visitor]) -> None:
        """Keep the teacher's requests for revisits, except for those of stopped users."""
        live = {id(step) for visitor in visitors for step in visitor.live_steps}
        lessons, self._lessons = self._lessons, []
        for step, record, response in lessons:
            if id(step) in live:
                self._revisits.learn(step.task, record, response, only_assets=self._order.only_assets)

    def _revisit(self, order: Order, target: Target | None) -> None:
        warnings.simplefilter("ignore", InsecureRequestWarning)
        context = SweepContext(lambda **_: None, target)
        # The URLs of one user are requested one by one, as that user did.
        senders = self._revisits.senders(order.skipped, self._record, self._shares.owner)
        _await((spawn_in(context, send) for send in senders), self._users, order)

    def _visitor(self, part: _Part) -> Visitor:
        if part not in self._visitors:
            self._visitors[part] = self._new_visitor(part.cohort, part.tree)
        return self._visitors[part]

    def _new_visitor(self, cohort: str, tree: Node) -> Visitor:
        return Visitor(tree, cohort, self._environment, self._load.path, self._record_of_step, self._habits)

    def _record_of_step(self, step: Step, event: Mapping[str, Any]) -> ClientRecord:
        record = self._record(event)
        response = event.get("response")
        if not (self._order.target or self._has_load_ended.is_set()):
            self._created.learn(record, response)
        if self._order.is_control and shows_limit(record, response):
            self._shares.forbid()
            for visitor in (visitor for part, visitor in self._visitors.items() if part.share):
                visitor.retire()
        if step.cohort == self._order.teacher:
            self._lessons.append((step, record, response))
        return record

    def _record(self, event: Mapping[str, Any]) -> ClientRecord:
        return record_of_event(event, "sweep", self._load.host, 0.0, self._load.accepted)


def _await(greenlets: Iterable[gevent.Greenlet[Any, Any]], at_once: int, order: Order) -> None:
    """Take each from a lazy iterable when there is room for it, and wait for all. Raises _OutOfTime."""
    pool = Pool(at_once)
    try:
        with gevent.Timeout(SWEEP_SECONDS * order.limit_factor, _OutOfTime):
            for greenlet in greenlets:
                pool.add(greenlet)
                pool.wait_available()
            pool.join()
    finally:
        gevent.killall(list(pool), block=False)
        # A bare `except:` in a task's loop survives the kill.
        pool.join(timeout=_KILL_SECONDS)


def _isolate(environment: Environment) -> None:
    """Keep the requests of a sweep from Locust's listeners, and its tasks from ending the load."""
    fire = environment.events.request.fire

    def fire_or_divert(**event: Any) -> None:
        sweep = current_sweep()
        listener: Callable[..., None] = sweep.on_request if sweep else fire
        listener(**event)

    def only_for_load(end: Callable[..., None]) -> Callable[..., None]:
        def end_or_stop_user(*arguments: Any, **keywords: Any) -> None:
            if current_sweep():
                raise StopUser
            end(*arguments, **keywords)

        return end_or_stop_user

    patches.FIRE_EVENT.replace(lambda _: fire_or_divert, on=environment.events.request)
    patches.END_LOAD.replace(only_for_load, on=environment.runner)
