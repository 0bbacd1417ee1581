"""The one rule for which parts of a path are ids, and which of those may be credentials. Pure."""

from __future__ import annotations

import functools
import re

_TOKEN = re.compile(
    r"""(?i: ^ (?=.*\d) (?=.*[a-f]) [0-9a-f-]{7,} $          # a UUID or a hash
           | \beyJ | (?<![^\W_]) (?=[a-z]*\d) [a-z\d]{16} )  # a JWT, or a long word with a digit
      | ^ (?=.*[a-z]) (?=.*[A-Z]) (?=.*\d) [\w~=-]{8,} $     # base64
      | (?: [a-z]{1,4} [A-Z]{1,4} ){5}                       # base64 without a digit
    """,
    re.VERBOSE,
)
_NAME = re.compile(r"\d[\d.:_-]*|(?=\D*\d)[\w~=-]{16,}|.*(?:@|%40).*", re.DOTALL)
"""A number, a date, a version, a long slug with a number, or an email address."""


def is_token(segment: str) -> bool:
    """Whether a part of a path cannot be guessed, so that it may authorise something."""
    return bool(_TOKEN.search(segment))


def is_id(segment: str) -> bool:
    return bool(_NAME.fullmatch(segment)) or is_token(segment)


@functools.lru_cache(maxsize=4096)
def path_without_ids(path: str) -> str:
    """Replace the ids in a path: `/orders/17` becomes `/orders/*`."""
    return "/".join("*" if is_id(part) else part for part in path.split("/"))
