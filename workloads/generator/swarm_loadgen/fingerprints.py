"""Makes fingerprints of responses: hashes of what only a new version changes, in the text and in a few headers.

The records then show that responses have changed, but not what they say.
"""

from __future__ import annotations

import random
import re
import time
from collections.abc import Iterable

from swarm_loadgen.content import Recent, decompress
from swarm_loadgen.reading_limits import ALWAYS_READ_BYTES
from swarm_loadgen.server_text import keyed_hash

_DECODED_BYTES = 2_000_000
_LONGEST_PAUSE_SECONDS = 0.08
_ENDS_READ = 8 * 1024
"""Of a long text, what it begins and ends with: there its files and its version are named."""
_SHORT = 64
"""So short a text may be no more than a number."""
_TELLING = re.compile(
    r"version|revision|commit|build|release|deploy|last-modified|served-by|instance|hostname|powered-by", re.IGNORECASE
)
"""Names of headers that a new version or a new server changes."""
_WORD = re.compile(r"(?:version|build|release|revision)\W{1,6}[\w.-]+|[\w./+-]+(?:\?[\w.=-]+)?", re.IGNORECASE)
_VERSION = re.compile(r"\b(?:version|build|release|revision)\W", re.IGNORECASE)
_FILE = re.compile(r"\.(?:js|mjs|css)(?:\?|$)")
_TOKEN_LENGTH = 16
_RECENT = Recent[str]()


class Imprints:
    """Makes imprints, but not of each answer: to read many long ones would slow the load."""

    def __init__(self) -> None:
        self._next = 0.0

    def of(self, headers: Iterable[tuple[str, str]], encoding: str, body: bytes) -> str | None:
        """The imprint of an answer, None if it is not its turn."""
        now = time.monotonic()
        if now < self._next:
            return None
        # By chance: servers that take turns must all have theirs.
        self._next = now + random.uniform(0, _LONGEST_PAUSE_SECONDS)
        return imprint_of(headers, encoding, body)


def imprint_of(headers: Iterable[tuple[str, str]], encoding: str, body: bytes) -> str:
    """Return the hashes of the headers and of the text; `encoding` is the header Content-Encoding."""
    telling = sorted(f"{name}: {value}" for name, value in headers if _TELLING.search(name))
    key = (len(body), hash(body), encoding)
    of_text = _RECENT.get(key) or _RECENT.keep(key, _of_text(encoding, body))
    return f"{keyed_hash(chr(10).join(telling).encode(errors='replace'))}.{of_text}"


def _of_text(encoding: str, body: bytes) -> str:
    """Hash the words that stay, the scripts and styles among them, and a short text as it is.

    Each tells of a new version where the others change by themselves.
    """
    if len(body) > ALWAYS_READ_BYTES:
        return f"{keyed_hash(body[:ALWAYS_READ_BYTES])}.."
    text = decompress(body, encoding, _DECODED_BYTES).data.decode(errors="replace")
    words = _WORD.findall(text if len(text) <= 2 * _ENDS_READ else f"{text[:_ENDS_READ]} {text[-_ENDS_READ:]}")
    staying = " ".join(filter(_stays, words))
    files = " ".join(filter(_FILE.search, words))
    return ".".join(
        keyed_hash(each) for each in (staying.encode(), files.encode(), body if len(body) <= _SHORT else b"")
    )


def _stays(word: str) -> bool:
    """Whether it stays as long as the version does. Clocks, counts, prices and tokens do not, versions and files do."""
    if word[0].isdigit():
        return word.count(".") > 1
    return len(word) < _TOKEN_LENGTH or word.isalpha() or any(each.search(word) for each in (_FILE, _VERSION))
