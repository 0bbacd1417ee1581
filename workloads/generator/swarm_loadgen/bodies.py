"""Collects a response body in bounded memory. Pure."""

from __future__ import annotations

MAX_BODY_BYTES = 8 * 1024 * 1024
"""A larger body is still received completely, but only a prefix and a suffix are retained."""
_PREFIX_BYTES = 512 * 1024  # far below the limit, because hundreds of large responses may be in flight
_SUFFIX_BYTES = 64 * 1024


class BodyBuffer:
    """Buffers one response body, and searches all of it for `expected`, including the parts that it discards."""

    def __init__(self, expected: bytes = b"") -> None:
        self._expected = expected
        self._data = bytearray()
        self._suffix = b""
        self.size = 0
        self.has_expected = not expected

    def add(self, chunk: bytes) -> None:
        if not self.has_expected:
            # The text may span two chunks.
            before = self._suffix if self.is_partial else self._data
            self.has_expected = self._expected in bytes(before[-len(self._expected) :]) + chunk
        if self.is_partial:
            self._suffix = (self._suffix + chunk[-_SUFFIX_BYTES:])[-_SUFFIX_BYTES:]
        else:
            self._data += chunk
            if len(self._data) > MAX_BODY_BYTES:
                self._suffix = bytes(self._data[-_SUFFIX_BYTES:])
                self._data = self._data[:_PREFIX_BYTES]
        self.size += len(chunk)

    @property
    def is_partial(self) -> bool:
        return self.size > MAX_BODY_BYTES

    @property
    def data(self) -> bytes:
        """The whole body, or its prefix if `is_partial`."""
        return bytes(self._data)

    def ends_with(self, text: bytes) -> bool:
        """Whether the body ends with this text, ignoring trailing whitespace."""
        return (self._suffix if self.is_partial else self._data).rstrip().endswith(text.rstrip())
