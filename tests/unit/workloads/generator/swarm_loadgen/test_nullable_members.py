"""A member that is null in some items of a list is no change, whichever items come first."""

import pytest

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.responses.differences import ResponseBaseline, difference
from pytest_swarm.checks.release.probes.locust.responses import Responses
from swarm_loadgen.json_shape import json_shape
from swarm_loadgen.record import Shape
from tests.unit.pytest_swarm.books import record

NULLS = [None] * 5


def response(amounts):
    shape, values = json_shape({"results": [{"id": 1, "amount": amount} for amount in amounts]}, str)
    return record(1, "answered").altered(status=200, shape=Shape.from_json(shape.to_json()), values=values)


def changes_in_sweeps(before, after):
    responses = Responses()
    responses.add(State.OLD, [response(before)])
    responses.add(State.NEW, [response(after)])
    return [row.example.text for row in responses.rows(status_only=False) if row.failures]


@pytest.mark.parametrize("value", [0.7, "text", {"net": 1}, [{"net": 1}]])
@pytest.mark.parametrize(
    ("before", "after"),
    [("x....", ".....x"), ("x....", "....."), ("x.", "."), ("xxxxxxx.", "....."), ("xxxxx", ".......x"), ("xx", "x.")],
)
def test_a_nullable_member_is_no_change(value, before, after):
    before, after = ([value if item == "x" else None for item in items] for items in (before, after))

    assert changes_in_sweeps(before, after) == []
    assert difference(response(after), ResponseBaseline([response(before)])) is None


def test_a_nested_null_beyond_the_first_items_is_noted():
    shape, _ = json_shape([{"price": {"net": net}} for net in (*range(50), None)], str)

    assert shape.nullable == ("[].price.net",)


@pytest.mark.parametrize(
    ("before", "after", "change"),
    [
        ([1] * 9, [None] * 9, 'has no value instead of a number in "results[].amount"'),
        ([1, None], ["1", None], 'has a string instead of a number in "results[].amount"'),
        ([1, None], [*NULLS, "1"], 'has a string instead of a number in "results[].amount"'),
        ([{"net": 1}, None], [{"sum": 1}, None], 'lacks "results[].amount.net" in its JSON'),
    ],
)
def test_a_real_change_is_still_reported(before, after, change):
    assert changes_in_sweeps(before, after) == [change]


def test_the_load_still_reports_a_member_that_a_nullable_object_has_lost():
    found = difference(response([{"sum": 1}, None]), ResponseBaseline([response([{"net": 1}, None])]))

    assert str(found) == 'lacks "results[].amount.net" in its JSON'


def test_the_shape_of_an_earlier_recording_has_no_nullable_members():
    assert Shape.from_json({"keys": ["id"], "types": "n"}) == Shape(keys=("id",), types="n", nullable=())
