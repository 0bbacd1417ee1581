"""Slots that are shared among holders."""

from orchestrator.network.names.forwarding import Slots


def test_one_holder_cannot_take_all_slots() -> None:
    slots = Slots(3, 2)
    assert [slots.take(holder) for holder in ("a", "a", "a", "b", "b")] == [True, True, False, True, False]
    assert (slots.held_by("a"), slots.held_by("b"), slots.held_by("c")) == (2, 1, 0)


def test_released_slot_is_available_to_others() -> None:
    slots = Slots(1, 1)
    assert slots.take("a")
    slots.release("a")
    assert slots.take("b")
