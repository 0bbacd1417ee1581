import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec import Struct

from orchestrator.model.replacing import replace
from orchestrator.state.table import DirtySet, Table


class Lamp(Struct, frozen=True):
    id: str
    room: str = ""
    lit: bool = False


def lamps() -> Table[Lamp]:
    return Table(room=lambda lamp: (lamp.room,) if lamp.room else (), case=lambda lamp: ("lit",) if lamp.lit else ())


def test_indexes_track_replacements_and_deletions() -> None:
    table = lamps()
    hall, attic = Lamp("a", "hall"), Lamp("b", "attic", lit=True)
    for lamp in (hall, attic):
        assert table.replace(lamp.id, lamp) is None
    assert table.find("case", "lit") == [attic]
    assert table.replace("a", replace(hall, lit=True, room="attic")) == hall
    assert list(table.ids("case", "lit")) == ["b", "a"]
    assert list(table.keys("room")) == ["attic"]
    assert table.replace("b", None) == attic
    assert list(table.ids("room", "attic")) == ["a"]
    assert list(table.ids("room", "hall")) == []


_CHANGES = st.lists(
    st.tuples(
        st.sampled_from("abc"), st.none() | st.builds(Lamp, st.just(""), st.sampled_from(["", "x", "y"]), st.booleans())
    )
)


@pytest.mark.integration
@given(_CHANGES, _CHANGES)
def test_replacing_with_the_previous_values_rolls_back(
    first: list[tuple[str, Lamp | None]], then: list[tuple[str, Lamp | None]]
) -> None:
    table = lamps()
    _apply(table, first)
    before = contents(table)
    undo = _apply(table, then)
    for item_id, was in reversed(undo):
        table.replace(item_id, was)
    assert contents(table) == before


@pytest.mark.integration
@given(_CHANGES, _CHANGES)
def test_a_draft_reads_like_a_modified_copy_and_leaves_the_table_unchanged(
    first: list[tuple[str, Lamp | None]], then: list[tuple[str, Lamp | None]]
) -> None:
    table, copy = lamps(), lamps()
    _apply(table, first)
    _apply(copy, first)
    original = ordered(table)
    draft = table.draft()
    assert ordered(draft) == ordered(copy)
    _apply(draft, then)
    _apply(copy, then)
    assert ordered(draft) == ordered(copy)
    again = draft.draft()
    _apply(again, first)
    _apply(copy, first)
    assert ordered(again) == ordered(copy)
    assert ordered(table) == original


def ordered(table: Table[Lamp]) -> object:
    indexes = {name: [(key, list(table.ids(name, key))) for key in table.keys(name)] for name in ("room", "case")}
    items = table.items
    assert len(items) == len(list(items)) == len(list(items.values()))
    assert list(zip(items, items.values(), strict=True)) == [(key, items.get(key)) for key in items]
    assert [key for key in "abc" if key in items] == sorted(items)
    return list(items.items()), indexes


def _apply(table: Table[Lamp], changes: list[tuple[str, Lamp | None]]) -> list[tuple[str, Lamp | None]]:
    return [(item_id, table.replace(item_id, lamp and replace(lamp, id=item_id))) for item_id, lamp in changes]


def contents(table: Table[Lamp]) -> object:
    indexes = {name: {key: set(table.ids(name, key)) for key in table.keys(name)} for name in ("room", "case")}
    assert indexes["case"] == ({"lit": lit} if (lit := {i for i, lamp in table.items.items() if lamp.lit}) else {})
    return dict(table.items), indexes


def test_recent_changes_are_listed_most_recent_first() -> None:
    changes = DirtySet()
    for writes, item_id in enumerate(["a", "b", "a", "c"], start=1):
        changes.mark(item_id, writes)
    assert list(changes.since(1)) == ["c", "a", "b"]
    assert list(changes.since(2)) == ["c", "a"]
    draft = changes.draft()
    draft.discard("c")
    draft.mark("b", 5)
    assert list(draft.since(0)) == ["b", "a"]
    assert list(changes.since(0)) == ["c", "a", "b"]
