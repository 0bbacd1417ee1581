"""The team's tests judge the releases of the notebook application."""

from __future__ import annotations

import functools
import itertools
import json
from collections.abc import Callable

import msgspec
import pytest

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.acceptance import FAILED_RESTART
from pytest_swarm.analysis.audits.release.combinations import Combination, Outcome
from pytest_swarm.analysis.audits.release.skew import Method
from pytest_swarm.checks.release.probes.replay.recording import NothingRecorded
from pytest_swarm.checks.release.schedules.side_by_side.explainers.scope import untested_by_tests
from pytest_swarm.checks.release.stages.runner.junit_results import Case
from pytest_swarm.runtime.messages import Dialect
from pytest_swarm.stack.client.versions import CopyFailed
from pytest_swarm.verdict.problems import problems_of
from tests.unit.pytest_swarm.checks.release.schedules.side_by_side import notebook
from tests.unit.pytest_swarm.checks.release.schedules.side_by_side.notebook import (
    ALL_SERVICES,
    TOKEN,
    home_is_requested,
    note_is_saved,
    notes_of,
    send,
)
from tests.unit.pytest_swarm.function_server import Received, Reply
from tests.unit.pytest_swarm.verdicts import audited, conclusion_of, evidence, figures

OVERLAPPING = {"workers": ("worker",), "overlapping_workers": ("worker",)}


def test_a_safe_release_passes_in_each_combination(check: Callable[..., Audits]) -> None:
    audits = check("", layout=ALL_SERVICES)

    assert "Reran 2 tests in 11 combinations: " in conclusion_of(audited(audits)).totals
    assert not list(untested_by_tests(audits.skew))
    assert (audits.skew.test_runs, check.stacks) == (1 + 9, 1)
    assert not problems_of(audited(audits))
    assert not any(figures(audits).values())
    assert {
        (row.route, *{row.cells[each] for each in row.cells if not each.alternates}) for row in audits.replay.routes
    } == {(route, Outcome.PASSED) for route in ("/", "/notes", "/notes/*")}


@pytest.mark.integration
@pytest.mark.parametrize(
    ("fault", "cause", "words", "first"),
    [
        ("dropped column", "migration", "breaks the old version", "old"),
        ("prepared statement", "migration", "prepared statements", "old"),
        ("new enum value", "new-data", "cannot read the format", "new-writes"),
        ("sessions", "new-data", "rejects sessions", "new-writes"),
        ("missed rows", "old-data", "old version still stores", "new"),
        ("moved page", "address", "address", "new-writes"),
        ("wrong value", "new-version", "do not expect", "new"),
        ("job signature", "services", "job", "new"),
        ("service contract", "services", "call", "new-web"),
    ],
)
def test_the_pattern_names_the_cause(check: Callable, fault: str, cause: str, words: str, first: str) -> None:
    audits = check(fault, layout=ALL_SERVICES)

    (problem,) = audits.skew.problems
    assert (problem.cause, problem.combinations[0], words in problem.message) == (cause, first, True)
    assert [(each.name, each.message) for each in problem.tests] == [("note_is_saved", "assert False, *")]
    assert TOKEN not in json.dumps(msgspec.to_builtins(audits))
    assert [each.code for each in problems_of(audited(audits))] == [cause]


def test_a_failed_test_names_its_failed_request(check: Callable[..., Audits]) -> None:
    audits = check("dropped column")

    test, route = audits.skew.test_failures[0], audits.replay.failures[0]
    assert (test.route, test.status) == (f"{route.method} {route.route}", 500)


def test_versions_that_cannot_read_each_other_have_two_problems(check: Callable[..., Audits]) -> None:
    problems = check("both formats").skew.problems

    assert [(each.cause, each.combinations[0]) for each in problems] == [
        ("old-data", "new"),
        ("new-data", "new-writes"),
    ]


def test_workers_that_overlap_run_together(check: Callable[..., Audits]) -> None:
    audits = check("duplicate work", layout=OVERLAPPING)

    (problem,) = problems_of(audited(audits))
    assert (problem.code, evidence(problem, "service"), problem.affects) == ("workers", ["worker"], ("rollout",))
    assert check.backend.steps[-4:] == ["start workers", "stop workers", "update", "rollback"]
    assert not check("duplicate work", layout={"workers": ("worker",)}).skew.problems


def test_a_rejection_names_its_version_although_another_test_provokes_the_same(check: Callable[..., Audits]) -> None:
    def is_refused(base_url: str) -> bool:
        return bool(send(base_url, "GET", "/notes/999"))

    (problem,) = check("sessions", note_is_saved, is_refused).skew.problems

    assert problem.message.startswith("the old version rejects sessions")


@pytest.mark.integration
def test_the_last_requests_show_which_version_served_them(check: Callable[..., Audits]) -> None:
    (problem,) = problems_of(audited(check("moved page")))

    assert evidence(problem, "requests") == ["new POST /notes 201; old GET /-/pages/* 404"]


@pytest.mark.integration
def test_a_format_that_the_old_version_cannot_read_names_the_write(check: Callable[..., Audits]) -> None:
    (problem,) = problems_of(audited(check("new enum value")))

    assert evidence(problem, "after") == ["POST /notes on new"]


@pytest.mark.integration
@pytest.mark.parametrize(("fault", "is_shown"), [("wrong value", False), ("dropped column", True)])
def test_estimated_times_show_only_requests_that_failed(
    check: Callable[..., Audits], monkeypatch: pytest.MonkeyPatch, fault: str, is_shown: bool
) -> None:
    monkeypatch.setattr(notebook, "Case", functools.partial(Case, is_estimated=True))
    (problem,) = problems_of(audited(check(fault)))

    assert bool(evidence(problem, "requests")) is is_shown


def test_an_application_that_migrates_as_it_starts_is_started_before_the_old_one_runs(check: Callable) -> None:
    (problem,) = check("new enum value", layout={"has_migration": False}).skew.problems

    assert (problem.cause, problem.combinations[0], "has started" in problem.message) == ("migration", "old", True)


@pytest.mark.integration
@pytest.mark.parametrize("failing_runs", [{1}, {2}, {3}, {4, 5, 6, 7}])
def test_a_flaky_test_is_named_and_raises_no_alarm(check: Callable[..., Audits], failing_runs: set[int]) -> None:
    runs = itertools.count(1)

    def flaky(base_url: str) -> bool:
        return next(runs) not in failing_runs

    audits = check("", note_is_saved, flaky)

    assert not audits.skew.problems
    assert "flaky, so a failure that did not recur was ignored: flaky" in notes_of(audits)
    assert audits.skew.methods == (Method.RERUN,)


@pytest.mark.integration
def test_a_failure_in_every_other_run_is_confirmed_by_repeating_its_test(check: Callable[..., Audits]) -> None:
    runs = itertools.count()

    class Unreliable(notebook.Task):
        def read(self, path: str) -> Reply:
            has_failed = self.version == 2 and path.startswith("/orders") and next(runs) % 2 == 0
            return 200, notebook.JSON, json.dumps({"ok": not has_failed})

    def order_is_shown(base_url: str) -> bool:
        return b"true" in send(base_url, "POST", "/notes")[1] + send(base_url, "GET", "/orders")[1]

    next(runs)  # the read of the data from before the release comes first
    skew = check("", order_is_shown, home_is_requested, task=Unreliable, combinations=(Combination.NEW,)).skew

    assert [(each.cause, each.tests[0].name) for each in skew.problems] == [("new-version", "order_is_shown")]
    whole_runs = skew.tests_executed - skew.test_runs
    assert whole_runs <= 5


@pytest.mark.parametrize("has_fresh", [True, False])
def test_a_test_that_fails_between_two_old_tasks_is_not_split(check: Callable[..., Audits], has_fresh: bool) -> None:
    audits = check("local state", has_fresh=has_fresh)

    skew = audits.skew
    assert not skew.problems
    assert skew.tests[0].cells[Combination.NEW] is Outcome.PASSED
    assert skew.tests[0].cells[Combination.NEW_WRITES] is Outcome.SKIPPED
    assert "not judged, because it fails between two tasks of the old version" in "\n".join(notes_of(audits))


def test_a_test_that_uses_up_a_quota_is_not_blamed_on_the_release(check: Callable[..., Audits]) -> None:
    skew = check("quota", has_fresh=False).skew

    assert not skew.problems
    assert not skew.doubts()
    assert "stopped passing on both versions" in skew.tests[0].not_judged


def test_tests_that_skip_themselves_do_not_pass(check: Callable[..., Audits]) -> None:
    def skips(base_url: str) -> bool | None:
        return note_is_saved(base_url) or None

    (problem,) = check("wrong value", skips, always_fails).skew.problems

    assert problem.tests[0].message == "it was skipped or did not run"


def always_fails(base_url: str) -> bool:
    return False


def test_a_run_in_which_most_tests_do_not_count_is_unproven(check: Callable[..., Audits]) -> None:
    runs = itertools.count(1)

    def fails_last(base_url: str) -> bool:
        return note_is_saved(base_url) and next(runs) != 5

    assert [each.code for each in check("", fails_last, has_fresh=False).doubts()] == ["tests-not-judged"]


@pytest.mark.parametrize("result", [False, None])
def test_a_replay_does_not_make_up_for_tests_that_never_pass(check: Callable[..., Audits], result: bool | None) -> None:
    audits = check("wrong value", lambda base_url: home_is_requested(base_url) and result)

    assert (audits.skew.methods, [each.code for each in audits.doubts()]) == ((Method.REPLAY,), ["tests-not-judged"])


def test_data_that_mixed_versions_may_have_damaged_is_not_taken_for_a_quota(check: Callable[..., Audits]) -> None:
    runs = itertools.count(1)

    def stops(base_url: str) -> bool:
        return note_is_saved(base_url) and next(runs) < 8

    assert [each.code for each in check("", stops, has_fresh=False).skew.doubts()] == ["test-stopped-passing"]


def test_an_optional_address_that_looks_like_a_known_route_does_not_fail(check: Callable[..., Audits]) -> None:
    runs = itertools.count(1)

    def previews(base_url: str) -> bool:
        return (next(runs) <= 2 or bool(send(base_url, "GET", "/notes/preview"))) and note_is_saved(base_url)

    assert not check("", previews).skew.problems


def once() -> Callable[[str], bool]:
    return lambda base_url: (
        send(base_url, "POST", "/notes")[0] == "/notes/0" and bool(send(base_url, "GET", "/notes/0"))
    )


@pytest.mark.integration
def test_tests_that_do_not_repeat_are_replayed(check: Callable[..., Audits]) -> None:
    alone, beside = (check("new enum value", once(), *each) for each in ([], [home_is_requested]))

    assert (alone.skew.methods, beside.skew.methods) == ((Method.REPLAY,), (Method.RERUN, Method.REPLAY))
    assert "the tests' requests were replayed, because 1 of the tests passes only once" in notes_of(beside)
    assert figures(alone)["routes_failed"] == figures(beside)["routes_failed"] == 1
    assert [each.code for each in check("", once(), method=Method.RERUN).doubts()] == ["tests-not-judged"]
    with pytest.raises(NothingRecorded, match="no test passes twice"):
        check("", once(), method=Method.RERUN, has_fresh=False)


def test_a_test_that_the_data_of_another_one_breaks_is_not_blamed_on_the_migration(check: Callable) -> None:
    def starts_empty(base_url: str) -> bool:
        return send(base_url, "GET", "/notes/0")[1] == b"{}"

    skew = check("", starts_empty, note_is_saved).skew

    assert (skew.problems, skew.tests[0].not_judged) == ((), "does not pass repeatedly on the old version")


def test_a_name_that_a_test_makes_up_is_no_part_of_its_route(check: Callable) -> None:
    names = ("a" * each for each in itertools.count(1))

    audits = check("", lambda base_url: bool(send(base_url, "GET", f"/users/{next(names)}/preview")))

    assert {each.route for each in audits.replay.routes} == {"/", "/users/*/preview"}


def test_the_load_deletes_the_rows_that_the_tests_would_delete(check: Callable) -> None:
    class Counting(notebook.Task):
        def read(self, path: str) -> tuple:
            return 200, notebook.JSON, str(sum(map(bool, self.stack.notes)))

    def counts(base_url: str) -> bool:
        location, count = send(base_url, "POST", "/notes")[0], send(base_url, "GET", "/count")[1]
        return bool(send(base_url, "DELETE", location)) and count == b"1"

    assert (check("", counts, task=Counting).skew.problems, check.stacks) == ((), 1)


class OwnTokens(notebook.Task):
    """Each version accepts only the tokens that it has issued, and both requests are writes."""

    def __call__(self, request: Received) -> Reply:
        if request.path == "/tokens":
            return 201, {"Location": f"/orders/{self.version}"}, ""
        return 200 if request.path in ("/", f"/orders/{self.version}") else 401, notebook.JSON, '{"ok": true}'


def test_versions_that_reject_each_other_s_tokens_have_no_safe_rollback(check: Callable[..., Audits]) -> None:
    def order_is_placed(base_url: str) -> bool:
        send(base_url, "POST", send(base_url, "POST", "/tokens")[0])
        return True

    audits = check("", order_is_placed, task=OwnTokens)

    assert {problem.cause for problem in audits.skew.problems} == {"old-data", "new-data"}
    assert conclusion_of(audited(audits)).safety["rollback"] == "unsafe"


def test_a_rollback_is_not_safe_if_the_old_version_never_got_the_new_one_s_output(check: Callable[..., Audits]) -> None:
    audits = check("", combinations=(Combination.OLD, Combination.OLD_RESTARTED, Combination.ROLLED_BACK))

    assert conclusion_of(audited(audits)).safety["rollback"] == "partly tested"


def test_one_entry_accepts_a_failed_restart(check: Callable[..., Audits]) -> None:
    class Command(Dialect):
        is_command = True

    def start(stack: notebook.Stack, version: int, has_back_end: bool) -> notebook.Task:
        if version == 1 and stack.step == "migrate":
            raise CopyFailed("unknown revision", has_exited=True)
        return notebook.Task(stack, version, has_back_end)

    (problem,) = problems_of(audited(check("", task=start)), Command())
    accepted = check("", task=start, accept=(FAILED_RESTART,))

    assert problem.accept == ('accept.restart.version."old" = ""',)
    assert not any(figures(accepted).values())
    assert conclusion_of(audited(accepted)).safety == {"rollout": "safe", "rollback": "risk accepted"}


@pytest.mark.parametrize("method", Method)
@pytest.mark.parametrize(("status", "header"), [(302, "Location"), (200, "HX-Redirect")])
def test_a_redirect_to_the_login_fails_either_method(check: Callable, method: Method, status: int, header: str) -> None:
    class SigningOut(notebook.Task):
        def read(self, path: str) -> Reply:
            return (status, {header: "/login"}, "") if self.version == 2 and path != "/" else super().read(path)

    def reads_without_asserting(base_url: str) -> bool:
        return bool(send(base_url, "GET", send(base_url, "POST", "/notes")[0]))

    audits = check("", reads_without_asserting, task=SigningOut, method=method, combinations=(Combination.NEW,))

    assert [failure.route for failure in audits.replay.failures] == ["/notes/*"]
