"""Decompresses response bodies, within limits: all requests share one thread, so long work on one delays the others."""

from __future__ import annotations

import dataclasses
import functools
import time
import zlib
from collections.abc import Hashable
from typing import Generic, TypeVar

from swarm_loadgen.charsets import charset_of
from swarm_loadgen.reading_limits import ALWAYS_READ_BYTES, MOST_DECODED_BYTES, SAMPLED, TOO_LARGE

_BYTES_PER_SECOND = 16_000_000
"""Reading so much of large bodies takes about a tenth of a CPU."""
_MOST_ENCODINGS = 5
_WINDOW_BITS = {
    "gzip": (zlib.MAX_WBITS | 16,),
    "x-gzip": (zlib.MAX_WBITS | 16,),
    # Browsers accept it without its zlib header, too.
    "deflate": (zlib.MAX_WBITS, -zlib.MAX_WBITS),
}
_ZSTD_MAGIC = (b"\x28\xb5\x2f\xfd", *(bytes([first]) + b"\x2a\x4d\x18" for first in range(0x50, 0x60)))
_OLD_BROTLI_PIECE = 32
_CACHED = 256

T = TypeVar("T")


@dataclasses.dataclass(frozen=True)
class Content:
    """A body without its content encoding."""

    data: bytes
    is_whole: bool = True
    """False if `data` is only the start."""
    limit: str = ""
    """The reading limit that applied, if any."""
    is_corrupt: bool = False
    """Whether the body is not in the encoding that its header names."""


class Allowance:
    """A token bucket for the bytes of large bodies that are read."""

    def __init__(self) -> None:
        self._left = float(_BYTES_PER_SECOND)
        self._updated = time.monotonic()
        self.was_too_large = False
        """Whether the last large body exceeded the decompression limit."""

    def is_left(self) -> bool:
        now = time.monotonic()
        self._left = min(self._left + (now - self._updated) * _BYTES_PER_SECOND, _BYTES_PER_SECOND)
        self._updated = now
        return self._left > 0

    def spend(self, size: int) -> None:
        self._left = max(self._left - size, -MOST_DECODED_BYTES)


ALLOWANCE = Allowance()


class Body:
    """A body as it was received. It is decompressed when it is first needed, and at most once."""

    def __init__(self, raw: bytes, content_type: str = "", encoding: str = "", *, is_complete: bool = True) -> None:
        self.raw = raw
        self.content_type = content_type
        self.encoding = encoding
        self._is_complete = is_complete
        self._content: Content | None = None

    @functools.cached_property
    def key(self) -> Hashable:
        """Identifies the body in a cache, without keeping it in memory."""
        return len(self.raw), hash(self.raw), self.content_type, self.encoding, self._is_complete

    @functools.cached_property
    def charset(self) -> str:
        return charset_of(self.content_type, self.start.data)

    @functools.cached_property
    def start(self) -> Content:
        """The part that is cheap enough to decompress for every response."""
        return decompress(self.raw, self.encoding, ALWAYS_READ_BYTES, is_complete=self._is_complete)

    def content(self, *, is_required: bool = False) -> Content:
        """Return all of it, but of a large body only `start` if too many were read lately.

        `is_required`: the user asked for a check of every body. Only bodies beyond the limit are sampled then.
        """
        if self._content is not None:
            return self._content
        content = self.start
        if content.is_whole and len(content.data) <= ALWAYS_READ_BYTES:
            return content
        if not ALLOWANCE.is_left() and (ALLOWANCE.was_too_large or not is_required):
            return dataclasses.replace(content, limit=SAMPLED)
        if not content.is_whole:
            content = decompress(self.raw, self.encoding, MOST_DECODED_BYTES, is_complete=self._is_complete)
        ALLOWANCE.spend(len(content.data))
        ALLOWANCE.was_too_large = not content.is_whole
        self._content = content if content.is_whole else dataclasses.replace(content, limit=TOO_LARGE)
        return self._content

    def text(self, data: bytes) -> str:
        """Decode the content, or a part of it."""
        return data.decode(self.charset, errors="replace")


class Recent(Generic[T]):
    """A cache of what was found in the last bodies. Most responses to the same request are identical."""

    def __init__(self) -> None:
        self._found: dict[Hashable, T] = {}

    def get(self, key: Hashable) -> T | None:
        return self._found.get(key)

    def keep(self, key: Hashable, value: T) -> T:
        if len(self._found) >= _CACHED:
            del self._found[next(iter(self._found))]
        self._found[key] = value
        return value


def decompress(raw: bytes, encoding: str, most: int, *, is_complete: bool = True) -> Content:
    """Undo a Content-Encoding, up to `most` bytes. Like browsers, leave a body in an unknown encoding as it is."""
    data, is_whole = raw, True
    for name in reversed(encoding.lower().split(",")[-_MOST_ENCODINGS:]):
        name = name.strip()
        if name == "zstd" and data:
            # Python has no decoder for it.
            return Content(data, is_corrupt=is_complete and not data.startswith(_ZSTD_MAGIC))
        if not data or (name != "br" and name not in _WINDOW_BITS):
            continue
        result = _unbrotli(data, most + 1) if name == "br" else _inflate(data, _WINDOW_BITS[name], most + 1)
        if result is None:
            return Content(data, is_corrupt=True)
        data, has_ended = result
        if len(data) > most:
            data, is_whole = data[:most], False
        elif is_whole and is_complete and not has_ended:
            return Content(data, is_corrupt=True)
    return Content(data, is_whole)


def _inflate(data: bytes, formats: tuple[int, ...], most: int) -> tuple[bytes, bool] | None:
    """Return the output and whether the stream has ended; None if it is invalid."""
    for bits in formats:
        decoder = zlib.decompressobj(bits)
        try:
            return decoder.decompress(data, most), decoder.eof
        except zlib.error:
            continue
    return None


def _unbrotli(data: bytes, most: int) -> tuple[bytes, bool] | None:
    # It comes with Locust, and few responses need it.
    import brotli  # type: ignore[import-untyped]

    decoder = brotli.Decompressor()
    try:
        if hasattr(decoder, "can_accept_more_data"):
            return decoder.process(data, output_buffer_limit=most), decoder.is_finished()
        # Before version 1.2, only small inputs limit the output.
        output = bytearray()
        for start in range(0, len(data), _OLD_BROTLI_PIECE):
            output += decoder.process(data[start : start + _OLD_BROTLI_PIECE])
            if len(output) >= most:
                break
        return bytes(output), decoder.is_finished()
    except brotli.error:
        return None
