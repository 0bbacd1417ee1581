"""Limits on how much of a response the load generator checks, and the caveats for limits that were reached. Pure."""

from __future__ import annotations

from collections.abc import Iterable

ALWAYS_READ_BYTES = 256 * 1024
MAX_DECODED_BYTES = 32 * 1024 * 1024
MAX_PAGE_BYTES = 8 * 1024 * 1024
MAX_JSON_BYTES = 4 * 1024 * 1024
MAX_ASSETS = 2000

# The values of `ClientRecord.reading_limit`.
SAMPLED = "sampled"
TOO_LARGE = "decompressed"
LARGE_PAGE = "page"
LARGE_JSON = "json"
MANY_ASSETS = "assets"

_NOTES = {
    TOO_LARGE: f"decompressed responses exceed the limit of {MAX_DECODED_BYTES >> 20} MiB: the rest was not checked",
    LARGE_PAGE: f"pages exceed the limit of {MAX_PAGE_BYTES >> 20} MiB: only their start and end were checked",
    LARGE_JSON: f"responses exceed the limit of {MAX_JSON_BYTES >> 20} MiB for JSON: their members were not compared",
    MANY_ASSETS: f"the page exceeds the limit of {MAX_ASSETS} assets: the others were not requested",
    SAMPLED: f"responses over {ALWAYS_READ_BYTES >> 10} KiB arrived too fast to check each one completely, so errors "
    "in their bodies may be undercounted: use a lower rate",
}


def limit_caveats(limits: Iterable[str | None]) -> list[str]:
    reached = set(limits)
    if reached & {TOO_LARGE, LARGE_PAGE, LARGE_JSON}:
        # A lower rate would not help.
        reached.discard(SAMPLED)
    return [note for limit, note in _NOTES.items() if limit in reached]
