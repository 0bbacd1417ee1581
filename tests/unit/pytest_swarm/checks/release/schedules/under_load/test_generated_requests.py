"""What the application's own links add to the verdict of a release. The real crawler visits scripted twins."""

import itertools
import random

import pytest

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.analysis.load_settings.settings import BadLoad, parse_settings
from pytest_swarm.verdict.model import Safety
from tests.unit.pytest_swarm.checks.release.scripted_twins import links_to

FORM = '<form method="post"><input name="text"><button>Send</button></form>'


def site_of(pages):
    """`pages` returns the response of each linked path for a request."""
    return lambda request: links_to(*pages(request)) if request.path == "/" else pages(request).get(request.path, 404)


def failing_in(*states, status=500):
    return site_of(lambda request: {"/about": status if request.state in states else "About"})


def is_clean(site):
    return (site.rollout, site.audit.doubts(), site.audit.findings()) == (Safety.SAFE, [], [])


def paths_in(site, state, number=1):
    return [each.path for each in site.twins.requests if (each.twin.state, each.twin.number) == (state, number)]


def test_working_links_are_requested_in_each_state_and_need_no_further_control(stack):
    site = stack(app=failing_in()).release()

    assert is_clean(site)
    assert site.audit.coverage().startswith("2 of 2 Locust tasks and 1 discovered route in ")
    asked = {request.state for request in site.twins.requests if request.path == "/about"}
    assert asked == {State.OLD, State.MIGRATED, State.NEW, State.OLD_WEB}
    assert sorted(site.twins.started) == [State.MIGRATED, State.NEW, State.OLD]
    assert site.audit.changed_responses == ()


def test_a_site_without_links_needs_only_two_twins(stack):
    site = stack(app=lambda _: "Home").release()

    assert is_clean(site)
    assert {request.state for request in site.twins.requests} == set(site.twins.started) == {State.OLD, State.NEW}


@pytest.mark.parametrize(
    ("states", "cause"),
    [
        ([State.MIGRATED, State.OLD_WEB], SkewCause.MIGRATION),
        ([State.MIGRATED, State.NEW], SkewCause.MIGRATION_OF_BOTH),
        ([State.NEW], SkewCause.OWN_FAULT),
        ([State.OLD_WEB], SkewCause.NEW_DATA),
    ],
)
def test_a_link_fails_the_release_in_any_state(stack, states, cause):
    site = stack(app=failing_in(*states)).release()

    assert (site.rollout, site.messages) == (Safety.UNSAFE, [cause])
    assert [str(failure) for failure in site.audit.problems[0].failures] == ["GET /about returns 500"]
    assert site.twins.started.count(State.OLD) == 2


def test_the_twins_error_is_the_evidence_of_its_failed_link(stack):
    (problem,) = stack(app=failing_in(State.NEW)).release().audit.problems

    assert "KeyError: 'total'" in str(problem)


def test_a_link_that_fails_like_a_task_belongs_to_its_problem_unless_an_experiment_separates_them(stack):
    def respond(state, path, started):
        return 500 if (state, path, started) == (State.NEW, "/list", State.OLD) else 200

    def not_in_a_first_deploy(request):
        return "Home" if request.twin.is_first_deploy else failing_in(State.NEW)(request)

    (problem,) = stack(app=not_in_a_first_deploy, respond=respond).release().audit.problems

    assert {failure.route for failure in problem.failures} == {"GET /list", "GET /about"}
    assert len(stack(app=failing_in(State.NEW), respond=respond).release().audit.problems) == 2


def test_a_link_that_fails_later_than_another_has_its_own_problem(stack):
    def pages(request):
        return {
            "/about": 200 if request.state is State.OLD else 500,
            "/help": 500 if request.state is State.NEW else 200,
        }

    assert stack(app=site_of(pages)).release().messages == [SkewCause.MIGRATION_OF_BOTH, SkewCause.OWN_FAULT]


@pytest.mark.parametrize(("status", "rollout"), [(404, Safety.UNSAFE), (410, Safety.UNSAFE), (403, Safety.SUSPECT)])
def test_a_page_may_be_removed_only_together_with_its_links(stack, status, rollout):
    removed = site_of(lambda request: {} if request.state is State.NEW else {"/about": "About"})

    assert is_clean(stack(app=removed).release())
    assert stack(app=failing_in(State.NEW, status=status)).release().rollout == rollout


def test_a_new_link_fails_the_release_but_a_new_form_only_warns(stack):
    def adding(page):
        return site_of(lambda request: {"/added": page(request)} if request.state is State.NEW else {})

    link = stack(app=adding(lambda _: 500)).release()
    form = stack(app=adding(lambda request: 500 if request.method == "POST" else FORM)).release()

    assert (link.rollout, link.messages) == (Safety.UNSAFE, [SkewCause.NEW_VERSION])
    assert (form.rollout, [each.code for each in form.audit.findings()]) == (Safety.SUSPECT, ["new-link-fails"])


def test_a_new_link_to_a_page_that_the_old_version_cannot_serve_either_is_not_blamed(stack):
    def app(request):
        return links_to(*["/broken"] * (request.state is State.NEW)) if request.path == "/" else 500

    assert stack(app=app).release().messages == []


def test_a_record_that_expires_after_the_control_is_not_blamed_on_the_release(stack):
    def pages(request):
        return {"/offer": "Offer" if (request.twin.state, request.twin.number) == (State.OLD, 1) else 500}

    site = stack(app=site_of(pages)).release()

    assert (site.messages, site.audit.suspects, site.audit.doubts()) == ([], (), [])


@pytest.mark.parametrize("seed", range(8))
def test_a_page_that_fails_at_random_in_both_versions_does_not_fail_the_release(stack, seed):
    draw = random.Random(seed).random

    assert stack(app=site_of(lambda _: {"/about": 500 if draw() < 0.3 else "About"})).release().messages == []


def test_a_failure_whose_control_does_not_start_makes_the_run_unproven(stack):
    site = stack(app=failing_in(State.NEW), twin_failure=lambda _, number: "no room" * (number == 2)).release()

    assert site.messages == []
    assert site.audit.interruption == "a generated request failed, and its control has no result: no room"


@pytest.mark.parametrize(("state", "is_unproven"), [(State.OLD, False), (State.NEW, True), (State.MIGRATED, True)])
def test_a_twin_that_does_not_start_is_named(stack, state, is_unproven):
    site = stack(app=failing_in(), twin_failure=lambda own, _: "no room" * (own is state)).release()

    assert (site.rollout is Safety.SAFE, bool(site.audit.doubts())) == (False, is_unproven)
    assert [limit.rpartition(": ")[2] for limit in site.audit.limits] == ["no room"]
    assert bool(site.twins.requests) == is_unproven


def test_a_twin_in_which_the_tasks_do_not_work_leaves_the_release_partly_tested(stack):
    site = stack(app=lambda _: 502).release()

    assert site.rollout is not Safety.SAFE
    assert "no request of the Locust tasks succeeds in a twin" in site.audit.limits[0]


def test_a_crawl_that_its_time_limit_cuts_makes_the_run_unproven(stack, monkeypatch):
    def pages(request):
        if request.state is State.NEW:
            monkeypatch.setattr("swarm_loadgen.crawl.crawler._SECONDS", -1)
        return {"/about": "About"}

    assert "1 generated request could not be sent" in str(stack(app=site_of(pages)).release().audit.doubts()[0])


def hostile(request):
    """Its links destroy their records, one in an unknown language, and its form locks the account."""
    data = request.data
    if request.method == "POST":
        data["is_locked"] = True
        return 303
    if data["is_locked"]:
        return 403
    if request.path == "/":
        return links_to("/settings", *(f"/notes/{note}" for note in data["notes"]))
    if request.path == "/settings":
        return FORM
    if not request.path.startswith("/notes/"):
        return 404
    note, _, action = request.path.removeprefix("/notes/").partition("/")
    if note not in data["notes"] or (action, request.state) == (data["broken"], State.NEW):
        return 500
    if action:
        data["notes"].remove(note)
    return links_to(f"/notes/{note}/poista")


def test_requests_that_destroy_data_harm_every_state_alike(stack):
    data = {"notes": [str(number) for number in range(1, 9)], "is_locked": False, "broken": None}
    site = stack(app=hostile, data=data).release()

    assert is_clean(site)
    assert {"GET /notes/*/poista", "POST /settings"} < set(site.audit.generated_routes)
    assert stack(app=hostile, data=data | {"broken": "poista"}).release().messages == [SkewCause.OWN_FAULT]


def test_what_looks_dangerous_is_sent_last_and_a_logout_never(stack):
    def pages(request):
        return {"/logout": 200, "/notes/1/delete": 500 if request.state is State.NEW else 200, "/about": 200}

    site = stack(app=site_of(pages)).release()

    assert site.messages == [SkewCause.NEW_VERSION]
    assert paths_in(site, State.OLD)[-1] == "/notes/1/delete"
    assert "/logout" not in {request.path for request in site.twins.requests}


def test_a_record_with_a_random_id_is_found_again_by_its_route(stack):
    numbers = itertools.count(1000)

    def app(request):
        own = request.data.setdefault("note", f"/notes/{next(numbers)}")
        if request.path == own:
            return 500 if request.state is State.NEW else "A note"
        return links_to(own) if request.path == "/" else 404

    assert stack(app=app).release().messages == [SkewCause.OWN_FAULT]


@pytest.mark.integration
def test_a_large_section_leaves_room_for_the_others_and_the_rest_is_counted(stack):
    names = ["".join(letters) for letters in itertools.product("ghijklmnopqrstuvw", repeat=2)]
    home = links_to(*(f"/admin/{name}/list" for name in names), *(f"/shop/{name}/list" for name in names[:60]))

    site = stack(app=lambda request: home if request.path == "/" else "A page", has_migration=False).release()

    assert sum("/shop/" in route for route in site.audit.generated_routes) == 60
    assert site.audit.limits == ("149 further routes were not explored; --swarm-limit-factor raises that limit",)
    assert site.rollout is Safety.SAFE


@pytest.mark.parametrize("limit", ["minute", "user"])
def test_a_crawl_waits_at_a_rate_limit_or_takes_another_user(stack, limit):
    paths = [f"/{name}/list" for name in "ghijklmnopqrstuv"]

    def app(request):
        period = scripted.time // 60 if limit == "minute" else request.twin.users
        request.data[period] = request.data.get(period, 0) + 1
        return 429 if request.data[period] > 30 else links_to(*paths)

    scripted = stack(app=app)
    site = scripted.release()

    assert is_clean(site)
    assert len(site.audit.generated_routes) == len(paths)


def prices(request):
    noise = f"<p>{request.twin.state} {request.twin.number}</p>".replace(" ", "")
    price = 13 if request.state is State.NEW else 12
    return {"/tea": f"{noise} costs {price}", "/milk": f"{noise} costs {price}", "/about": noise, "/api": {"a": price}}


def test_changed_responses_are_listed_without_their_noise_and_fail_only_with_their_key(stack):
    site = stack(app=site_of(prices)).release()

    assert is_clean(site)
    assert list(map(str, site.audit.changed_responses)) == [
        'GET /tea, GET /milk has another value in "body"',
        'GET /api has another value in "a"',
    ]
    assert "changed responses of 3 routes" in str(site.conclusion)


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


@pytest.mark.parametrize(
    ("in_first_deploy", "title"),
    [
        ({"/notes/1": "", "/notes/2": ""}, "fails on the data that the old version left in cache or db"),
        ({"/notes/1": 500, "/notes/2": 500}, "fails on the new version by itself, also with fresh tasks, cache and db"),
        ({"/notes/1": "", "/notes/2": 500}, "the run does not show why"),
        ({"/notes/1": ""}, "the run does not show why"),
        ({}, "the run does not show why"),
    ],
)
def test_an_experiment_repeats_a_failed_link_in_a_first_deploy(stack, in_first_deploy, title):
    def pages(request):
        old_notes = {"/notes/1": "", "/notes/2": 500 if request.state is State.NEW else ""}
        return in_first_deploy if request.twin.is_first_deploy else old_notes

    site = stack(app=site_of(pages)).release()

    (problem,) = site.audit.problems
    assert title in problem.result
    assert site.private_stacks == []  # those share the stack's stores
