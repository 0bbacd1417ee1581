"""A write that no longer has its recorded effect does not count as tested."""

from __future__ import annotations

import pytest

from pytest_swarm.analysis.audits.release.replay import Outcome
from pytest_swarm.stack.client.messages import Request, Response
from tests.unit.pytest_swarm.checks.release.probes.replay.visits import ORIGIN, Client, Visit, page, reply, to

NOTHING = ", so it may store nothing"
BACK = ", as when a form is rejected"
LOSSES = [
    (reply({"image_id": 5}), reply({"uploaded_file_id": 1}), f'no longer returns "image_id"{NOTHING}'),
    (reply({"data": {"id": 5}}), reply({"data": {"id": None}}), f'no longer returns "id"{NOTHING}'),
    (reply({"created": True}), reply({"created": False}), f'reports nothing in "created"{NOTHING}'),
    (to("/images/5"), to("/duplicate"), f"no longer leads to a new id{NOTHING}"),
    (to("/images"), to("/form"), f"redirects back to /form{BACK}"),
]


def upload(first: Response, later: Response, new: Response, form: str = "/form") -> Visit:
    responses = iter([first])

    def application(version: int, request: Request) -> Response:
        return page() if request.method == "GET" else new if version == 2 else next(responses, later)

    return Visit(application, lambda client: (client(form), client("/upload", {})))


@pytest.mark.parametrize(
    ("recorded", "later", "reason"), [*LOSSES, (reply({}, 201), reply({}), f"returns 200 instead of 201{NOTHING}")]
)
def test_the_control_excludes_it(recorded: Response, later: Response, reason: str) -> None:
    assert upload(recorded, later, later).excluded == {"POST /upload": reason}


@pytest.mark.parametrize(("recorded", "new", "reason"), LOSSES)
def test_a_combination_does_not_judge_it(recorded: Response, new: Response, reason: str) -> None:
    assert upload(recorded, recorded, new).findings(2, 2) == {"POST /upload": (Outcome.SKIPPED, reason)}


@pytest.mark.parametrize(
    ("recorded", "new", "outcome"),
    [
        (reply({"id": 5}, 201), reply({"id": 6}), Outcome.CHANGED),
        (reply({"id": 5, "legacy_id": 9}), reply({"id": 6}), Outcome.CHANGED),
        (to("/images/5"), to("/media/6"), Outcome.CHANGED),
        (to("/images"), to("/"), Outcome.CHANGED),
        (to("/images"), to("/images/new"), Outcome.FAILED),
        (to("/images"), to("/images?error=size"), Outcome.FAILED),
    ],
)
def test_a_release_may_respond_in_another_way_but_not_reject(
    recorded: Response, new: Response, outcome: Outcome
) -> None:
    assert upload(recorded, recorded, new, "/images/new").findings(2, 2)["POST /upload"][0] is outcome


def test_a_form_that_a_redirect_rejects_gets_a_new_value() -> None:
    codes = set()

    def application(version: int, request: Request) -> Response:
        if (code := request.json()["code"]) in codes:
            return to(request.header("referer"))
        codes.add(code)
        return to("/coupons") if version == 1 else reply({}, 500)

    def visit(client: Client) -> None:
        client("/coupons", {"code": "TEA"}, Referer=f"{ORIGIN}/coupons/create")

    assert Visit(application, visit).failed(2, 2) == ["POST /coupons"]
