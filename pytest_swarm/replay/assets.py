"""Finds the old version's scripts and stylesheets that another version does not serve."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from http import HTTPStatus

from pytest_swarm.audits.replay import MissingAsset
from pytest_swarm.replay.comparison import asks_for_login, record_of
from pytest_swarm.replay.messages import Request, Response
from pytest_swarm.replay.replayer import Send, in_time
from swarm_loadgen.masking import Mask
from swarm_loadgen.server_text import safe_path


def served(assets: Iterable[Request], old: Send, mask: Mask) -> list[Request]:
    """The control: return the assets that a task of the old version serves again."""
    return [each for each in in_time(assets) if not _is_missing(old(each), mask)]


def missing(assets: Iterable[Request], new: Send, mask: Mask) -> Iterator[MissingAsset]:
    for request in in_time(assets):
        if _is_missing(response := new(request), mask):
            yield MissingAsset(path=safe_path(request.path, mask), status=response.status)


def _is_missing(response: Response, mask: Mask) -> bool:
    """A single-page application returns its page for any unknown path. A login page only means that a session ended."""
    if response.status == HTTPStatus.OK and response.media_type == "text/html":
        return not asks_for_login(record_of(response, mask))
    return response.status in (HTTPStatus.NOT_FOUND, HTTPStatus.GONE)
