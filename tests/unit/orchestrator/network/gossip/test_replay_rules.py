"""The anti-replay window of a session."""

import random

from orchestrator.network.gossip.message_rules import WINDOW, Freshness, ReplayWindow


def test_each_number_is_accepted_once_in_any_order() -> None:
    guard = ReplayWindow()
    guard.record(1, 0)
    numbers = list(range(1, WINDOW))
    random.Random(1).shuffle(numbers)
    for number in numbers:
        assert guard.check(1, number) is Freshness.FRESH
        guard.record(1, number)
    assert all(guard.check(1, number) is Freshness.REPLAYED for number in range(WINDOW))


def test_number_older_than_the_window_is_rejected() -> None:
    guard = ReplayWindow()
    guard.record(1, 5)
    guard.record(1, 5 + WINDOW)
    assert guard.check(1, 5) is Freshness.REPLAYED
    assert guard.check(1, 6) is Freshness.FRESH


def test_large_jump_clears_the_window() -> None:
    guard = ReplayWindow()
    guard.record(1, 1)
    guard.record(1, 10**12)
    assert guard.check(1, 10**12) is Freshness.REPLAYED
    assert guard.check(1, 10**12 - 1) is Freshness.FRESH
    assert guard.seen.bit_length() <= WINDOW


def test_new_session_is_unproven_until_recorded() -> None:
    guard = ReplayWindow()
    guard.record(1, 1)
    assert guard.check(2, 2) is Freshness.UNVERIFIED
    guard.record(2, 2)
    assert guard.check(2, 2) is Freshness.REPLAYED
    assert guard.check(1, 3) is Freshness.UNVERIFIED
