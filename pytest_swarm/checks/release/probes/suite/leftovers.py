"""Deletes the rows that the tests would have deleted, after a failed test or a write of the load."""

from __future__ import annotations

import functools
from collections.abc import Hashable, Iterator, Sequence
from urllib.parse import quote, unquote

from pytest_swarm.checks.release.judging.symptoms import VersionAge
from pytest_swarm.checks.release.probes.replay.issued import issued_by
from pytest_swarm.checks.release.probes.replay.replayer import Send
from pytest_swarm.checks.release.probes.suite.traffic import ServedExchange
from pytest_swarm.stack.client.messages import Request, Response, without


class Leftovers:
    """Learns from the `control` how the tests delete their rows. Leftover rows fail tests that count or reuse names."""

    def __init__(self, control: Sequence[ServedExchange]) -> None:
        self._ways: dict[tuple[str, str], tuple[Hashable, str]] = {}
        """For each route that creates rows: where their key is found, and the ending of the path that deletes them."""
        for write, deleted in _with_later_deletions(control):
            for place, path in _addresses(write).items():
                if path in deleted:
                    self._ways.setdefault((write.request.method, write.route), (place, deleted[path]))

    def deletion_of(self, write: ServedExchange) -> Request | None:
        place, ending = self._ways.get((write.request.method, write.route), (None, ""))
        if not (place and write.result.is_good and (path := _addresses(write).get(place))):
            return None
        headers = without(write.request.headers, ["content-type", "content-length"])
        return Request("DELETE", quote(path) + ending, headers=headers)

    def of(self, run: Sequence[ServedExchange]) -> Iterator[tuple[ServedExchange, Request]]:
        """Yield the writes that a run has not undone, the latest first, each with its deletion."""
        for write, deleted in _with_later_deletions(run):
            if (deletion := self.deletion_of(write)) and _path_of(deletion) not in deleted:
                yield write, deletion

    def undoing(self, send: Send) -> Send:
        return functools.partial(self._send, send)

    def _send(self, send: Send, request: Request) -> Response:
        response = send(request)
        if deletion := self.deletion_of(ServedExchange(VersionAge.OLD, request, response)):
            send(deletion)
        return response


def _with_later_deletions(run: Sequence[ServedExchange]) -> Iterator[tuple[ServedExchange, dict[str, str]]]:
    deleted: dict[str, str] = {}
    writes = [served for served in run if served.request.is_write and served.result.is_good]
    for served in reversed(writes):
        if served.request.method == "DELETE":
            deleted[_path_of(served.request)] = "/" if served.request.path.endswith("/") else ""
        else:
            yield served, deleted


def _addresses(write: ServedExchange) -> dict[Hashable, str]:
    """Return the paths that the created row may have, outermost id first: nested ids usually refer to other rows."""
    issued = (value for value in issued_by(write.request, write.response) if value.resource)
    outermost_first = sorted(issued, key=lambda created: len(created.place))
    keys: dict[Hashable, str] = {created.place: created.value for created in outermost_first}
    keys |= {name: value for name, value in sorted(write.sent) if not value.isdecimal()}
    return {place: f"{_path_of(write.request)}/{value}" for place, value in keys.items()}


def _path_of(request: Request) -> str:
    return unquote(request.path).rstrip("/")
