"""Sweeps in a real Locust process. Most tests share one run, because each start takes a second."""

from __future__ import annotations

import contextlib
import csv
from pathlib import Path
from types import SimpleNamespace

import pytest

from pytest_swarm.load.generator_config import STOP_FILE
from pytest_swarm.load.sweep_channel import SweepFailed
from swarm_loadgen.sweep.messages import Result, Step
from tests.support.until import wait_until
from tests.unit.pytest_swarm.locust_runs import needs_final_statistics, records_in
from tests.unit.workloads.generator.swarm_loadgen.sweep.swept_site import running, serving

pytestmark = pytest.mark.integration

SHOP = """
Loader.fixed_count = 1
heard = open("heard", "w", buffering=1)
events.request.add_listener(lambda name, **_: print(name, file=heard))
events.test_stop.add_listener(lambda **_: print("test_stop", file=heard))

class Weighted(HttpUser):
    @task
    def read(self):
        if hasattr(self, "written"):
            self.client.get("/read")
    @task(1000)
    def write(self):
        self.written = self.client.post("/write")
    @task
    def forget(self):
        del self.written
    @tag("slow")
    @task
    def excluded(self):
        self.client.get("/excluded")
    @task
    def crash(self):
        with self.client.get("/crash", catch_response=True) as response:
            response.json()["absent"]
    @task
    def page(self):
        self.client.get("/page?number=2")

class Quitter(HttpUser):
    @task
    def quit(self):
        self.client.get("/quit")
        self.environment.runner.quit()

class Account(TaskSet):
    def on_start(self):
        self.client.post(f"/login/{next(ACCOUNTS)}", name="/login")
    @task
    def leave(self):
        self.interrupt()
    @task
    class Checkout(SequentialTaskSet):
        def add(self):
            self.client.get("/add")
        def pay(self):
            self.client.get("/pay")
            self.interrupt()
        tasks = [add, add, pay]
    @task
    def profile(self):
        self.client.get("/profile")
class Plain(HttpUser):
    tasks = [Account]
class Fast(FastHttpUser):
    tasks = [Account]

class Planner(HttpUser):
    wait_time = constant(60)
    @task
    class Plan(TaskSet):
        @task
        def plan(self):
            self.client.post("/plan")
            self.wait()
            self.schedule_task(lambda tasks: tasks.client.get("/planned"))

SCARCE = ["only"]
class Scarce(HttpUser):
    def on_start(self):
        if SCARCE:
            self.client.post("/login/" + SCARCE.pop(), name="/login")
    @task
    def inbox(self):
        self.client.get("/inbox")

class Sleeper(HttpUser):
    @task
    def think(self):
        for pause in (time.sleep, gevent.sleep, sleep):
            pause(60)
        self.client.get("/think")
    def finish(self):
        # On a busy machine, no clock tells a shortened sleep from a whole one.
        self.client.get("/done" if current_sweep().sleep_length(5) == 5 else "/early")
    @task
    def job_of_a_read(self):
        self.client.get("/job")
        self.finish()
    @task
    def job_of_a_write(self):
        self.client.post("/job")
        self.finish()
"""
ORDERINGS = """
def orders(self):
    if not self.client.get("/orders").ok:
        raise StopUser
def logout(self):
    self.client.get("/logout")
    raise StopUser
def close(self):
    self.client.post("/close")
    self.stop()
def kill(self):
    self.client.post("/kill")
    self.stop(force=True)
def create(self):
    self.item = self.client.post("/create")
def read(self):
    if self.item:
        self.client.get("/read")
def delete(self):
    if self.item:
        self.item = not self.client.post("/delete")
class Member(HttpUser):
    abstract = True
    item = None
    on_start = Loader.on_start
class First(Member):
    tasks = [logout, orders]
class Last(Member):
    tasks = [orders, logout]
class Nested(Member):
    class Exit(SequentialTaskSet):
        tasks = [logout]
    tasks = [Exit, orders]
class Twice(Member):
    tasks = [close, kill, orders]
class Flaky(Member):
    def on_start(self):
        self.paths = {name: iter(["/fine", "/early"]) for name in ("think", "back_off")}
    @task
    def think(self):
        sleep(0.02)
        self.client.get(next(self.paths["think"], "/fine"))
    @task
    def back_off(self):
        if not self.client.get(next(self.paths["back_off"], "/fine")).ok:
            sleep(0.02)
class Never(Member):
    tasks = [read, orders]
for number, tasks in enumerate(itertools.permutations([read, create, delete])):
    globals()[f"Crud{number}"] = type(f"Crud{number}", (Member,), {"tasks": list(tasks)})
"""
PYTEST_STYLE = """
import time
def test_home(session):
    session.get("/home")
    time.sleep(0.02)
def test_fast(fastsession):
    fastsession.get("/fast")
    time.sleep(0.02)
"""


@pytest.fixture(scope="module")
def shop(tmp_path_factory: pytest.TempPathFactory) -> SimpleNamespace:
    """The results of several orders. The load has one user, a `Loader`."""
    folder = tmp_path_factory.mktemp("shop")
    with serving() as server, serving() as copy, running(folder, SHOP, server, exclude_tags=["slow"]) as order:
        run = SimpleNamespace(folder=folder, server=server, copy=copy)
        wait_until(lambda: "/browse" in server.paths)
        run.first = order(cohorts=["a"], teacher="a")
        with contextlib.suppress(TimeoutError):
            wait_until(lambda: len(server.open) == 1, 5)
        run.open = list(server.open.values())
        server.missing.add("/app.js")
        others = [task for task in run.first.tasks if task.startswith(("Loader", "Sleeper"))]
        run.revisited = order(revisits=True, skipped=others)
        earlier = len(server.seen)
        run.second = order(cohorts=["a", "b"], skipped=others, target=copy.address)
        wait_until(lambda: len(server.seen) > earlier)
        run.beside_copy = server.paths[earlier:]
        (folder / STOP_FILE).touch()
        order(follows_load=True)
        run.last = order(cohorts=["a"], skipped=[task for task in run.first.tasks if task != "Weighted.page"])
        run.heard_before_end = (folder / "heard").read_text().split()
    return run


def steps_of(result: Result, user: str, cohort: str = "a") -> list[Step]:
    return [step for step in result.steps if step.cohort == cohort and step.task.startswith(user)]


def paths_of(result: Result, user: str, cohort: str = "a") -> list[str]:
    return [record.path for step in steps_of(result, user, cohort) for record in step.records]


def test_each_task_runs_once_whatever_its_weight_and_an_idle_one_after_the_others(shop) -> None:
    assert paths_of(shop.first, "Weighted") == ["/write", "/crash", "/page", "/read"]


def test_a_task_does_not_wait_and_runs_what_it_schedules(shop) -> None:
    assert paths_of(shop.first, "Planner") == ["/plan", "/planned"]


def test_the_tasks_leave_out_excluded_tags_and_what_cannot_send_a_request(shop) -> None:
    listed = {task.partition(".")[2] for task in shop.first.tasks if task.startswith(("Weighted", "Fast"))}

    assert listed == {
        *("read", "write", "crash", "page"),
        *("Account.Checkout.add", "Account.Checkout.pay", "Account.profile"),
    }


def test_an_exception_belongs_to_its_step(shop) -> None:
    (step,) = steps_of(shop.first, "Weighted.crash")

    assert step.error.kind == "KeyError"
    assert step.error.location.startswith("locustfile.py:")


@pytest.mark.parametrize("user", ["Plain", "Fast"])
def test_a_sequence_keeps_its_order_and_a_returning_user_its_task_set(shop, user: str) -> None:
    tasks = ["/add", "/add", "/pay", "/profile"]

    assert paths_of(shop.first, user) == paths_of(shop.second, user, "b") == ["/login", *tasks]
    assert paths_of(shop.second, user) == tasks


def test_returning_users_keep_their_cookies(shop) -> None:
    first, second = ({cookie for path, cookie in s.seen if path == "/profile"} for s in (shop.server, shop.copy))

    assert (len(first), len(second)) == (2, 4)
    assert first < second
    assert {cookie.removeprefix("session=") for cookie in second} <= set(shop.second.secrets)


def test_no_account_of_a_module_is_used_twice(shop) -> None:
    logins = [path for path in (*shop.server.paths, *shop.copy.paths) if path.startswith("/login/")]

    assert len(logins) == len(set(logins)) == 7


def test_a_user_for_whom_no_account_is_left_is_marked(shop) -> None:
    marked = [(step.cohort, step.task) for step in shop.second.steps if step.lacks_login]

    assert marked == [("b", "Scarce.inbox")]


@needs_final_statistics
def test_only_the_load_reaches_the_records_the_statistics_and_the_listeners(shop) -> None:
    of_load = [path for path, cookie in shop.server.seen if cookie == "session=account-0"]
    expected = ["/login", *of_load]
    (statistics,) = shop.folder.glob("*_stats.csv")
    total = list(csv.DictReader(statistics.read_text().splitlines()))[-1]

    assert [record.path for record in records_in(shop.folder / "requests.jsonl")] == expected
    assert int(total["Request Count"]) == len(expected)
    assert shop.heard_before_end == expected


def test_a_target_receives_only_the_sweep_and_the_load_outlives_a_quit(shop) -> None:
    assert shop.copy.paths.count("/quit") == 1
    assert "/browse" not in shop.copy.paths
    assert set(shop.beside_copy) == {"/browse"}


def test_the_teardown_of_the_file_waits_for_the_last_order(shop) -> None:
    assert paths_of(shop.last, "") == ["/page"]
    assert "test_stop" not in shop.heard_before_end
    assert (shop.folder / "heard").read_text().split()[-1] == "test_stop"


def test_only_the_connection_of_the_load_stays_open(shop) -> None:
    assert shop.open == ["/browse"]


def test_revisits_repeat_successful_reads_and_the_assets_of_their_pages(shop) -> None:
    found = {(revisit.task, revisit.asset, revisit.record.status) for revisit in shop.revisited.revisits}

    assert {("Weighted.page", "", 200), ("Weighted.page", "/app.js", 404)} < found
    assert not {task for task, _, _ in found} & {"Weighted.write", "Weighted.crash", "Sleeper.think"}
    assert shop.server.paths.count("/page?number=2") == 3
    assert not any(revisit.is_of_new_page for revisit in shop.revisited.revisits)


def test_an_asset_is_of_a_new_page_once_the_new_version_has_taught_it(tmp_path: Path) -> None:
    source = 'class Reader(HttpUser):\n    @task\n    def page(self):\n        self.client.get("/page")\n'
    with serving() as server, running(tmp_path, source, server, only_sweeps=True) as order:
        order(cohorts=["a"], teacher="a", only_assets=True)
        revisits = order(revisits=True).revisits

    assert [(revisit.asset, revisit.is_of_new_page) for revisit in revisits] == [("/app.js", True)]


def test_think_time_is_shortened_but_not_the_wait_for_a_job(shop) -> None:
    assert paths_of(shop.first, "Sleeper") == ["/think", "/job", "/done", "/job", "/done"]
    # Only a failure shows that a read has started a job.
    assert shop.server.paths.count("/early") == 1


@pytest.fixture(scope="module")
def orderings(tmp_path_factory: pytest.TempPathFactory) -> SimpleNamespace:
    """The results of several orders, for users whose tasks depend on their order."""
    folder = tmp_path_factory.mktemp("orderings")
    with serving() as server, running(folder, ORDERINGS, server, only_sweeps=True) as order:
        run = SimpleNamespace(server=server)
        run.first = order(cohorts=["a"], teacher="a")
        crud = [task for task in run.first.tasks if task.startswith("Crud")]
        run.taught = order(cohorts=["b"], teacher="b", leaving="b", skipped=crud)
        run.later = order(cohorts=["a", "c"], leaving="c", skipped=crud)
        run.revisited = order(revisits=True)
        server.missing.add("/orders")
        run.broken = [order(cohorts=["a"], skipped=[*crud, "Last.logout"]) for _ in range(2)]
    return run


@pytest.mark.parametrize("user", ["First", "Last", "Nested"])
def test_a_logout_runs_last_and_only_for_a_user_whose_session_has_no_later_use(orderings, user: str) -> None:
    assert paths_of(orderings.first, user)[-3:] == ["/logout", "/login", "/orders"]
    assert paths_of(orderings.taught, user, "b") == ["/login", "/orders", "/login", "/orders", "/logout"]
    assert paths_of(orderings.later, user) == ["/orders"]
    assert paths_of(orderings.later, user, "c") == ["/login", "/orders", "/logout"]


def test_each_task_that_stops_its_user_gets_a_user_of_its_own(orderings) -> None:
    assert paths_of(orderings.later, "Twice", "c") == ["/login", "/orders", "/kill", "/login", "/orders", "/close"]


def test_no_task_and_no_revisit_uses_a_session_after_its_logout(orderings) -> None:
    ended = set()
    for path, cookie in orderings.server.seen:
        assert cookie not in ended
        if path in ("/logout", "/close", "/kill"):
            ended.add(cookie)
    assert "/orders" in [revisit.record.path for revisit in orderings.revisited.revisits]


def test_a_user_who_gives_up_at_a_new_fault_can_repeat_it(orderings) -> None:
    assert [paths_of(result, "Last") for result in orderings.broken] == [["/orders"], ["/orders"]]


@pytest.mark.parametrize(("task", "may_need_sleeps"), [("Flaky.think", True), ("Flaky.back_off", False)])
def test_a_new_failure_is_kept_although_the_task_passes_with_its_own_sleeps(orderings, task, may_need_sleeps) -> None:
    assert paths_of(orderings.later, task) == ["/early", "/fine"]
    assert steps_of(orderings.later, task)[0].may_need_sleeps is may_need_sleeps


def test_a_guarded_task_is_reached_in_any_order_of_definition(orderings) -> None:
    for number in range(6):
        assert set(paths_of(orderings.first, f"Crud{number}")) == {"/login", "/create", "/read", "/delete"}


def test_a_task_that_never_sends_makes_only_the_first_sweep_repeat_the_others(orderings) -> None:
    assert paths_of(orderings.first, "Never") == ["/login", "/orders", "/orders"]
    assert paths_of(orderings.later, "Never") == ["/orders"]


def test_a_file_in_the_style_of_pytest_runs_and_is_swept(tmp_path: Path) -> None:
    # Locust collects the file with pytest, whose other plugins take seconds to import.
    unused = "-p no:hypothesispytest -p no:schemathesis -p no:anyio"
    (tmp_path / "pytest.ini").write_text(f"[pytest]\naddopts = {unused} --assert=plain")

    with serving() as server, running(tmp_path, PYTEST_STYLE, server, head="", users=2) as order:
        result = order(cohorts=["a"])
        wait_until(lambda: min(map(server.paths.count, ("/home", "/fast"))) > 1)

    assert result.tasks == ["test_home.test_home", "test_fast.test_fast"]
    assert paths_of(result, "") == ["/home", "/fast"]
    assert len(records_in(tmp_path / "requests.jsonl")) == len(server.seen) - 2


def test_the_master_of_two_workers_sweeps_and_outlasts_them(tmp_path: Path) -> None:
    with serving() as server, serving() as copy, running(tmp_path, "", server, users=2, workers=2) as order:
        wait_until(lambda: "/browse" in server.paths)
        order(cohorts=["a"], target=copy.address)
        (tmp_path / STOP_FILE).touch()
        order(cohorts=["a"], target=copy.address, follows_load=True)

    assert copy.paths == ["/login/0", "/browse", "/browse"]
    assert len(records_in(tmp_path / "requests.jsonl")) == len(server.seen)


def test_only_sweeps_runs_the_setup_of_a_file_but_no_load(tmp_path: Path) -> None:
    source = 'events.test_start.add_listener(lambda environment, **_: requests.get(environment.host + "/setup"))'

    with serving() as server, running(tmp_path, source, server, only_sweeps=True) as order:
        listed = order()
        order(cohorts=["a"])

    assert (listed.tasks, listed.steps) == (["Loader.browse"], [])
    assert server.paths == ["/setup", "/login/0", "/browse"]


def test_an_error_outside_the_tasks_names_its_line(tmp_path: Path) -> None:
    source = "class Odd:\n    def __get__(self, *_): return 1 // 0\nLoader.run = Odd()"
    failure = pytest.raises(SweepFailed, match=r"locustfile.py:\d+ raised ZeroDivisionError: ")

    with serving() as server, running(tmp_path, source, server, only_sweeps=True) as order, failure:
        order()


FORMS = """
Loader.fixed_count = 1
class Clerk:
    def on_start(self):
        self.client.get("/form/login")
        self.client.post("/login/1")
    def edit(self):
        self.client.get("/form/edit")
        self.client.post("/save")
    def read(self):
        self.client.get("/one")
class Plain(Clerk, HttpUser):
    tasks = [Clerk.edit, Clerk.read]
class Fast(Clerk, FastHttpUser):
    tasks = [Clerk.edit, Clerk.read]
"""


def test_a_task_can_begin_on_one_server_and_end_on_another(tmp_path: Path) -> None:
    switches = {f"{user}.{task}": 1 for user in ("Plain", "Fast") for task in ("on_start", "edit")}
    with serving() as entrance, serving() as copy, running(tmp_path, FORMS, entrance, only_sweeps=True) as order:
        order(cohorts=["a"], skipped=["Loader.browse"], target=copy.address, switches=switches)

    assert sorted(copy.paths) == sorted(["/form/login", "/form/edit", "/one"] * 2)
    assert [cookie for path, cookie in entrance.seen if path == "/save"] == ["session=account-1"] * 2
    assert entrance.paths.count("/login/1") == 2
