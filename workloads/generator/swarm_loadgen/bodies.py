"""Collects a response body in bounded memory. Pure."""

from __future__ import annotations

MOST_BODY_BYTES = 8 * 1024 * 1024
"""A larger body is still received to its end, but only its beginning is kept."""
_BEGINNING_BYTES = 512 * 1024
"""Far less than the limit, because hundreds of large responses may be in flight."""
_END_BYTES = 64 * 1024


class Body:
    """The body of one response. `wanted` is searched for in all of it, also in what is not kept."""

    def __init__(self, wanted: bytes = b"") -> None:
        self._wanted = wanted
        self._kept = bytearray()
        self._end = b""
        self.size = 0
        self.has_wanted = not wanted

    def add(self, piece: bytes) -> None:
        """Take the next piece."""
        if not self.has_wanted:
            # It may span two pieces.
            before = self._end if self.is_cut else self._kept
            self.has_wanted = self._wanted in bytes(before[-len(self._wanted) :]) + piece
        if self.is_cut:
            self._end = (self._end + piece[-_END_BYTES:])[-_END_BYTES:]
        else:
            self._kept += piece
            if len(self._kept) > MOST_BODY_BYTES:
                self._kept, self._end = self._kept[:_BEGINNING_BYTES], bytes(self._kept[-_END_BYTES:])
        self.size += len(piece)

    @property
    def is_cut(self) -> bool:
        """Whether only the beginning is kept."""
        return self.size > MOST_BODY_BYTES

    @property
    def kept(self) -> bytes:
        """The whole body, or its beginning."""
        return bytes(self._kept)

    def ends_with(self, text: bytes) -> bool:
        """Whether the body ends with this text, ignoring trailing whitespace."""
        return (self._end if self.is_cut else self._kept).rstrip().endswith(text.rstrip())
