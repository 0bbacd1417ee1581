"""The suspicion timeout."""

import pytest

from orchestrator.network.gossip.members_rules import MAX_SUSPICION_MULTIPLIER, MIN_SUSPICION_TIMEOUT_S, Suspicion


def seconds(members: int, *confirmations: str) -> float:
    suspicion = Suspicion(100.0, members, {"a": None})
    for suspecter in confirmations:
        suspicion.confirm(suspecter)
    return suspicion.deadline - 100.0


def test_each_confirmation_shortens_the_timeout() -> None:
    assert seconds(4) == MAX_SUSPICION_MULTIPLIER * MIN_SUSPICION_TIMEOUT_S
    assert seconds(4) > seconds(4, "b") > seconds(4, "b", "c") == pytest.approx(MIN_SUSPICION_TIMEOUT_S)


def test_duplicate_and_surplus_confirmations_are_ignored() -> None:
    assert seconds(16, "a") == seconds(16)
    assert seconds(16, "b", "c", "d") == seconds(16, "b", "c")
    suspicion = Suspicion(0.0, 16, {"a": None})
    assert [suspicion.confirm(suspecter) for suspecter in ("a", "b", "c", "d")] == [False, True, True, False]


def test_timeout_is_minimal_if_no_member_can_confirm() -> None:
    assert seconds(2) == pytest.approx(MIN_SUSPICION_TIMEOUT_S)
    assert seconds(3, "b") == pytest.approx(MIN_SUSPICION_TIMEOUT_S)


def test_timeout_is_longer_in_large_clusters() -> None:
    assert seconds(100, "b", "c") == pytest.approx(2 * MIN_SUSPICION_TIMEOUT_S)
