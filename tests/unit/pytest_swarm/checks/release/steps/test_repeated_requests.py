"""The experiment that repeats a generated request in twins."""

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from tests.unit.pytest_swarm.checks.release.schedules.under_load.test_generated_requests import FORM, paths_in, site_of
from tests.unit.pytest_swarm.checks.release.schedules.under_load.test_short_codes import codes_of, conference, serving
from tests.unit.pytest_swarm.checks.release.scripted_twins import links_to

ON_OLD_DATA = "fails on the data that the old version left"
EXPERIMENTS = (2, 3)
"""Their numbers among the twins of the new version."""


def in_experiment(site, number):
    return [path for path in paths_in(site, State.NEW, number) if path != "/"]


def tallies_of(site):
    return [(tally.attempts, tally.failures) for each in site.audit.investigation.experiments for tally in each.tallies]


def test_the_twins_get_only_the_failing_request_and_the_pages_that_lead_to_it(stack):
    def pages(request):
        is_broken = request.state is State.NEW and not request.twin.is_first_deploy
        others = {"/about": FORM, "/news": "", "/help": links_to("/support")}
        return others | {"/support": links_to("/contact"), "/contact": 500 if is_broken else ""}

    def app(request):
        return links_to("/about", "/news", "/help") if request.path == "/" else pages(request).get(request.path, 404)

    site = stack(app=app).release()

    assert [in_experiment(site, number) for number in EXPERIMENTS] == [["/help", "/support", "/contact"]] * 2
    assert ON_OLD_DATA in site.audit.problems[0].result


def test_a_first_deploy_with_too_few_codes_to_recognise_gets_the_request_for_its_own_record(stack):
    (code,) = codes_of(9, 1)
    talk = f"/conf/talk/{code}/"
    fresh = {"/": links_to("/conf/schedule/"), "/conf/schedule/": links_to(talk), talk: links_to("feedback/")}
    fresh[f"{talk}feedback/"] = FORM

    def pages_of(request):
        return fresh if request.twin.is_first_deploy else conference(1)

    site = stack(app=serving(pages_of, lambda request: request.method == "POST")).release()

    assert site.messages == [SkewCause.OWN_FAULT]
    assert not any("speaker" in path for path in in_experiment(site, 2))


def test_an_operation_gets_its_document_and_the_list_with_its_ids(stack):
    document = {"openapi": "3", "paths": {path: {"get": {}} for path in ("/users", "/orders", "/orders/{id}")}}

    def app(request):
        order = 7 if request.twin.is_first_deploy else 41
        pages = {"/": "", "/openapi.json": document, "/users": [], "/orders": [{"id": order}]}
        return pages.get(request.path, 500 if request.state is State.NEW else {"id": order})

    site = stack(app=app).release()

    assert in_experiment(site, 3) == ["/openapi.json", "/orders", "/orders/7"]
    assert site.messages == [SkewCause.OWN_FAULT]


def test_both_twins_explore_if_the_failure_needs_an_earlier_form(stack):
    def pages(request):
        request.data["is_saved"] = request.data.get("is_saved") or (request.method, request.path) == ("POST", "/a")
        is_broken = request.state is State.NEW and request.method == "POST" and request.data["is_saved"]
        return {"/a": FORM, "/b": 500 if is_broken else FORM}

    site = stack(app=site_of(pages)).release()

    assert site.messages == [SkewCause.OWN_FAULT]


def test_a_crash_for_a_record_that_a_first_deploy_lacks_is_no_attempt(stack):
    def app(request):
        if request.path == "/":
            return "" if request.twin.is_first_deploy else links_to("/notes/1")
        return 500 if request.state is State.NEW else "A note"

    site = stack(app=app).release()

    assert tallies_of(site) == [(1, 1), (0, 0)]
    assert site.messages == [SkewCause.NEW_VERSION]


def test_a_form_that_a_twin_does_not_offer_is_no_attempt(stack):
    def pages(request):
        is_broken = request.state is State.NEW and request.method == "POST"
        return {"/tokens": 500 if is_broken else "" if request.twin.is_first_deploy else FORM}

    assert tallies_of(stack(app=site_of(pages)).release()) == [(1, 1), (0, 0)]
