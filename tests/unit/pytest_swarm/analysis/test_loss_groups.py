"""Similar losses are reported in one line."""

from __future__ import annotations

import dataclasses

from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.loss_groups import group_losses
from pytest_swarm.analysis.phases import split_into_phases
from swarm_loadgen.record import ERROR_PAGE
from tests.unit.pytest_swarm.books import record


def test_losses_of_many_orders_are_one_group() -> None:
    records = [
        dataclasses.replace(record(number, "http-error", at=1.0 + number), status=500, path=f"/orders/{number}")
        for number in range(1, 4)
    ]

    (group,) = group_losses(balance(records, [], split_into_phases(0.0, 9.0, []), 3).losses)

    assert (group.what, group.count) == ("/orders/*: status 500", 3)


def test_an_error_page_is_reported_with_its_evidence() -> None:
    page = dataclasses.replace(record(1, "http-error", at=1.0), status=200, error=ERROR_PAGE, detail='it shows "Gone"')

    (group,) = group_losses(balance([page], [], split_into_phases(0.0, 9.0, []), 1).losses)

    assert group.what == '/: error page with a success status (it shows "Gone")'
