"""Pull requests that change a notice board together with its tests."""

import itertools
import json
import uuid
from collections.abc import Callable
from urllib.parse import parse_qsl

import pytest
import requests

from pytest_swarm.verdict.problems import problems_of
from tests.unit.pytest_swarm.checks.release.schedules.side_by_side.notebook import JSON, Task, named
from tests.unit.pytest_swarm.function_server import Received, Reply
from tests.unit.pytest_swarm.verdicts import audited, conclusion_of, evidence


class Board(Task):
    def __call__(self, request: Received) -> Reply:
        changes, notes = self.stack.fault.split() if self.version == 2 else (), self.stack.notes
        if request.path == "/":
            return 200, JSON, json.dumps({"title": "New" if "title" in changes else "Old"})
        if request.path in ("/offer", "/deal"):
            is_there = (request.path == "/deal") == ("moved" in changes) or "added" in changes
            return 200 if is_there else 404, JSON, '{"price": 5}' if "terse" in changes else '{"price": 5, "tax": 1}'
        if request.path == "/export" and self.version > self.stack.services:
            self.log("worker", 1, "KeyError: 'export'")
            return 202, JSON, "{}"
        if request.path in ("/export", "/notes/None"):
            return 404, JSON, "{}"
        if request.method == "DELETE":
            notes[int(request.path.rpartition("/")[2])]["text"] = None
        if request.method == "DELETE" or request.path == "/count":
            return 200, JSON, str(sum(bool(each["text"]) for each in notes))
        if request.path == "/weigh":
            return 200 if ("grams" if "field" in changes else "weight") in request.body else 400, JSON, "{}"
        if request.path == "/pay":
            is_broken = f"{notes[-1]['text']}-{notes[-1]['by']}-on-{self.version}" == self.stack.fault
            return 500 if is_broken else 200, JSON, "{}"
        if request.method == "POST":
            text = dict(parse_qsl(request.body)).get("text" if "field" in changes else "body")
            statuses = {None: 400, "spam": 400 if "strict" in changes else 201}
            statuses |= {} if "kinds" in changes else {"poll": 422, "video": 400 if "strict" in changes else 500}
            notes.append({"text": text, "by": self.version})
            return statuses.get(text, 201), JSON, json.dumps({"id": len(notes) - 1})
        note = notes[int(request.path.rpartition("/")[2])]
        is_garbled = f"garbles-{note['by']}-on-{self.version}" in self.stack.fault
        return 200, JSON, json.dumps({"text": "?" if is_garbled else note["text"]})


def title(text: str) -> Callable:
    return lambda url: requests.get(url).json()["title"] == text


def page(path: str) -> Callable:
    return lambda url: requests.get(url + path).ok


def posts(**form: str) -> Callable:
    def step(url: str) -> bool:
        created = requests.post(f"{url}/notes", form)
        return created.ok and requests.get(f"{url}/notes/{created.json()['id']}").json()["text"] in form.values()

    return step


def refuses(**form: str) -> Callable:
    return lambda url: requests.post(f"{url}/notes", form).status_code == 400


def flow(*steps: Callable, name: str = "flow") -> Callable:
    return named(name, lambda url: next((f"step {at}" for at, each in enumerate(steps) if not each(url)), True))


OLD, NEW, TEA = title("Old"), title("New"), posts(body="tea")
OTHER = flow(refuses(), name="other")


@pytest.fixture
def pull(check: Callable) -> Callable:
    def run(changes: str, old: list, new: list, **options: object) -> tuple:
        result = audited(check(changes, *old, OTHER, new=[*new, OTHER], task=Board, **options))
        return problems_of(result), conclusion_of(result)

    return run


@pytest.mark.integration
@pytest.mark.parametrize("options", [{}, {"can_select": False}, {"layout": {"workers": ("w",), "back_ends": ("api",)}}])
@pytest.mark.parametrize("name", ["flow", pytest.param("renamed", marks=pytest.mark.weekly)])
def test_a_text_that_changes_with_its_test_passes(pull: Callable, check: Callable, name: str, options: dict) -> None:
    problems, conclusion = pull("title", [flow(OLD, TEA, OLD)], [flow(NEW, TEA, NEW, name=name)], **options)

    assert (problems, conclusion.warnings, conclusion.result, check.stacks) == ([], (), "passed", 1)
    assert conclusion.totals.endswith("Outdated: flow.")


def test_a_text_that_changes_without_its_test_fails(pull: Callable) -> None:
    assert [each.code for each in pull("title", [flow(OLD)], [flow(OLD)])[0]] == ["new-version"]


def test_a_test_whose_file_no_longer_loads_is_not_removed(pull: Callable) -> None:
    assert pull("title", [flow(OLD)], [named("collection error", lambda _: False)])[0]


@pytest.mark.integration
@pytest.mark.parametrize(
    ("changes", "old", "new", "fails"),
    [
        ("field", [TEA], [posts(text="tea")], "POST /notes returns 400 instead of 201"),
        pytest.param(
            "title field",
            [OLD, TEA],
            [NEW, posts(text="tea")],
            "POST /notes returns 400 instead of 201",
            marks=pytest.mark.weekly,
        ),
        ("title moved", [OLD, OLD, page("/offer")], [NEW, page("/deal")], "GET /offer returns 404 instead of 200"),
    ],
)
def test_the_requests_of_an_outdated_test_count(pull: Callable, changes, old, new, fails) -> None:
    (problem,), _ = pull(changes, [flow(*old)], [flow(*new)])

    assert problem.title == "The new version rejects a request that the old version accepts"
    assert evidence(problem, "fails") == [fails]


@pytest.mark.integration
@pytest.mark.parametrize(
    ("fault", "code"),
    [("garbles-2-on-1", "new-data"), pytest.param("garbles-1-on-2", "old-data", marks=pytest.mark.weekly)],
)
def test_an_intended_change_hides_no_wrong_value_in_its_test(pull: Callable, fault: str, code: str) -> None:
    for new in (flow(NEW, TEA, page("/offer")), flow(NEW, TEA, name="renamed")):
        assert [each.code for each in pull(f"title {fault}", [flow(OLD, TEA)], [new])[0]] == [code]


def test_a_response_field_that_is_gone_is_a_warning(pull: Callable) -> None:
    problems, conclusion = pull("terse", *[[flow(page("/offer"))]] * 2)

    assert (problems, conclusion.warnings) == ([], ("changed for clients: GET /offer no longer returns the field tax",))


def test_a_change_that_makes_a_failing_test_pass_is_no_regression(check: Callable) -> None:
    for tests in ([flow(refuses(body="spam"))], [flow(refuses(body="spam")), flow(TEA, name="other")]):
        audits = check("strict", *tests, new=tests, task=Board)

        assert (audits.skew.problems, audits.doubts()) == ((), [])


@pytest.mark.parametrize(
    "first",
    [[], pytest.param([NEW], marks=pytest.mark.weekly), pytest.param([page("/deal")], marks=pytest.mark.weekly)],
)
def test_a_new_test_that_crashes_the_old_version_fails(pull: Callable, first: list) -> None:
    new = [flow(TEA), flow(*first, posts(body="video"), name="added")]

    (problem,), _ = pull("kinds title added", [flow(TEA)], new)

    assert (problem.code, evidence(problem, "fails")) == ("new-requests", ["POST /notes returns 500"])


@pytest.mark.integration
@pytest.mark.parametrize(
    ("changes", "step", "warnings"),
    [("kinds", posts(body="poll"), 1), ("added", page("/deal"), 0), ("strict", refuses(body="video"), 0)],
)
def test_only_a_rejection_by_an_existing_route_is_a_warning(pull: Callable, changes, step, warnings) -> None:
    problems, conclusion = pull(changes, [flow(TEA)], [flow(TEA, step)])

    assert (problems, len(conclusion.warnings)) == ([], warnings)
    assert all("new clients must wait" in each and "POST /notes returns 422" in each for each in conclusion.warnings)


@pytest.mark.integration
def test_a_renamed_test_that_fails_in_both_forms_is_not_outdated(pull: Callable) -> None:
    assert pull("garbles-2-on-2", [flow(TEA)], [flow(TEA, name="renamed")])[0]


def test_a_removed_test_is_outdated(pull: Callable) -> None:
    problems, conclusion = pull("title", [flow(OLD), named("skips", lambda url: OLD(url) or None)], [])

    assert (problems, "Outdated: flow" in conclusion.totals) == ([], True)


def test_one_flake_of_the_new_form_does_not_decide(pull: Callable) -> None:
    runs = itertools.count()

    assert not pull("title", [flow(OLD)], [flow(NEW, lambda _: next(runs))])[0]


@pytest.mark.integration
@pytest.mark.parametrize(("changes", "first", "codes"), [("title", NEW, []), ("garbles-2-on-1", OLD, ["new-data"])])
def test_a_test_may_need_the_id_that_another_one_got(pull: Callable, changes, first, codes) -> None:
    ids = {}

    def creates(url: str) -> bool:
        ids[url] = requests.post(f"{url}/notes", {"body": "tea"}).json()["id"]
        return True

    def reads(url: str) -> bool:
        return requests.get(f"{url}/notes/{ids.pop(url, None)}").json().get("text") == "tea"

    assert [each.code for each in pull(changes, [flow(OLD, creates), reads], [flow(first, creates), reads])[0]] == codes


@pytest.mark.integration
def test_a_random_value_of_one_test_hides_no_change_of_another(pull: Callable) -> None:
    random = flow(lambda url: posts(body=uuid.uuid4().hex)(url), name="random")

    assert pull("kinds", [flow(TEA), random], [flow(TEA, posts(body="video")), random])[0]


def test_the_job_of_a_new_feature_meets_the_old_worker(pull: Callable) -> None:
    (problem,), _ = pull(
        "", [flow(TEA)], [flow(TEA), flow(page("/export"), name="added")], layout={"workers": ("worker",)}
    )

    assert (problem.code, evidence(problem, "log")) == ("services", ["old worker: KeyError: 'export'"])


@pytest.mark.integration
@pytest.mark.parametrize("fault", ["gift-1-on-2", pytest.param("gift-2-on-1", marks=pytest.mark.weekly)])
def test_consecutive_writes_meet_both_versions_with_each_value(check: Callable, fault: str) -> None:
    def pays(text: str) -> Callable:
        return named(text, lambda url: all(requests.post(url + each, {"body": text}).ok for each in ("/notes", "/pay")))

    assert check(fault, flow(OLD), pays("plain"), pays("gift"), task=Board).skew.problems


@pytest.mark.integration
def test_the_rows_that_an_outdated_test_no_longer_deletes_fail_no_other(pull: Callable, check: Callable) -> None:
    def tidy(heading: Callable) -> Callable:
        def step(url: str) -> bool:
            number = requests.post(f"{url}/notes", {"body": "tea"}).json()["id"]
            return heading(url) and requests.delete(f"{url}/notes/{number}").ok

        return flow(step)

    counts = named("counts", lambda url: requests.get(f"{url}/count").text == "0")
    problems, conclusion = pull("title", *([counts, tidy(each), named("later", counts)] for each in (OLD, NEW)))

    assert (problems, conclusion.result, check.stacks) == ([], "passed", 1)


@pytest.mark.integration
def test_a_renamed_field_may_hold_a_decimal(pull: Callable) -> None:
    def weighs(field: str) -> Callable:
        return flow(lambda url: requests.post(f"{url}/weigh", json={field: 0.5}).ok)

    assert [each.code for each in pull("field", [weighs("weight")], [weighs("grams")])[0]] == ["new-version"]


@pytest.mark.integration
def test_a_rejection_that_several_outdated_tests_meet_is_found_at_once(check: Callable) -> None:
    old, new = ([*(flow(step, name=name) for name in "ba"), OTHER] for step in (TEA, posts(text="tea")))

    assert check("field", *old, new=new, task=Board, stops=True).skew.combinations == ("old", "new")
