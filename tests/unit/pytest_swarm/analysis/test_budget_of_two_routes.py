"""A budget that accepts the losses of one route."""

import dataclasses

from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.phases import split_into_phases
from tests.unit.pytest_swarm.books import record


def test_its_successes_do_not_offset_the_losses_of_another():
    requests = [("/a", "answered"), ("/a", "answered"), ("/a", "refused"), ("/b", "refused")]
    records = [dataclasses.replace(record(n, fate, at=n), path=path) for n, (path, fate) in enumerate(requests)]
    ledger = balance(records, [], split_into_phases(0.0, 10.0, []), len(records))

    verdicts = Budget.parse("lost.GET /a=any").judge(ledger)

    assert [(each.key, each.seen) for each in verdicts if not each.is_kept] == [("lost", 1)]
