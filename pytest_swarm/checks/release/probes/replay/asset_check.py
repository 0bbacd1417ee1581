"""Finds the old version's scripts and stylesheets that another version does not serve."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from http import HTTPStatus

from pytest_swarm.analysis.audits.release.replay import MissingAsset
from pytest_swarm.checks.release.probes.replay.comparison import asks_for_login, record_of
from pytest_swarm.checks.release.probes.replay.replayer import Send, in_time
from pytest_swarm.checks.release.probes.replay.steps import is_asset, is_code
from pytest_swarm.stack.client.asset_paths import shown
from pytest_swarm.stack.client.messages import Request, Response
from swarm_loadgen.masking import Mask


def served(assets: Iterable[Request], old: Send) -> list[Request]:
    """Return the assets that a task of the old version serves again. They are the control."""
    return [asset for asset in in_time(assets) if _serves(old(asset))]


def missing(assets: Iterable[Request], new: Send, old: Send | None, mask: Mask) -> Iterator[MissingAsset]:
    """Yield the assets that the new version fails to serve twice. `old` is the version beside it, if any."""
    for request in in_time(assets):
        if _serves(new(request)) or _serves(response := new(request)):
            continue
        # The recorded session may have ended, but object stores also return 403 for a missing key.
        is_refused = asks_for_login(record_of(response, mask)) or response.status == HTTPStatus.BAD_REQUEST
        is_signed_out = is_refused and not (old and _serves(old(request)))
        if not is_signed_out and response.status != HTTPStatus.TOO_MANY_REQUESTS:
            yield MissingAsset(path=shown(request.path, mask), status=response.status)


def _serves(response: Response) -> bool:
    """Whether the response serves an asset. A single-page application returns 200 and its page for unknown paths."""
    is_moved = is_asset(Request("GET", response.header("location")), Response(0))
    return is_code(response) or is_moved or response.status == HTTPStatus.NOT_MODIFIED
