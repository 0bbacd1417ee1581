"""No version is blamed for a recorded session that the replay's own login has ended."""

from __future__ import annotations

import secrets

import pytest

from pytest_swarm.analysis.audits.release.replay import Outcome
from pytest_swarm.checks.release.probes.replay.replayer import ReplayRouting
from pytest_swarm.stack.client.messages import Request, Response
from tests.unit.pytest_swarm.checks.release.probes.replay.visits import Client, Visit, page, reply, to


def admin(*, has_nonce: bool, cookie_name: str = "sid", is_broken: bool = False) -> Visit:
    """A login on version 2 ends the older sessions. The nonce reaches the client in a way that is not recognised."""
    sessions: list[str] = []

    def application(version: int, request: Request) -> Response:
        name = cookie_name if version == 2 else "sid"
        if request.path == "/login":
            sessions[:] = [*sessions * (version == 1), f"{name}={secrets.token_hex()}"]
            return reply({}, cookie=sessions[-1])
        session = request.header("cookie")
        if session not in sessions or not session.startswith(f"{name}=") or (is_broken and version == 2):
            return to("/login")
        return page() if request.method == "GET" or request.json()["n"] == session[:-9:-1] else reply({}, 403)

    def visit(client: Client) -> None:
        cookie = client("/login", {"password": "otter"}).header("set-cookie")
        client("/posts", Cookie=cookie)
        if has_nonce:
            client("/ajax", {"n": cookie[:-9:-1]}, Cookie=cookie)

    return Visit(application, visit)


@pytest.mark.parametrize("versions", [(2, 2), (2, 1)])
def test_the_replay_continues_with_its_own_session(versions: tuple[int, int]) -> None:
    visit = admin(has_nonce=True)
    expected = {"POST /ajax": (Outcome.SKIPPED, "needs the recorded session, which has ended")}

    assert visit.replayer.strategy.keeps_session
    assert visit.findings(*versions) == visit.findings(1, 1) == expected


def test_a_session_from_before_the_recording_is_not_taken_for_the_replays_own() -> None:
    def application(version: int, request: Request) -> Response:
        if request.path == "/login":
            return reply({}, cookie=f"sid={secrets.token_hex()}")
        return page() if version == 1 else to("/login")

    visit = Visit(
        application, lambda client: (client("/login", {"password": "otter"}), client("/", Cookie="sid=stored"))
    )
    new = visit.versions[2]

    _, read = visit.replayer.replay(visit.control.steps, ReplayRouting(new, new, {new: new}))

    assert (read.judgement.outcome, read.judgement.is_unproven) == (Outcome.SKIPPED, True)


def test_a_version_that_refuses_its_own_session_fails() -> None:
    assert admin(has_nonce=False, is_broken=True).failed(1, 2) == ["GET /posts"]


def test_a_renamed_session_cookie_fails_only_between_the_versions() -> None:
    visit = admin(has_nonce=False, cookie_name="session")

    assert (visit.failed(2, 2), visit.failed(2, 1)) == ([], ["GET /posts"])
