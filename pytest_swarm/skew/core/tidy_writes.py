"""Repeats the writes of the tests without leaving rows that the tests would have deleted."""

from __future__ import annotations

import functools
from urllib.parse import unquote

from pytest_swarm.skew.core.traffic import Served
from pytest_swarm.skew.core.trials import Trial
from pytest_swarm.skew.replay.bindings import Bindings
from pytest_swarm.skew.replay.destructive import deleted_path, is_destructive
from pytest_swarm.skew.replay.issued import issued_by
from pytest_swarm.skew.replay.messages import Request, Response
from pytest_swarm.skew.replay.replayer import Send


class TidyWrites:
    """Such rows would fail a test that counts rows or reuses a name, and a fresh stack would not have them."""

    def __init__(self, recorded: Trial) -> None:
        self._recorded = recorded
        self._writes = {_key(each.request): each for each in reversed(recorded.served) if each.request.is_write}
        destructive = (each for each in recorded.served if is_destructive(each.request) and each.result.is_good)
        self._deletions = [each for each in destructive if deleted_path(each.request)]

    def allows(self, request: Request) -> bool:
        """Whether the request can be undone, or its own test leaves its effect, too."""
        if (write := self._writes.get(_key(request))) is None or self._undo(write):
            return True
        tests = self._recorded.senders_of(write)
        return not any(tests & self._recorded.senders_of(each) for each in self._after(write))

    def through(self, send: Send) -> Send:
        return functools.partial(self._send, send)

    def _send(self, send: Send, request: Request) -> Response:
        response, write = send(request), self._writes.get(_key(request))
        if write and 0 < response.status < 400 and (deletion := self._undo(write)):
            bindings = Bindings()
            bindings.learn(issued_by(write.request, write.response), issued_by(request, response))
            send(bindings.render(deletion))
        return response

    def _after(self, write: Served) -> list[Served]:
        return [each for each in self._deletions if each.response.started > write.response.started]

    def _undo(self, write: Served) -> Request | None:
        ids = {each.value for each in issued_by(write.request, write.response) if each.resource}
        names = ids | {value for _, value in write.sent if not value.isdecimal()}
        paths = {f"{unquote(write.request.path).rstrip('/')}/{each}" for each in names}
        return next((each.request for each in self._after(write) if unquote(deleted_path(each.request)) in paths), None)


def _key(request: Request) -> tuple[str, str, bytes]:
    return request.method, request.target, request.body
