"""The details of requests in columns: both sides of each, and every shared text once."""

from __future__ import annotations

from typing import Any

from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.phases import split_into_phases
from pytest_swarm.report.figure import RequestDetails
from pytest_swarm.report.timeline import build_timeline
from tests.unit.pytest_swarm.books import record
from tests.unit.pytest_swarm.rollouts import books

_COUNTS = {145: "reset", 148: "refused", 151: "duplicate"}
_TASK = "web.2.nk3id8cs7epkf7pm1wfsp41ea"


def details_by_id(requests: int = 300) -> tuple[dict[str, dict[str, Any]], list[str]]:
    """Each request's row by its id, with its texts filled in; and all texts."""
    ledger, update = books(requests, _COUNTS)
    timeline = build_timeline(ledger, [update])
    details = RequestDetails(timeline.origin)
    columns = details.columns(timeline.bars)
    texts = list(details.texts)
    rows = [dict(zip(columns, row, strict=True)) for row in zip(*columns.values(), strict=True)]
    for row in rows:
        row.update({name: texts[row[name]] for name in ("outcome", "client", "response", "server")})
    return {row["id"]: row for row in rows}, texts


def test_a_loss_is_told_from_both_sides() -> None:
    row = details_by_id()[0]["run-000145"]

    assert row["outcome"] == "connection reset in phase update (while replacing slot 2)"
    assert row["client"] == "to 198.18.0.2:8080 on a fresh connection"
    assert row["response"] == "EOF"
    assert row["server"] == f"had received but not finished it on task {_TASK} at node n2"
    assert round(row["received"], 3) == 4.401
    assert row["served"] is None


def test_who_got_no_connection_was_never_received() -> None:
    row = details_by_id()[0]["run-000148"]

    assert row["server"] == "never received it"
    assert row["received"] is None


def test_a_duplicate_names_both_places() -> None:
    row = details_by_id()[0]["run-000151"]

    assert row["response"] == "status 200, version 2"
    assert row["server"] == f"had finished it 2 times, on task {_TASK} at node n4 and task {_TASK} at node n2"


def test_a_service_without_a_log_is_not_blamed() -> None:
    ledger = balance([record(1, "refused")], [], split_into_phases(0.0, 1.0, []), 1)
    details = RequestDetails(0.0)
    columns = details.columns(build_timeline(ledger, []).bars)

    assert [list(details.texts)[number] for number in columns["server"]] == ["keeps no log of its requests"]


def test_texts_do_not_grow_with_the_load() -> None:
    few, many = details_by_id(300)[1], details_by_id(3000)[1]

    assert len(many) < len(few) + 10
