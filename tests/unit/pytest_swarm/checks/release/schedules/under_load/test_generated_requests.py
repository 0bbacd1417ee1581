"""What the application's own links add to the verdict of a release."""

import pytest

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.analysis.load_settings.settings import BadLoad, parse_settings
from pytest_swarm.verdict.model import Safety


def failing_in(*states):
    return lambda state: {"/about": 500 if state in states else 200}


def test_working_links_are_counted_and_their_limit_is_only_a_note(stack):
    site = stack(links=failing_in(), crawl_limit="further links were not followed").release()

    assert (site.rollout, site.audit.doubts()) == (Safety.SAFE, [])
    assert site.audit.coverage().startswith("2 of 2 Locust tasks and 1 discovered route in ")
    assert site.audit.limits == ("further links were not followed",)


@pytest.mark.parametrize(
    ("states", "cause"),
    [
        ([State.MIGRATED, State.OLD_WEB], SkewCause.MIGRATION),
        ([State.MIGRATED, State.NEW], SkewCause.MIGRATION_OF_BOTH),
        ([State.NEW], SkewCause.NEW_VERSION),
        ([State.OLD_WEB], SkewCause.NEW_DATA),
    ],
)
def test_a_link_fails_the_release_in_any_state(stack, states, cause):
    site = stack(links=failing_in(*states)).release()

    assert (site.rollout, site.messages) == (Safety.UNSAFE, [cause])
    assert [str(failure) for failure in site.audit.problems[0].failures] == ["GET /about returns 500"]
    assert site.audit.investigation.experiments == ()


def test_a_link_that_fails_like_a_task_belongs_to_its_problem(stack):
    def respond(state, path, started):
        return 500 if (state, path, started) == (State.NEW, "/list", State.OLD) else 200

    (problem,) = stack(links=failing_in(State.NEW), respond=respond).release().audit.problems

    assert {failure.route for failure in problem.failures} == {"GET /list", "GET /about"}


def test_a_link_that_fails_later_than_another_has_its_own_problem(stack):
    def links(state):
        return {"/about": 200 if state is State.OLD else 500, "/help": 500 if state is State.NEW else 200}

    assert stack(links=links).release().messages == [SkewCause.MIGRATION_OF_BOTH, SkewCause.NEW_VERSION]


def test_a_new_link_only_warns_although_its_error_is_logged(stack):
    site = stack(links=lambda state: {"/added": 500} if state is State.NEW else {}).release()

    assert (site.rollout, site.messages) == (Safety.SUSPECT, [])
    assert [finding.code for finding in site.audit.findings()] == ["new-link-fails"]


@pytest.mark.parametrize(
    ("keywords", "is_swept"),
    [
        ({"rate": 5}, True),
        ({"requests": None}, True),
        ({"rate": 5, "duration": 9}, False),
        ({"requests": 9}, False),
        ({"rate": 5, "sweep": False}, False),
    ],
)
def test_only_a_built_in_load_that_outlasts_the_release_gets_sweeps(keywords, is_swept):
    assert parse_settings({"crawl": True, **keywords}).sweeps_own_page == is_swept


def test_an_excluded_path_that_could_match_nothing_is_rejected():
    with pytest.raises(BadLoad, match="a pattern for a path"):
        parse_settings({"locustfile": "locustfile.py", "exclude_paths": "admin"})
