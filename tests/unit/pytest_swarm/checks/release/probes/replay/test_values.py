"""Values that are stable in the control are compared, and fail only in what the replay itself wrote."""

from __future__ import annotations

import itertools
from collections.abc import Callable
from typing import Any

import pytest

from pytest_swarm.analysis.audits.release.replay import Outcome
from pytest_swarm.stack.client.messages import Request, Response
from tests.unit.pytest_swarm.checks.release.probes.replay.visits import Client, Visit, reply

FAILED, CHANGED = Outcome.FAILED, Outcome.CHANGED
ROW = {
    "template": False,
    "total": 1250,
    "plan": "free",
    "text": "Dear Ann",
    "ready": False,
    "api_version": 1,
    "at": "2020-01-01",
    "owner": {"id": 1, "admin": True},
    "tags": ["a", "b"],
}


def orders(change: Callable[[], dict[str, Any]], payment: int = 200) -> Visit:
    rows: list[dict[str, Any]] = [ROW]

    def application(version: int, request: Request) -> Response:
        if request.path == "/pay":
            return reply({}, payment if version == 2 else 200)
        if request.method == "POST":
            rows.append(ROW | request.json() | (change() if version == 2 else {}))
            return reply({"id": len(rows) - 1}, 201)
        if request.path == "/shop":
            return reply(ROW | (change() if version == 2 else {}))
        return reply(rows[int(request.path.rpartition("/")[2])])

    def visit(client: Client) -> None:
        id_ = client("/orders", {"text": "Dear Ann", "title": "Oolong"}).json()["id"]
        client("/pay", {})
        client(f"/orders/{id_}")
        client("/shop")

    return Visit(application, visit)


@pytest.mark.parametrize(
    ("change", "what"),
    [
        ({"template": True}, 'true instead of false in "template"'),
        ({"total": 12.5}, 'another value in "total"'),
        ({"plan": None}, 'null in "plan"'),
        ({"text": "Dear"}, 'another value in "text"'),
        ({"title": ""}, 'another value in "title"'),
    ],
)
def test_a_wrong_value_fails_only_in_a_row_of_the_replay(change: dict[str, Any], what: str) -> None:
    found = orders(lambda: change).findings(2, 2)

    assert found.pop("GET /orders/*") == (FAILED, f"has {what} of what this replay wrote")
    assert {outcome for outcome, _ in found.values()} <= {CHANGED}


@pytest.mark.parametrize(
    "change",
    [
        {"plan": "Free plan"},
        {"text": "<p>dear ann</p>"},
        {"ready": True},
        {"api_version": 2},
        {"owner": {"id": 1, "admin": False}},
        {"tags": ["a"]},
    ],
)
def test_what_a_safe_release_may_change_is_only_reported(change: dict[str, Any]) -> None:
    found = orders(lambda: change).findings(2, 2)

    assert found["GET /shop"] == found["GET /orders/*"]
    assert found["GET /shop"][0] is CHANGED
    assert f'has another value in "{min(change)}' in found["GET /shop"][1]


def test_times_and_order_are_not_compared() -> None:
    assert orders(lambda: {"at": "2020-01-02", "tags": ["b", "a"]}).findings(2, 2) == {}


def test_a_wrong_value_must_recur_in_a_new_row() -> None:
    changes = itertools.chain([{"template": True}], itertools.repeat({}))

    assert orders(lambda: next(changes)).findings(2, 2)["GET /orders/*"][0] is CHANGED


def test_a_write_that_was_not_made_may_explain_a_value() -> None:
    assert orders(lambda: {"template": True}, payment=429).failed(2, 2) == []


def test_status_only_compares_no_values() -> None:
    visit = orders(lambda: {"template": True})
    visit.replayer.status_only = True

    assert visit.findings(2, 2) == {}


def test_a_member_that_is_named_by_personal_data_is_masked() -> None:
    visit = Visit(lambda version, _: reply({"ann@example.com": version}), lambda client: client("/"))

    assert visit.findings(2, 2) == {"GET /": (CHANGED, 'has another value in "*"')}
