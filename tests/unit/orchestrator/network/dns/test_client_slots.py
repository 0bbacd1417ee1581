"""Slots that are shared among holders."""

from orchestrator.network.dns.forwarding import ConcurrencyLimiter


def test_one_holder_cannot_take_all_slots() -> None:
    slots = ConcurrencyLimiter(3, 2)
    assert [slots.try_acquire(holder) for holder in ("a", "a", "a", "b", "b")] == [True, True, False, True, False]
    assert (slots.count_of("a"), slots.count_of("b"), slots.count_of("c")) == (2, 1, 0)


def test_released_slot_is_available_to_others() -> None:
    slots = ConcurrencyLimiter(1, 1)
    assert slots.try_acquire("a")
    slots.release("a")
    assert slots.try_acquire("b")
