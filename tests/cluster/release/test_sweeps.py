"""Pull requests against the example shop that its load alone would pass."""

from __future__ import annotations

from pathlib import Path

import pytest

from pytest_swarm import BudgetBroken, MigrationFailed
from tests.cluster.example_shop import commit, copy_shop, edit

pytestmark = [pytest.mark.timeout(600), pytest.mark.loss_budget(lost=0)]
JOB = 'print(f"shipping'
NEW_TASK = """
    @task
    def status(self) -> None:
        self.client.get("/status")
"""
ADMIN = """

class Admin(HttpUser):
    host = Customer.host
    weight = 0.0001

    @task
    def export(self) -> None:
        self.client.get("/export")
"""
PRICES = """
  prices:
    <<: *shop
    command: python3 -m http.server 9000 --directory prices
    stop_grace_period: 1s
    deploy:
      update_config: {order: start-first}

volumes:
"""
KEEPS_A_PRICE = """def price() -> str:
    if not os.path.exists("/data/price"):
        with open("/data/price", "w") as file:
            file.write("free")
    with open("/data/price") as file:
        return str(file.read())


class Shop("""
CALL = 'self.run(lambda: self.respond(200, urlopen("http://prices:9000/v1").read().decode()))'


@pytest.fixture
def shop(tmp_path, swarm_host, monkeypatch) -> Path:
    folder = copy_shop(tmp_path / "shop", swarm_host)
    monkeypatch.chdir(folder)
    return folder


def add_route(shop: Path, path: str) -> None:
    route = f'\n        if self.path == "{path}":\n            self.path = "/"'
    edit(shop / "app/web.py", "def do_GET(self) -> None:", f"def do_GET(self) -> None:{route}")


def append(file: Path, text: str) -> None:
    file.write_text(file.read_text() + text)


def deploy_main(swarm, shop: Path):
    """The shop's responses name their version, so a changed shop needs another name."""
    edit(shop / "app/web.py", 'os.environ["RELEASE"]', '"next"')
    return swarm.deploy_stack("compose.yml", from_ref="main")


def task_ids(stack) -> set[str]:
    return {task["ID"] for service in stack.values() for task in service.tasks()}


def test_a_route_may_arrive_with_its_task_and_the_stack_stays_as_it_is(swarm, load, shop):
    add_route(shop, "/status")
    append(shop / "locustfile.py", NEW_TASK)
    stack = deploy_main(swarm, shop)

    with load(stack, locustfile="locustfile.py") as run:
        stack.release()
        tasks = task_ids(stack)

    assert run.result.audits.sweeps.coverage() == "3 of 3 Locust tasks in 7 states"
    assert "the old version fails GET /status" in run.doubt
    assert task_ids(stack) == tasks
    assert not list(run.folder.glob("sweep*"))


def test_a_user_class_that_the_load_never_starts_finds_a_removed_route(swarm, load, shop):
    web = (shop / "app/web.py").read_text()
    add_route(shop, "/export")
    append(shop / "locustfile.py", ADMIN)
    commit(shop)
    (shop / "app/web.py").write_text(web)
    stack = deploy_main(swarm, shop)

    with pytest.raises(BudgetBroken, match="GET /export returns 404"), load(stack, locustfile="locustfile.py") as run:
        stack.release()

    assert run.lost == 0
    assert "/export" not in (run.folder / "locust_stats.csv").read_text()


@pytest.mark.parametrize("rolls_back", [False, True])
def test_an_old_worker_fails_the_jobs_of_the_new_version(swarm, load, shop, rolls_back):
    edit(shop / "app/worker.py", JOB, f'order["address"].encode("ascii")\n                {JOB}')
    commit(shop)
    edit(shop / "app/worker.py", '.encode("ascii")', ".encode()")
    edit(shop / "releases/1/orders.py", '"address": address}', '"address": address + chr(0xE9)}')
    stack = deploy_main(swarm, shop)

    with pytest.raises(BudgetBroken, match="errors_logged"), load(stack, locustfile="locustfile.py") as run:  # noqa: PT012
        stack.release()
        if rolls_back:
            stack.rollback()

    (problem,) = run.result.audits.sweeps.problems
    # After a rollback, a task that begins on the new version also sends its job to an old worker.
    states = ("old-workers", "new-to-old") if rolls_back else ("old-workers",)
    assert (problem.cause, problem.states) == ("services", states)
    assert (problem.errors[0].source, problem.errors[0].line.partition(":")[0]) == ("old worker", "UnicodeEncodeError")


def test_an_old_back_end_lacks_what_the_new_web_service_requests(swarm, load, shop):
    edit(shop / "compose.yml", "\nvolumes:\n", PRICES)
    edit(shop / "app/web.py", "import orders", "import orders\nfrom urllib.request import urlopen")
    edit(shop / "app/web.py", "self.respond(200, FORM)", CALL)
    (shop / "app/prices").mkdir()
    (shop / "app/prices/v1").write_text("3")
    commit(shop)
    (shop / "app/prices/v2").write_text("3")
    edit(shop / "app/web.py", "/v1", "/v2")
    stack = deploy_main(swarm, shop)

    with pytest.raises(BudgetBroken, match="GET / returns 500"), load(stack, locustfile="locustfile.py") as run:
        stack.release()

    audit = run.result.audits.sweeps
    assert [(problem.cause, problem.states) for problem in audit.problems] == [("services", ("old-back-ends",))]
    assert "new-back-ends" in audit.states


def test_an_experiment_finds_the_volume_whose_file_the_new_version_cannot_read(swarm, load, shop):
    edit(shop / "app/web.py", "class Shop(", KEEPS_A_PRICE)
    edit(shop / "app/web.py", "self.respond(200, FORM)", "self.run(lambda: self.respond(200, FORM + price()))")
    commit(shop)
    edit(shop / "app/web.py", 'file.write("free")', 'file.write("7")')
    edit(shop / "app/web.py", "str(file.read())", "str(int(file.read()))")
    stack = deploy_main(swarm, shop)

    with pytest.raises(BudgetBroken, match="left in the volume data"), load(stack, locustfile="locustfile.py") as run:  # noqa: PT012
        stack.release()
        tasks = task_ids(stack)

    (problem,) = run.result.audits.sweeps.problems
    assert [part.name for part in problem.cure] == ["data"]
    assert task_ids(stack) == tasks
    assert {service["ID"] for service in swarm.api.services()} == {service.id for service in stack.values()}


def test_a_failed_migration_keeps_its_run(swarm, load, shop):
    (shop / "app/migrations/002_broken.sql").write_text("ALTER TABLE absent ADD COLUMN note TEXT;")
    stack = deploy_main(swarm, shop)

    with pytest.raises(MigrationFailed) as raised, load(stack, locustfile="locustfile.py") as run:
        stack.release()

    assert (run.result.status, run.lost) == ("change-failed", 0)
    assert "1. The migration failed" in raised.value.__notes__[0]


def test_without_sweeps_there_is_no_audit(swarm, load, shop):
    stack = deploy_main(swarm, shop)

    with load(stack, locustfile="locustfile.py", sweep=False) as run:
        stack.release()

    assert run.result.audits.sweeps is None
