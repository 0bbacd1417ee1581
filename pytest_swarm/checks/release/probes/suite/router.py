"""Chooses the version for each request of a test, and records its response."""

from __future__ import annotations

import dataclasses
import threading
from collections.abc import Callable, Sequence

from pytest_swarm.analysis.audits.release.combinations import Combination
from pytest_swarm.checks.release.judging.symptoms import VersionAge
from pytest_swarm.checks.release.probes.replay.destructive import is_destructive
from pytest_swarm.checks.release.probes.replay.json_fields import fields_in
from pytest_swarm.checks.release.probes.replay.recording import MAX_EXCHANGES
from pytest_swarm.checks.release.probes.replay.steps import is_asset
from pytest_swarm.checks.release.probes.suite.traffic import ServedExchange
from pytest_swarm.checks.release.stages.stages import Pair
from pytest_swarm.stack.client.messages import Request, Response
from pytest_swarm.stack.client.transport import Upstream

_ASSET_DESTINATIONS = ("script", "style", "font", "image", "manifest", "worker", "serviceworker")
_KEPT_BODY_BYTES = 16 * 1024
_MAX_SERVED = 10 * MAX_EXCHANGES

BeforeDeletion = Callable[[Request, Sequence[ServedExchange]], None]
"""A callback that receives a destructive request before it is sent, and the exchanges since the previous one."""


class Router:
    """The proxy's `choose` and `observe` for one combination."""

    def __init__(self, combination: Combination, pair: Pair, before_deletion: BeforeDeletion | None = None) -> None:
        self.served: list[ServedExchange] = []
        """The exchanges so far, without assets."""
        self.requests = 0
        self._combination = combination
        self._pair = pair
        self._before_deletion = before_deletion
        self._last_deletion = 0
        self._first, self._second = combination.choose(VersionAge.OLD, VersionAge.NEW)
        self._turns = 0
        self._page = self._second
        self._has_asset: dict[tuple[VersionAge, str], bool] = {}
        self._current = threading.local()
        self._lock = threading.Lock()

    def choose(self, request: Request) -> Upstream:
        is_file = self._is_asset(request, Response(0))
        with self._lock:
            self.requests += 1
            is_first = self._turns % 2 == 0 if self._combination.alternates else request.is_write
            self._turns += 0 if is_file else 1
        if self._before_deletion and not is_file and is_destructive(request):
            recent = self.served[self._last_deletion :]
            self._last_deletion = len(self.served)
            self._before_deletion(request, recent)
        in_turn = self._first if is_first else self._second
        self._current.age = self._owner_of(request) if is_file else in_turn
        return self._pair.of(self._current.age).upstream

    def observe(self, request: Request, response: Response) -> None:
        if self._is_asset(request, response) or len(self.served) >= _MAX_SERVED:
            return
        if response.media_type == "text/html" and response.status // 100 != 3:
            self._page = self._current.age
        # The body is kept for its fields and secrets.
        request = dataclasses.replace(request, body=request.body[:_KEPT_BODY_BYTES])
        fields = fields_in(response.document)
        body = response.body[:_KEPT_BODY_BYTES] if request.is_write else b""  # it has the id of a new row
        self.served.append(ServedExchange(self._current.age, request, dataclasses.replace(response, body=body), fields))

    @staticmethod
    def _is_asset(request: Request, response: Response) -> bool:
        return request.header("sec-fetch-dest") in _ASSET_DESTINATIONS or is_asset(request, response)

    def _owner_of(self, request: Request) -> VersionAge:
        """Return the last page's version if it has the asset, else the other. Missing assets have their own check."""
        age = self._page
        if not self._combination.is_split or request.method != "GET":
            return age
        if (key := (age, request.target)) not in self._has_asset:
            response = self._pair.of(age).send(request)
            self._has_asset[key] = response.status != 404 and response.media_type != "text/html"
        return age if self._has_asset[key] else age.other
