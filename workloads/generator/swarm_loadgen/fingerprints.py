"""Fingerprints responses: hashes the parts of the body and the headers that only a new version changes.

Records can then show that responses changed without revealing their content.
"""

from __future__ import annotations

import random
import re
import time
from collections.abc import Iterable

from swarm_loadgen.content import BodyCache, decompress
from swarm_loadgen.reading_limits import ALWAYS_READ_BYTES
from swarm_loadgen.server_text import keyed_hash

_MAX_DECODED_BYTES = 2_000_000
_MAX_INTERVAL_SECONDS = 0.08
_EDGE_LENGTH = 8 * 1024  # a long page references its assets and its version near its start and its end
_SHORT_BODY_BYTES = 64  # such a body may be just a number
_DEPLOYMENT_HEADER = re.compile(
    r"version|revision|commit|build|release|deploy|last-modified|served-by|instance|hostname|powered-by", re.IGNORECASE
)
_WORD = re.compile(r"(?:version|build|release|revision)\W{1,6}[\w.-]+|[\w./+-]+(?:\?[\w.=-]+)?", re.IGNORECASE)
_VERSION = re.compile(r"\b(?:version|build|release|revision)\W", re.IGNORECASE)
_ASSET = re.compile(r"\.(?:js|mjs|css)(?:\?|$)")
_TOKEN_LENGTH = 16
_CACHE = BodyCache[str]()


class FingerprintSampler:
    """Fingerprints only a sample of the responses, because reading many long bodies would slow the load."""

    def __init__(self) -> None:
        self._next = 0.0

    def sample(self, headers: Iterable[tuple[str, str]], encoding: str, body: bytes) -> str | None:
        now = time.monotonic()
        if now < self._next:
            return None
        # The interval is random so that every server behind a round-robin balancer is sampled.
        self._next = now + random.uniform(0, _MAX_INTERVAL_SECONDS)
        return fingerprint(headers, encoding, body)


def fingerprint(headers: Iterable[tuple[str, str]], encoding: str, body: bytes) -> str:
    """Return the hashes of the headers and of the body, joined by dots. `encoding` is the Content-Encoding."""
    relevant = sorted(f"{name}: {value}" for name, value in headers if _DEPLOYMENT_HEADER.search(name))
    key = (len(body), hash(body), encoding)
    body_hashes = _CACHE.get(key) or _CACHE.keep(key, _hash_body(encoding, body))
    return f"{keyed_hash(chr(10).join(relevant).encode(errors='replace'))}.{body_hashes}"


def _hash_body(encoding: str, body: bytes) -> str:
    """Hash the stable words, the asset names, and a short body. Each may reveal a new version when the others vary."""
    if len(body) > ALWAYS_READ_BYTES:
        return f"{keyed_hash(body[:ALWAYS_READ_BYTES])}.."
    text = decompress(body, encoding, _MAX_DECODED_BYTES).data.decode(errors="replace")
    words = _WORD.findall(text if len(text) <= 2 * _EDGE_LENGTH else f"{text[:_EDGE_LENGTH]} {text[-_EDGE_LENGTH:]}")
    stable = " ".join(filter(_is_stable, words))
    assets = " ".join(filter(_ASSET.search, words))
    parts = (stable.encode(), assets.encode(), body if len(body) <= _SHORT_BODY_BYTES else b"")
    return ".".join(map(keyed_hash, parts))


def _is_stable(word: str) -> bool:
    """Whether a word changes only with the version: true of versions and asset names, not of numbers or tokens."""
    if word[0].isdigit():
        return word.count(".") > 1
    return len(word) < _TOKEN_LENGTH or word.isalpha() or any(pattern.search(word) for pattern in (_ASSET, _VERSION))
