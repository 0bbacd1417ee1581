"""Limits connections to the management port, so that unauthenticated peers cannot lock members out.

A connection counts as unauthenticated until TLS has seen a certificate. Only joining nodes legitimately lack one, and
they are few. A handshake costs a manager a millisecond or two, so an unknown address may start only a few. Pure.
"""

from msgspec import Struct, field

UNAUTHENTICATED_MAX = 128
UNAUTHENTICATED_PER_ADDRESS_MAX = 16
PER_MEMBER_MAX = 256
"""More than a manager's connection pool for forwarded requests (100), plus its own session."""
BURST = 32
PER_SECOND = 10.0
"""The token bucket for new connections from a non-member address: its size and refill rate."""
BUCKETS_MAX = 4096
"""The maximum number of token buckets."""


class _TokenBucket(Struct):
    tokens: float
    updated_at: float


class ConnectionLimits(Struct):
    """Counts the connections of one port."""

    unauthenticated: dict[str, int] = field(default_factory=dict)
    """Unauthenticated connections, by address."""
    authenticated: dict[str, int] = field(default_factory=dict)
    """Authenticated connections, by address."""
    _buckets: dict[str, _TokenBucket] = field(default_factory=dict)

    def admit(self, address: str, now: float, *, is_member_address: bool) -> bool:
        """Whether a connection from the address may start its handshake.

        An admitted connection counts as unauthenticated until `authenticate` is called. `now` is monotonic, in seconds.
        """
        count = self.unauthenticated.get(address, 0)
        if is_member_address:
            if count + self.authenticated.get(address, 0) >= PER_MEMBER_MAX:
                return False
        elif (
            count >= UNAUTHENTICATED_PER_ADDRESS_MAX
            or sum(self.unauthenticated.values()) >= UNAUTHENTICATED_MAX
            or not self._take_token(address, now)
        ):
            return False
        self.unauthenticated[address] = count + 1
        return True

    def authenticate(self, address: str) -> None:
        """Count a connection as authenticated."""
        _decrement(self.unauthenticated, address)
        self.authenticated[address] = self.authenticated.get(address, 0) + 1

    def release(self, address: str, *, is_authenticated: bool) -> None:
        """Stop counting a closed connection."""
        _decrement(self.authenticated if is_authenticated else self.unauthenticated, address)

    def _take_token(self, address: str, now: float) -> bool:
        bucket = self._buckets.get(address)
        if bucket is None:
            self._evict_buckets(now)
            bucket = self._buckets[address] = _TokenBucket(BURST, now)
        bucket.tokens = min(BURST, bucket.tokens + (now - bucket.updated_at) * PER_SECOND)
        bucket.updated_at = now
        if bucket.tokens < 1:
            return False
        bucket.tokens -= 1
        return True

    def _evict_buckets(self, now: float) -> None:
        """At the size limit, evict the buckets that have refilled, or else the oldest bucket."""
        if len(self._buckets) < BUCKETS_MAX:
            return
        for address, bucket in list(self._buckets.items()):
            if now - bucket.updated_at > BURST / PER_SECOND:
                del self._buckets[address]
        if len(self._buckets) >= BUCKETS_MAX:
            del self._buckets[next(iter(self._buckets))]


def _decrement(counts: dict[str, int], address: str) -> None:
    if counts[address] == 1:
        del counts[address]
    else:
        counts[address] -= 1
