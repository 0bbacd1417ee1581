"""Decompresses response bodies within limits: all requests share one thread, so slow work on one delays the others."""

from __future__ import annotations

import dataclasses
import functools
import time
import zlib
from collections.abc import Hashable
from typing import Generic, TypeVar

from swarm_loadgen.reading_limits import ALWAYS_READ_BYTES, MAX_DECODED_BYTES, SAMPLED, TOO_LARGE

_BYTES_PER_SECOND = 16_000_000  # reading large bodies at this rate takes about a tenth of a CPU
_MAX_ENCODINGS = 5
_WINDOW_BITS = {
    "gzip": (zlib.MAX_WBITS | 16,),
    "x-gzip": (zlib.MAX_WBITS | 16,),
    "deflate": (zlib.MAX_WBITS, -zlib.MAX_WBITS),  # browsers also accept it without the zlib header
}
_ZSTD_MAGIC = (b"\x28\xb5\x2f\xfd", *(bytes([first]) + b"\x2a\x4d\x18" for first in range(0x50, 0x60)))
_CACHE_SIZE = 256

T = TypeVar("T")


@dataclasses.dataclass(frozen=True)
class Content:
    """A decompressed body."""

    data: bytes
    is_whole: bool = True  # False if `data` is only a prefix
    limit: str = ""  # the reading limit that applied, if any
    is_corrupt: bool = False  # the body does not match its Content-Encoding


class ReadQuota:
    """A token bucket that limits how many bytes of large bodies are read."""

    def __init__(self) -> None:
        self._tokens = float(_BYTES_PER_SECOND)
        self._updated = time.monotonic()
        self.was_too_large = False  # the last large body exceeded the decompression limit

    def has_tokens(self) -> bool:
        now = time.monotonic()
        self._tokens = min(self._tokens + (now - self._updated) * _BYTES_PER_SECOND, _BYTES_PER_SECOND)
        self._updated = now
        return self._tokens > 0

    def spend(self, size: int) -> None:
        self._tokens = max(self._tokens - size, -MAX_DECODED_BYTES)


READ_QUOTA = ReadQuota()


class Body:
    """A received body, which is decompressed lazily and at most once."""

    def __init__(self, raw: bytes, content_type: str = "", encoding: str = "", *, is_complete: bool = True) -> None:
        self.raw = raw
        self.content_type = content_type
        self.encoding = encoding
        self._is_complete = is_complete
        self._content: Content | None = None
        self.key: Hashable = (len(raw), hash(raw), content_type, encoding, is_complete)
        """A cache key that does not keep the body in memory."""

    @functools.cached_property
    def start(self) -> Content:
        """The prefix that is cheap enough to decompress for every response."""
        return decompress(self.raw, self.encoding, ALWAYS_READ_BYTES, is_complete=self._is_complete)

    def content(self, *, is_required: bool = False) -> Content:
        """Return the whole content, or only `start` if the body is large and the read quota is used up.

        With `is_required` (the user configured a check of every body), only bodies over the size limit are sampled.
        """
        if self._content is not None:
            return self._content
        content = self.start
        if content.is_whole and len(content.data) <= ALWAYS_READ_BYTES:
            return content
        if not READ_QUOTA.has_tokens() and (READ_QUOTA.was_too_large or not is_required):
            return dataclasses.replace(content, limit=SAMPLED)
        if not content.is_whole:
            content = decompress(self.raw, self.encoding, MAX_DECODED_BYTES, is_complete=self._is_complete)
        READ_QUOTA.spend(len(content.data))
        READ_QUOTA.was_too_large = not content.is_whole
        self._content = content if content.is_whole else dataclasses.replace(content, limit=TOO_LARGE)
        return self._content

    def text(self, data: bytes) -> str:
        return data.decode(errors="replace")


class BodyCache(Generic[T]):
    """A small FIFO cache for results per body. Most responses to the same request are identical."""

    def __init__(self) -> None:
        self._entries: dict[Hashable, T] = {}

    def get(self, key: Hashable) -> T | None:
        return self._entries.get(key)

    def keep(self, key: Hashable, value: T) -> T:
        if len(self._entries) >= _CACHE_SIZE:
            del self._entries[next(iter(self._entries))]
        self._entries[key] = value
        return value


def decompress(raw: bytes, encoding: str, max_bytes: int, *, is_complete: bool = True) -> Content:
    """Decompress up to `max_bytes`. As in browsers, a body with an unknown Content-Encoding stays unchanged."""
    data = raw
    is_whole = True
    for name in reversed(encoding.lower().split(",")[-_MAX_ENCODINGS:]):
        name = name.strip()
        if name == "zstd" and data:
            # Python has no zstd decoder, so only the magic number is checked.
            return Content(data, is_corrupt=is_complete and not data.startswith(_ZSTD_MAGIC))
        if not data or (name != "br" and name not in _WINDOW_BITS):
            continue
        result = _unbrotli(data, max_bytes + 1) if name == "br" else _inflate(data, _WINDOW_BITS[name], max_bytes + 1)
        if result is None:
            return Content(data, is_corrupt=True)
        data, has_ended = result
        if len(data) > max_bytes:
            data = data[:max_bytes]
            is_whole = False
        elif is_whole and is_complete and not has_ended:
            return Content(data, is_corrupt=True)
    return Content(data, is_whole)


def _inflate(data: bytes, formats: tuple[int, ...], max_bytes: int) -> tuple[bytes, bool] | None:
    """Return the output and whether the stream has ended; None if it is invalid."""
    for bits in formats:
        decoder = zlib.decompressobj(bits)
        try:
            return decoder.decompress(data, max_bytes), decoder.eof
        except zlib.error:
            continue
    return None


def _unbrotli(data: bytes, max_bytes: int) -> tuple[bytes, bool] | None:
    # Imported lazily because few responses need it.
    import brotli  # type: ignore[import-untyped]

    decoder = brotli.Decompressor()
    try:
        return decoder.process(data, output_buffer_limit=max_bytes), decoder.is_finished()
    except brotli.error:
        return None
