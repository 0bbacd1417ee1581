"""Masks the secrets in a request's path, and keeps its route readable. Pure."""

from __future__ import annotations

import functools
import re
from collections.abc import Iterable, Iterator

from swarm_loadgen.ids import is_ordinary, is_quotable, is_token
from swarm_loadgen.masking import Mask

_ORIGIN = re.compile(r"(?:\w+://[^/]*)?")
_ROUTE_WORD = r"(?:[a-z]{1,14}|v?\d{1,5})"
_ROUTE_SEGMENT = re.compile(rf"(?:{_ROUTE_WORD}(?:[._-]{_ROUTE_WORD})?)?")
"""Such as `orders`, `order-items` or `v2`."""
_PART = re.compile(r"[^/;\s]+")
_ASSET_SUFFIXES = (".js", ".mjs", ".css")
"""The hash in such a name distinguishes the assets of two versions."""
_CACHED_PATHS = 4096
_MAX_PATH_LENGTH = 8192  # servers refuse longer ones


class PathMask:
    """Replaces tokens and the values of `settings` with `*`. It learns nothing, so a route keeps its name."""

    def __init__(self, settings: Iterable[str] = ()) -> None:
        values = [value for value in tuple(settings) if len(value) <= _MAX_PATH_LENGTH]
        self._known = Mask.of(part for value in values for part in _secret_parts(value))
        self._masked = functools.lru_cache(_CACHED_PATHS)(self._mask)

    def __call__(self, url: str) -> str:
        return self._masked(url)

    def hidden_segments(self, path: str) -> list[str]:
        shown = self(path).split("/")
        return [segment for segment in path.split("/") if segment not in shown]

    def _mask(self, url: str) -> str:
        path = _without_origin(url)
        shown = self._known.within(path)(path)
        return url.removesuffix(path) + _PART.sub(lambda part: "*" if _is_secret(part[0]) else part[0], shown)


def tokens_in_path(url: str) -> Iterator[str]:
    """Yield the parts of a URL's path that look like tokens."""
    return filter(_is_secret, _PART.findall(_without_origin(url.partition("?")[0])))


def _is_secret(part: str) -> bool:
    is_name = is_ordinary(part) and is_quotable(part)
    return is_token(part) and not is_name and not part.endswith(_ASSET_SUFFIXES)


def _secret_parts(value: str) -> list[str]:
    """Return what a path must not show of a setting. A setting that is a path or a URL shares segments with routes."""
    path = _without_origin(value)
    segments = [segment for segment in path.split("/") if not _ROUTE_SEGMENT.fullmatch(segment)]
    return [value] if segments and not path.startswith("/") else segments


def _without_origin(url: str) -> str:
    return _ORIGIN.sub("", url, count=1)
