"""Which links share a route, on sites with the structure of real ones. The real crawler visits scripted twins."""

import random
import string

import pytest

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from tests.unit.pytest_swarm.checks.release.schedules.under_load.test_generated_requests import FORM, is_clean, paths_in
from tests.unit.pytest_swarm.checks.release.scripted_twins import links_to

CAPITALS = "ABCDEFGHJKLMNPQRSTUVWXYZ3789"
CONFERENCE_ROUTES = {
    *(f"GET /conf/{page}" for page in ("schedule/", "talk/export/", "talk/*/", "talk/*.ics", "talk/*/feedback/")),
    "GET /conf/speaker/*/",
    "GET /conf/me/*/",
    "POST /conf/talk/*/feedback/",
}


def codes_of(seed, count, alphabet=CAPITALS, length=6):
    draw = random.Random(seed)
    return ["".join(draw.choices(alphabet, k=length)) for _ in range(count)]


def conference(seed):
    """The home page has one talk and the user's own record, which are requested before any list."""
    own, *codes = codes_of(seed, 51)
    talks = [f"/conf/talk/{code}/" for code in codes[:40]]
    speakers = [f"/conf/speaker/{code}/" for code in codes[40:]]
    return {
        "/": links_to(talks[7], f"/conf/me/{own}/", "/conf/schedule/"),
        "/conf/schedule/": links_to(*talks, "/conf/talk/export/"),
        "/conf/talk/export/": "All talks",
        f"/conf/me/{own}/": "Yours",
        **{talk: links_to(f"{talk}feedback/", f"{talk[:-1]}.ics", *speakers) for talk in talks},
        **{f"{talk[:-1]}.ics": "A calendar" for talk in talks},
        **{f"{talk}feedback/": FORM for talk in talks},
        **dict.fromkeys(speakers, "A speaker"),
    }


def serving(pages_of, is_broken=lambda request: False):
    def app(request):
        if request.path not in (pages := pages_of(request)):
            return 404
        return 500 if request.state is State.NEW and is_broken(request) else pages[request.path]

    return app


def listing(paths):
    """The pages are all equal, so that no response tells them from records."""
    return lambda _: {"/": links_to(*paths), **dict.fromkeys(paths, "A page")}


def failures_of(site):
    return [str(failure) for problem in site.audit.problems for failure in problem.failures]


@pytest.mark.integration
@pytest.mark.parametrize("seed", range(5))
def test_the_routes_of_a_conference_have_the_same_names_in_each_run(stack, seed):
    pages = conference(seed)

    site = stack(app=serving(lambda _: pages)).release()

    assert is_clean(site)
    assert set(site.audit.generated_routes) == CONFERENCE_ROUTES
    assert sum(path.startswith("/conf/") for path in paths_in(site, State.OLD)) <= 20


@pytest.mark.integration
@pytest.mark.parametrize(
    ("method", "suffix", "route"),
    [("GET", ".ics", "GET /conf/talk/*.ics"), ("POST", "/feedback/", "POST /conf/talk/*/feedback/")],
)
def test_a_failure_is_found_and_explained_in_twins_that_each_have_other_codes(stack, method, suffix, route):
    def pages_of(request):
        return conference(f"{request.twin.state}{request.twin.number}")

    site = stack(app=serving(pages_of, lambda each: each.method == method and each.path.endswith(suffix))).release()

    assert failures_of(site) == [f"{route} returns 500"]
    assert site.messages == [SkewCause.OWN_FAULT]


@pytest.mark.parametrize(
    ("template", "alphabet", "length", "route"),
    [
        ("/orders/ORD-{}", CAPITALS, 5, "GET /orders/ORD-*"),
        ("/api/bookings/{}.json", CAPITALS, 6, "GET /api/bookings/*.json"),
        ("/{}", string.ascii_letters + string.digits, 7, "GET /*"),
        ("/talks/{}/?tab=slides", CAPITALS, 6, "GET /talks/*/"),
    ],
)
def test_codes_of_other_forms_share_a_route(stack, template, alphabet, length, route):
    paths = [template.format(code) for code in codes_of(1, 12, alphabet, length)]

    site = stack(app=serving(listing(paths))).release()

    assert [each.partition("?")[0] for each in site.audit.generated_routes] == [route]


MODELS = ("auth/user", "auth/group", "shop/order", "shop/offer", "shop/brand", "shop/stock", "shop/taxrule")
PAGES = {
    "top level": ["/about", "/terms", "/press", "/legal", "/store", "/news"],
    "settings": [f"/settings/{name}" for name in ("profile", "billing", "members", "devices", "oauth2", "SAML2")],
    "wizard": [f"/signup/step{number}" for number in range(1, 7)],
    "capitals": [f"/reports/{name}" for name in ("SALES", "STOCK", "TAXES", "USERS", "COSTS")],
    "admin": [*(f"/admin/{model}/{page}" for model in MODELS for page in ("", "add/")), "/admin/jsi18n/"],
    "docs": [f"/docs/{name}.html" for name in ("i18n", "l10n", "a11y", "k8s", "http2", "nginx", "mysql", "xpath")],
    "shop": [f"/products/{name}" for name in ("blue-mug", "pink-mug", "iphone-14", "iphone-15", "ps5-slim", "4k-tv")],
    "api": [f"/api/{version}/{name}" for version in ("v1beta1", "v1beta2", "v2beta1") for name in ("users", "teams")],
}


@pytest.mark.integration
@pytest.mark.parametrize("paths", PAGES.values(), ids=PAGES)
def test_each_page_with_a_name_is_requested_and_fails_under_that_name(stack, paths):
    talks = [f"/talks/{code}/" for code in codes_of(1, 40)]

    site = stack(app=serving(listing([*talks, *paths]), lambda request: request.path == paths[-1])).release()

    assert set(site.audit.generated_routes) == {f"GET {path}" for path in ("/talks/*/", *paths)}
    assert failures_of(site) == [f"GET {paths[-1]} returns 500"]


def test_a_form_in_each_row_of_a_list_is_one_route(stack):
    targets = [f"/talks/{code}/star" for code in codes_of(1, 40)]
    rows = "".join(FORM.replace("<form", f'<form action="{target}"') for target in targets)

    site = stack(app=lambda request: rows if request.path == "/" else "Done").release()

    assert is_clean(site)
    assert site.audit.generated_routes == ("POST /talks/*/star",)
    assert sum(path in targets for path in paths_in(site, State.OLD)) <= 4
