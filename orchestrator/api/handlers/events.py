"""Events: the engine's events and, on managers, the cluster's events, merged into one stream."""

import asyncio
import re
from collections.abc import AsyncIterator, Iterator

import msgspec
from aiohttp import web
from msgspec import Struct, field

from orchestrator.api.backend import ClusterBackend
from orchestrator.api.cluster_events_rules import ClusterEvent, event_of
from orchestrator.api.container_response_rules import engine_filters, rewrite_event
from orchestrator.api.context import CONTEXT, Context, wait_for_disconnect
from orchestrator.api.convert.units import NANOSECONDS, nanoseconds
from orchestrator.api.errors import BadRequest
from orchestrator.api.list_filters import Filters, parse_filters
from orchestrator.api.wire.common import JSONObject
from orchestrator.state.cluster_state import ClusterState
from orchestrator.supervision import first_completed

SCOPE = "swarm"
_TIME = re.compile(r"(-?[0-9]+)(?:\.([0-9]{1,9}))?")
_BY_NAME = ("config", "container", "image", "network", "node", "plugin", "secret", "service", "volume", "daemon")
"""Filters that match by id or name. Each also excludes events of all other kinds."""


async def events(request: web.Request) -> web.StreamResponse:
    """`GET /events`. The response ends with the engine's stream, which ends at `until`."""
    context = request.app[CONTEXT]
    stream = _Stream(
        response=web.StreamResponse(headers={"Content-Type": "application/json"}),
        cluster=context.cluster(),
        filters=parse_filters(request.query.get("filters", "")),
        since=parse_timestamp(request.query.get("since", ""), "since"),
        until=parse_timestamp(request.query.get("until", ""), "until"),
    )
    query = dict(request.query)
    with context.stream_clients.slot():
        if "network" in query.get("filters", ""):
            query["filters"] = engine_filters(query["filters"], await context.engine_networks.refresh())
        async with context.engine.stream("/events", query) as lines:
            await stream.response.prepare(request)
            await stream.run(_rewritten(lines, context), request)
    return stream.response


async def _rewritten(lines: AsyncIterator[bytes], context: Context) -> AsyncIterator[bytes]:
    """Stream the engine's events, rewriting those of cluster networks to use the cluster's network id."""
    async for line in lines:
        if b'"Type":"network"' in line:
            event = msgspec.json.decode(line)
            bridged = await context.engine_networks.lookup([event["Actor"]["ID"]])
            yield msgspec.json.encode(rewrite_event(event, bridged)) + b"\n"
        else:
            yield line


class _Stream(Struct):
    """Writes the engine's and the cluster's events to one client, line by line."""

    response: web.StreamResponse
    cluster: ClusterBackend | None
    filters: Filters
    since: float | None
    until: float | None
    last_read: int | None = None
    """The number of the last change that was read from this manager's replica; None before the first read."""
    state: ClusterState | None = None
    changed: asyncio.Event = field(default_factory=asyncio.Event)

    async def run(self, engine: AsyncIterator[bytes], request: web.Request) -> None:
        """Run until the engine's stream ends or the client disconnects."""
        unsubscribe = self.cluster.subscribe(self.changed.set) if self.cluster else None
        try:
            # Replay past events before new ones.
            await self._write_cluster_events()
            for task in await first_completed(self._copy(engine), self._follow(), wait_for_disconnect(request)):
                if task:
                    task.result()
            await self._write_cluster_events()
            await self.response.write_eof()
        except ConnectionError:
            # The client has disconnected, and does not need the rest.
            return
        finally:
            if unsubscribe is not None:
                unsubscribe()

    async def _copy(self, engine: AsyncIterator[bytes]) -> None:
        async for line in engine:
            await self.response.write(line)

    async def _follow(self) -> None:
        while await self.changed.wait():
            self.changed.clear()
            await self._write_cluster_events()

    async def _write_cluster_events(self) -> None:
        if self.cluster is not None:
            for line in list(self._new_lines(self.cluster.state)):
                await self.response.write(line)

    def _new_lines(self, state: ClusterState) -> Iterator[bytes]:
        """Yield the lines for new changes. The first call yields the past events that the client requested."""
        if self.state is not None and self.state is not state:
            # A snapshot has replaced the replica and its history. Start at the beginning of the new one.
            self.last_read = 0
        self.state = state
        last = state.history[-1].number if state.history else 0
        if self.last_read is None:
            self.last_read = last if self.since is None and self.until is None else 0
        for changed in list(state.history):
            if changed.number <= self.last_read or not self._is_in_range(changed.at):
                continue
            event = event_of(changed)
            if event is not None and matches(event, self.filters):
                yield msgspec.json.encode(event_to_wire(event)) + b"\n"
        self.last_read = last

    def _is_in_range(self, at: float) -> bool:
        return (self.since is None or at >= self.since) and (self.until is None or at <= self.until)


def event_to_wire(event: ClusterEvent) -> JSONObject:
    """Convert a swarm-scoped event. Docker spells its newer fields in lower case."""
    at = nanoseconds(event.at)
    return {
        "Type": event.kind,
        "Action": event.action,
        "Actor": {"ID": event.id, "Attributes": dict(event.attributes)},
        "scope": SCOPE,
        "time": at // NANOSECONDS,
        "timeNano": at,
    }


def matches(event: ClusterEvent, filters: Filters) -> bool:
    """Whether the filters select the event, as in moby's `daemon/events/filter.go`."""
    return (
        filters.exact("event", event.action)
        and filters.exact("scope", SCOPE)
        and filters.exact("type", event.kind)
        and all(_matches_object(event, filters, name) for name in _BY_NAME)
        and filters.labels("label", event.attributes)
    )


def _matches_object(event: ClusterEvent, filters: Filters, kind: str) -> bool:
    if kind not in filters:
        return True
    name = dict(event.attributes).get("name", "")
    return kind == event.kind and (filters.prefix(kind, event.id) or filters.prefix(kind, name))


def parse_timestamp(text: str, name: str) -> float | None:
    """Parse `since` or `until` as seconds since the epoch; None if absent. Raises `BadRequest`."""
    if not text:
        return None
    if _TIME.fullmatch(text) is None:
        raise BadRequest(f'invalid {name}: strconv.ParseInt: parsing "{text}": invalid syntax')
    return float(text)
