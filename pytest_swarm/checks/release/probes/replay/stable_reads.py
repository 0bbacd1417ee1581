"""Chooses the reads that can be sent again unchanged, and judges their responses."""

from __future__ import annotations

import dataclasses
import itertools
from collections.abc import Iterable, Sequence

from pytest_swarm.analysis.audits.release.combinations import Outcome
from pytest_swarm.checks.release.probes.replay.comparison import ReplayResult, asks_for_login, judge, record_of
from pytest_swarm.checks.release.probes.replay.destructive import is_destructive
from pytest_swarm.checks.release.probes.replay.replayer import Send
from pytest_swarm.stack.client.messages import Request, Response
from swarm_loadgen.masking import Mask

MAX_READS = 60
_PER_ROUTE = 3
_MAX_READ_SECONDS = 2.0
_USUAL_LIFETIME_SECONDS = 60.0


@dataclasses.dataclass(frozen=True, eq=False, repr=False)
class Read:
    """A request with its original session and ids. `name` is its method and route, as reports show them."""

    name: str
    request: Request
    response: Response
    first_sent: float

    @classmethod
    def of(cls, name: str, request: Request, response: Response) -> Read:
        return cls(name, request, response, response.started)

    @property
    def is_repeatable(self) -> bool:
        is_quick = self.response.finished - self.response.started <= _MAX_READ_SECONDS
        is_harmless = not (self.request.is_write or is_destructive(self.request))
        return self.response.status // 100 == 2 and is_quick and is_harmless

    def repeated(self, send: Send) -> Read | None:
        """Return the read with a current response, if it still succeeds."""
        response = send(self.request)
        is_same = response.status == self.response.status and not asks_for_login(record_of(response, Mask()))
        return dataclasses.replace(self, response=response) if is_same else None

    def failure(self, response: Response, mask: Mask, *, status_only: bool) -> ReplayResult | None:
        found = judge(response, [record_of(self.response, mask)], mask, is_write=False, status_only=status_only)
        return found if found.outcome is Outcome.FAILED else None

    def is_parent_of(self, request: Request) -> bool:
        """Whether the response may list what the request addresses, as `/notes` does `/notes/7`."""
        return f"{request.path}/".startswith(f"{self.request.path.rstrip('/')}/")


def sample(reads: Iterable[Read]) -> list[Read]:
    """Return the newest read of each route, then the oldest, and then one more."""
    routes: dict[str, dict[Request, Read]] = {}
    for read in sorted((read for read in reads if read.is_repeatable), key=lambda read: read.first_sent):
        routes.setdefault(read.name, {}).setdefault(read.request, read)
    ranked = []
    for of_route in routes.values():
        *older, newest = of_route.values()
        ranked.append([newest, *older][:_PER_ROUTE])
    return [read for rank in itertools.zip_longest(*ranked) for read in rank if read]


def may_have_expired(read: Read, rejected: float, stable: Sequence[Read], *, is_short_lived: bool = False) -> bool:
    """Whether expiry may explain a rejection at a Unix time: no read of that route has been seen to last as long.

    A route `is_short_lived` if one of its reads had already stopped working before the release.
    """
    lifetimes = (other.response.started - other.first_sent for other in stable if other.name == read.name)
    return rejected - read.first_sent > max([0.0 if is_short_lived else _USUAL_LIFETIME_SECONDS, *lifetimes])
