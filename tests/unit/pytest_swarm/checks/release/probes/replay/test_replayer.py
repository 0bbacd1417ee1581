"""How a replay judges a response when only one version runs, as after the deploy of `watch`."""

from __future__ import annotations

from collections.abc import Mapping

import pytest

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.replay import Combination, Outcome, ReplayAudit
from pytest_swarm.checks.release.probes.replay.control import establish_control
from pytest_swarm.checks.release.probes.replay.matrix import Matrix
from pytest_swarm.checks.release.probes.replay.replayer import Attempt, Replayer, ReplayRouting
from pytest_swarm.checks.release.probes.replay.steps import steps_of
from pytest_swarm.stack.client.messages import Request, Response
from swarm_loadgen.masking import Mask
from tests.unit.pytest_swarm.verdicts import audited, conclusion_of

FAILED, SKIPPED, CHANGED = Outcome.FAILED, Outcome.SKIPPED, Outcome.CHANGED
ORIGIN = "https://shop.example"
Site = Mapping[str, Response]


def reply(status: int, body: str = "{}", media_type: str = "application/json") -> Response:
    return Response(status, headers=(("Content-Type", media_type),), body=body.encode())


def page(text: str) -> Response:
    return reply(200, f"<html><title>Shop</title><nav>Home Team Help Contact</nav>{text}</html>", "text/html")


def to(location: str, status: int = 302) -> Response:
    return Response(status, headers=(("Location", location),))


def replay(
    requests: list[Request], old: Site, changes: Site, sent: list[str] | None = None, *, status_only: bool = False
) -> list[Attempt]:
    def new(request: Request) -> Response:
        if sent is not None:
            sent.append(request.target)
        return {**old, **changes}.get(request.target, reply(404))

    steps, _ = steps_of([(each, old[each.target]) for each in requests])
    replayer = Replayer(steps, Mask(), ORIGIN)
    replayer.status_only = status_only
    can_log_in = any(each.is_login for each in steps)
    control = establish_control(replayer, steps, lambda each: old[each.target], can_log_in=can_log_in)
    return replayer.replay(control.steps, ReplayRouting(new, new, {new: new}))


@pytest.mark.parametrize(
    ("method", "response", "outcome"),
    [
        ("POST", reply(403, '{"detail": "nur drei Projekte"}'), SKIPPED),
        ("POST", reply(422, '{"detail": "an upgrade is required to add more"}'), SKIPPED),
        ("POST", reply(409), SKIPPED),
        ("POST", reply(400, '{"owner": ["This field is required."]}'), FAILED),
        ("POST", reply(422, '{"errors": {"owner": ["can\'t be blank"]}}'), FAILED),
        ("POST", reply(405), FAILED),
        ("POST", reply(500, '{"detail": "disk quota"}'), FAILED),
        ("GET", reply(403, '{"detail": "monthly quota exceeded"}'), SKIPPED),
        ("GET", reply(200, '{"ok": false, "error": "too many clients already"}'), FAILED),
        ("GET", reply(402), SKIPPED),
        ("GET", reply(403), FAILED),
        ("GET", to("/login"), FAILED),
    ],
)
def test_a_rejection_fails_unless_a_quota_may_explain_it(method: str, response: Response, outcome: Outcome) -> None:
    (attempt,) = replay([Request(method, "/projects")], {"/projects": reply(200)}, {"/projects": response})

    assert attempt.judgement.outcome is outcome


@pytest.mark.parametrize("refusal", [reply(401), reply(403), to("/login"), to("/"), reply(400, '{"error": "expired"}')])
def test_only_a_session_of_the_replay_itself_can_fail(refusal: Response) -> None:
    read = Request("GET", "/me", headers=(("Cookie", "sid=1"),))
    login = Request("POST", "/session", body=b'{"password": "otter"}')
    old = {"/me": page("Ann"), "/session": reply(200), "/": page("Welcome")}

    (recorded,) = replay([read], old, {"/me": refusal, "/": reply(200)})
    _, own = replay([login, read], old, {"/me": refusal, "/": reply(200)})

    assert (recorded.judgement.outcome, recorded.judgement.is_signed_out) == (SKIPPED, True)
    assert own.judgement.outcome is FAILED


TEAM = page("Ann and Bob make the tea")
OLD = {"/": page("Welcome"), "/team": TEAM, "/help": page("Ask us"), "/start": to("/help")}
READS = [Request("GET", each) for each in OLD]
UPGRADE = {"/upgrade": page("The database needs an update")}


@pytest.mark.parametrize(
    ("changes", "outcomes"),
    [
        ({"/team": to("/team/"), "/team/": page("Redesigned")}, [CHANGED]),
        ({"/team": to(f"{ORIGIN}/en/team"), "/en/team": to("team/"), "/en/team/": TEAM}, [CHANGED]),
        ({"/team": to("/people"), "/people": page("Ann and Cy make the tea")}, [CHANGED]),
        ({"/team": to("/people", 301), "/people": page("Redesigned")}, [CHANGED]),
        ({"/start": to("/faq"), "/faq": OLD["/help"]}, [CHANGED]),
        ({"/start": to("/help", 301)}, [CHANGED]),
        ({"/team": to("https://www.shop.example/team")}, [SKIPPED]),
        ({"/team": to("/upgrade"), **UPGRADE}, [FAILED]),
        ({"/": to("/upgrade"), **UPGRADE}, [FAILED]),
        ({"/start": to("/upgrade"), **UPGRADE}, [CHANGED]),
        ({"/start": to("/upgrade"), "/team": to("/upgrade", 301), **UPGRADE}, [CHANGED, FAILED]),
        ({"/team": to("/upgrade", 301), "/help": to("/upgrade", 301), **UPGRADE}, [CHANGED, FAILED]),
        ({"/team": to("/", 301)}, [FAILED]),
        ({"/team": to("/team/")}, [FAILED]),
        ({"/team": to("/team/"), "/team/": to("/team")}, [FAILED]),
        ({"/team": to("http://[")}, [FAILED]),
    ],
)
def test_a_page_that_redirects_elsewhere_fails_unless_it_has_moved(changes: Site, outcomes: list[Outcome]) -> None:
    attempts = replay(READS, OLD, changes)

    assert [each.judgement.outcome for each in attempts if each.step.route in changes] == outcomes


@pytest.mark.parametrize("location", ["/logout", "/upgrade?step=1", f"{ORIGIN}.test/a", "//other.example/a"])
def test_a_redirect_is_not_followed_to_another_origin_or_to_a_page_that_is_not_plain(location: str) -> None:
    sent: list[str] = []

    attempts = replay(READS, OLD, {"/team": to(location)}, sent)

    assert (set(sent), attempts[1].judgement.outcome) == (set(OLD), FAILED)


@pytest.mark.parametrize(
    ("response", "outcome"),
    [(reply(200, "\x89PNG\x00other", "image/png"), Outcome.PASSED), (reply(500), FAILED), (page("Shop"), FAILED)],
)
def test_an_image_can_be_a_step(response: Response, outcome: Outcome) -> None:
    (attempt,) = replay([Request("GET", "/qr")], {"/qr": reply(200, "\x89PNG\x00", "image/png")}, {"/qr": response})

    assert attempt.judgement.outcome is outcome


def test_with_status_only_the_words_of_pages_are_not_compared() -> None:
    attempts = replay(READS, OLD, {"/team": to("/upgrade"), **UPGRADE}, status_only=True)

    assert attempts[1].judgement.outcome is CHANGED


@pytest.mark.parametrize(("message", "is_unproven"), [("price must be an integer", True), ("quota exceeded", False)])
def test_a_rejected_write_is_unproven_unless_it_reports_a_quota(message: str, is_unproven: bool) -> None:
    rejection = reply(422, f'{{"error": "{message}"}}')

    (attempt,) = replay([Request("POST", "/orders")], {"/orders": reply(201)}, {"/orders": rejection})

    assert (attempt.judgement.outcome, attempt.judgement.is_unproven) == (SKIPPED, is_unproven)


def test_a_graphql_query_is_no_write() -> None:
    bodies = (b'{"query": "{ me { id } }"}', b'{"query": "mutation { pay { id } }"}')
    steps, _ = steps_of([(Request("POST", "/graphql", body=each), reply(200)) for each in bodies])
    control = establish_control(Replayer(steps, Mask()), steps, lambda _: reply(200), can_log_in=True)
    routes = Matrix(control, Mask()).routes()

    audit = ReplayAudit(old="1", new="2", combinations=[Combination.NEW], routes=routes, failures=[], excluded=[])

    assert "Replayed in 1 combination: 2 routes, 1 write, " in conclusion_of(audited(Audits(replay=audit))).totals
