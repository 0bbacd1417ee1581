"""Locust tasks that begin on one version, and end on the other."""

import dataclasses

import pytest

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.checks.release.probes.locust.control import ControlSweep
from pytest_swarm.checks.release.probes.locust.spans import Spans
from swarm_loadgen.record import Shape
from swarm_loadgen.sweep.messages import Step
from tests.unit.pytest_swarm.checks.release.scripted_locust import record

ONE_REPLICA = {"Replicated": {"Replicas": 1}}


def rejecting(*pairs):
    return lambda *versions: 422 if versions in pairs else 200


@pytest.mark.parametrize(
    ("pairs", "cause", "states"),
    [
        ([("old", "new")], SkewCause.OLD_PAGE, (State.OLD_TO_NEW,)),
        ([("new", "old")], SkewCause.NEW_REQUEST, (State.NEW_TO_OLD,)),
        ([("old", "new"), ("new", "old")], SkewCause.OLD_PAGE, (State.OLD_TO_NEW, State.NEW_TO_OLD)),
    ],
)
def test_a_form_that_only_the_other_version_rejects_is_one_problem(stack, pairs, cause, states):
    site = stack(form=rejecting(*pairs)).release()

    assert [(problem.message, problem.states) for problem in site.audit.problems] == [(cause, states)]
    assert site.rollout == "unsafe"


def test_the_fix_of_a_merged_problem_covers_both_directions(stack):
    (problem,) = stack(form=rejecting(("old", "new"), ("new", "old"))).release().audit.problems

    assert SkewCause.OLD_PAGE.fix in problem.fix
    assert SkewCause.NEW_REQUEST.fix in problem.fix
    assert not problem.version


def test_without_an_overlap_only_open_pages_of_the_old_version_count(stack):
    sites = [stack(form=rejecting(pair), mode=ONE_REPLICA) for pair in [("old", "new"), ("new", "old")]]

    rollouts = [site.release().rollout for site in sites]

    assert rollouts == ["unsafe", "safe"]


def test_a_correct_release_passes_both_directions(stack):
    site = stack(form=rejecting()).release()

    assert (site.rollout, site.audit.states[-2:]) == ("safe", (State.OLD_TO_NEW, State.NEW_TO_OLD))


def test_a_task_that_fails_on_the_new_version_alone_does_not_span(stack):
    site = stack(form=lambda _, post: 500 if post == "new" else 200, in_experiment=lambda *_: 200).release()

    assert not any(state.is_span for state in site.audit.states)


def test_a_form_that_fails_after_its_page_belongs_to_the_problem_of_the_page(stack):
    def respond(state, _, started):
        return 500 if not state.has_old_server and started is State.OLD else 200

    site = stack(lambda *request: statuses.append(respond(*request)) or statuses[-1])
    statuses = []
    site.form = lambda *_: 419 if statuses[-1] == 500 else 200

    assert site.release().messages == [SkewCause.OLD_USERS.message]
    assert {failure.status for failure in site.audit.problems[0].failures} == {500, 419}


def step(*requests):
    records = []
    for method, path, status in requests:
        shape = Shape("text/css" if path.endswith(".css") else "text/html")
        records.append(dataclasses.replace(record(path, status), method=method, shape=shape))
    return Step("1", "Agent.order", records)


PAGE, STYLE, CART, POST = ("GET", "/", 200), ("GET", "/a.css", 200), ("GET", "/cart", 200), ("POST", "/pay", 200)


@pytest.mark.parametrize(
    ("requests", "position"),
    [([PAGE], None), ([PAGE, STYLE], None), ([PAGE, STYLE, CART], 2), ([PAGE, CART, POST, POST], 2), ([POST, PAGE], 1)],
)
def test_a_task_changes_versions_before_its_first_later_write(requests, position):
    spans = Spans()

    spans.learn([step(*requests)])

    assert spans.switches.get("Agent.order") == position


@pytest.mark.parametrize(
    ("statuses", "judged"),
    [((200, 500, 200), [500, 200]), ((500, 419, 200), None), ((200, 200, 404), None), ((200, 502, 200), None)],
    ids=["the post", "the page", "an asset", "a gateway"],
)
def test_only_the_second_version_is_judged_and_not_by_an_asset(statuses, judged):
    usual = step(PAGE, POST, STYLE)
    spans = Spans()
    spans.learn([usual])
    spanning = step(*((*request[:2], status) for request, status in zip((PAGE, POST, STYLE), statuses, strict=True)))

    halves = spans.second_halves([spanning], spans.switches, ControlSweep([usual], (), status_only=True))

    assert next(([each.status for each in half.records] for half in halves), None) == judged
