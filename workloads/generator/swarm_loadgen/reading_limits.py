"""How much of a response the load generator checks, and the notes that say when a limit was reached. Pure.

The load generator has a copy of this file, so it imports only the standard library.
"""

from __future__ import annotations

from collections.abc import Iterable

ALWAYS_READ_BYTES = 256 * 1024
MOST_DECODED_BYTES = 32 * 1024 * 1024
MOST_PAGE_BYTES = 8 * 1024 * 1024
MOST_JSON_BYTES = 4 * 1024 * 1024
MOST_ASSETS = 2000

SAMPLED, TOO_LARGE, LARGE_PAGE, LARGE_JSON, MANY_ASSETS = "sampled", "decompressed", "page", "json", "assets"
"""The values of `ClientRecord.reading_limit`."""

_NOTES = {
    TOO_LARGE: f"responses exceed the limit of {MOST_DECODED_BYTES >> 20} MiB when decompressed: the rest of them was "
    "not checked",
    LARGE_PAGE: f"pages exceed the limit of {MOST_PAGE_BYTES >> 20} MiB: only their start and end were checked",
    LARGE_JSON: f"responses exceed the limit of {MOST_JSON_BYTES >> 20} MiB for JSON: their members were not compared",
    MANY_ASSETS: f"the page exceeds the limit of {MOST_ASSETS} assets: the others were not requested",
    SAMPLED: f"responses over {ALWAYS_READ_BYTES >> 10} KiB came too fast to check all of them completely: errors in "
    "their bodies may be undercounted; a lower rate avoids that",
}


def limit_notes(limits: Iterable[str | None]) -> list[str]:
    """Return a note for each limit that was reached."""
    reached = set(limits)
    if reached & {TOO_LARGE, LARGE_PAGE, LARGE_JSON}:
        # A lower rate would not help.
        reached.discard(SAMPLED)
    return [note for limit, note in _NOTES.items() if limit in reached]
