import pytest

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.observers.tables.growth import TableGrowth
from pytest_swarm.checks.schema.row_counts import Count
from pytest_swarm.checks.schema.watch import DatabaseWatch


def test_a_table_that_stops_gaining_rows_is_named_unless_it_is_a_queue():
    history = {"mails": (1, 3, 9, 9), "orders": (1, 3, 9, 11), "jobs": (0, 2, 0, 0), "users": (5, 5, 5, 5)}
    counts = ({table: rows[turn] for table, rows in history.items()} for turn in range(4))
    growth = TableGrowth(lambda: next(counts))

    for state in (State.OLD, State.NEW):
        growth.begin()
        rows = growth.end(state)

    assert [row.subject.name for row in rows if row.failures] == ["mails"]


def test_a_table_of_one_size_can_have_turnover():
    watch = DatabaseWatch(None)
    for keys in ({"carts": "1", "mails": "1"}, {"carts": "2", "mails": "12"}):
        rows = {("app", table): [{"id": key} for key in own] for table, own in keys.items()}
        watch._add_reading(
            "db", {name: Count(("id",), len(own), key=("id",)).with_rows(own, None) for name, own in rows.items()}
        )

    assert watch.tables_with_turnover() == {"carts"}


@pytest.mark.parametrize(("later", "rollout"), [([5, 5, 6], "safe"), ([], "suspect")])
def test_the_tasks_run_again_before_a_table_is_named(stack, later, rollout):
    counts = iter([1, 2, *later])

    assert stack(table=lambda _: next(counts, 9)).release().rollout == rollout
