"""Connection and rate limits of the management port."""

from orchestrator.manager.connection_limit_rules import (
    BUCKETS_MAX,
    BURST,
    PER_MEMBER_MAX,
    PER_SECOND,
    UNAUTHENTICATED_MAX,
    UNAUTHENTICATED_PER_ADDRESS_MAX,
    ConnectionLimits,
)


def admit(limits: ConnectionLimits, address: str, now: float = 0.0, *, is_member_address: bool = False) -> bool:
    return limits.admit(address, now, is_member_address=is_member_address)


def test_unauthenticated_connections_are_limited_per_address() -> None:
    limits = ConnectionLimits()
    admitted = [admit(limits, "10.0.0.1") for _ in range(UNAUTHENTICATED_PER_ADDRESS_MAX + 5)]
    assert admitted == [True] * UNAUTHENTICATED_PER_ADDRESS_MAX + [False] * 5
    assert admit(limits, "10.0.0.2")
    limits.release("10.0.0.1", is_authenticated=False)
    assert admit(limits, "10.0.0.1")


def test_the_total_unauthenticated_limit_does_not_apply_to_members() -> None:
    limits = ConnectionLimits()
    admitted = sum(admit(limits, f"10.0.{number}.1") for number in range(2 * UNAUTHENTICATED_MAX))
    assert admitted == UNAUTHENTICATED_MAX
    assert admit(limits, "10.9.0.1", is_member_address=True)


def test_a_member_has_a_higher_connection_limit() -> None:
    limits = ConnectionLimits()
    for _ in range(PER_MEMBER_MAX):
        assert admit(limits, "10.0.0.1", is_member_address=True)
        limits.authenticate("10.0.0.1")
    assert not admit(limits, "10.0.0.1", is_member_address=True)
    limits.release("10.0.0.1", is_authenticated=True)
    assert admit(limits, "10.0.0.1", is_member_address=True)


def test_an_authenticated_connection_no_longer_counts_as_unauthenticated() -> None:
    limits = ConnectionLimits()
    for _ in range(2 * UNAUTHENTICATED_PER_ADDRESS_MAX - 1):
        if admit(limits, "10.0.0.1"):
            limits.authenticate("10.0.0.1")
    assert limits.unauthenticated == {}


def test_new_connections_are_rate_limited_per_address() -> None:
    limits = ConnectionLimits()

    def admitted_at(now: float) -> int:
        admitted = 0
        while admit(limits, "10.0.0.1", now):
            limits.release("10.0.0.1", is_authenticated=False)
            admitted += 1
        return admitted

    assert admitted_at(0.0) == BURST
    assert admitted_at(1.0) == PER_SECOND
    assert admitted_at(1.05) == 0
    assert admitted_at(1000.0) == BURST


def test_the_number_of_token_buckets_is_bounded() -> None:
    limits = ConnectionLimits()
    for number in range(3 * BUCKETS_MAX):
        if admit(limits, f"a{number}", number / 1000):
            limits.release(f"a{number}", is_authenticated=False)
    assert len(limits._buckets) <= BUCKETS_MAX
