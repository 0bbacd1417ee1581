"""Which runs follow a failed test, and what the table keeps of them."""

import itertools

from pytest_swarm.analysis.audits.release.combinations import Combination
from pytest_swarm.checks.release.schedules.side_by_side.steps import SkewRun
from tests.unit.pytest_swarm.checks.release.schedules.side_by_side.notebook import (
    JSON,
    Task,
    home_is_requested,
    named,
    note_is_saved,
    send,
)

WORKS = 200, JSON, '{"ok": true}'
OVERLAP = {"has_overlap": True}


def posts(path):
    return named(f"posts_{path}", lambda base_url: b"true" in send(base_url, "POST", f"/{path}")[1])


def causes(audits):
    return [problem.cause for problem in audits.skew.problems]


def test_a_failure_that_needs_the_data_of_another_test_counts_although_it_once_recurs_alone(check):
    orders = []

    class Shipping(Task):
        def __call__(self, request):
            if request.path == "/order":
                orders[:] = ["tea", "milk"]
            has_failed = request.path == "/ship" and orders and orders.pop() and self.version == 2
            return (200, JSON, "{}") if has_failed else WORKS

    audits = check("", posts("order"), posts("ship"), task=Shipping, combinations=(Combination.OLD, Combination.NEW))

    assert causes(audits) == ["new-version"]


class Numbered(Task):
    def __init__(self, stack, version, has_back_end):
        super().__init__(stack, version, has_back_end)
        self.is_first = vars(stack).setdefault("first", self) is self


def test_a_crash_on_a_second_task_stands_when_the_tests_turn_out_to_need_each_other(check):
    sessions = set()

    class Locking(Numbered):
        def __call__(self, request):
            return (500, JSON, "{}") if request.path == "/report" and not self.is_first else WORKS

    def logs_in(base_url):
        sessions.clear()
        sessions.add(base_url)
        return posts("login")(base_url)

    def reports(base_url):
        return posts("report")(base_url) and base_url in sessions

    combinations = Combination.OLD, Combination.NEW
    audits = check("", logs_in, reports, home_is_requested, task=Locking, combinations=combinations, layout=OVERLAP)

    assert causes(audits) == ["second-task"]


def test_one_error_of_a_cold_second_task_is_no_proof(check):
    cold_errors = iter([True])

    class Local(Numbered):
        def read(self, path):
            is_second = self.is_early and not self.is_first
            is_note = path.startswith("/notes/")
            if is_note and (int(path.rpartition("/")[2]) not in self.own or (is_second and next(cold_errors, False))):
                return 500, JSON, "{}"
            return super().read(path)

    assert not causes(check("", task=Local, combinations=(Combination.OLD, Combination.NEW_WRITES), layout=OVERLAP))


def test_one_failure_of_all_tests_costs_one_more_run(check):
    runs = itertools.count()
    tests = [named(name, lambda base_url: note_is_saved(base_url) and next(runs) // 6 != 1) for name in "abcdef"]

    skew = check("", *tests, combinations=(Combination.OLD,)).skew

    assert (skew.problems, skew.test_runs) == ((), 3)


def test_the_rows_lack_the_words_that_a_test_has_generated(check, monkeypatch):
    words = iter(["otter", "heron", "stoat", "raven", "finch"])
    outcomes = []
    run = SkewRun.run
    monkeypatch.setattr(SkewRun, "run", lambda check: (run(check), outcomes.append(check.outcome())))

    def previews(base_url):
        return bool(send(base_url, "GET", f"/users/{next(words)}/preview"))

    check("", previews, combinations=(Combination.OLD,))

    routes = {row.subject.name for row in outcomes[0].rows}
    assert routes == {"previews", "GET /users/*/preview"}
