"""Converts the input of a diagnosis to masked JSON values and back, so that it replays without Docker. Pure.

A recording may be attached to a public bug report, so it has only what the choice of causes reads: no commands, labels
or headers, and of the logs only what callers said about their upstreams, and which tasks logged which kind of
exception. A reader ignores unknown fields, so a new one needs a default, but no new format.
"""

from __future__ import annotations

import dataclasses
import functools
import math
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import msgspec

from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.blame import Replayed
from pytest_swarm.analysis.causes.causes import FixTrial, LossCause, ObservedService, find_causes
from pytest_swarm.analysis.causes.proxies import recognise
from pytest_swarm.analysis.causes.service_facts import ServiceFacts
from pytest_swarm.analysis.causes.upstream_errors import Failure, UpstreamError, without_request
from pytest_swarm.analysis.connection_tracking import TaskPlace
from pytest_swarm.analysis.entry import Entry, ServerEvent
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.log_errors import shortened
from pytest_swarm.analysis.loss_groups import shows_detail
from pytest_swarm.analysis.phases import Phase
from pytest_swarm.analysis.task_lifetimes import TaskLifetime
from swarm_loadgen.record import ClientRecord, Shape

FORMAT = 1
MAX_REQUESTS = 10_000
"""Of the lost requests, and of the others. A longer run keeps an even sample."""
_OF_A_RECORD = (
    *("request_id", "target", "scheduled", "finished", "connected", "method", "request_class", "stage", "status"),
    *("reused", "nth_on_connection", "local_port", "error", "stalled", "follows"),
)
_NOT_OF_A_SERVICE = ("redact", "log", "labels", "container_labels", "check", "served_path", "form")
_Redact = Callable[[str], str]


class BadRecording(ValueError):
    """The values are no recording that this version can read."""


@dataclasses.dataclass(frozen=True)
class RunRecording:
    """The input of `find_causes`. The first of `services` is the measured one. Only a swarm's losses need any."""

    ledger: Ledger
    services: Sequence[ObservedService]
    replayed: Replayed = dataclasses.field(default_factory=dict)

    def causes(self, try_fixes: FixTrial = lambda facts, _: facts) -> tuple[LossCause, ...]:
        if not self.services:
            return ()
        measured, *others = self.services
        return find_causes(self.ledger, *measured, self.replayed, others=others, try_fixes=try_fixes)


class _Request(msgspec.Struct, omit_defaults=True):
    record: dict[str, Any]
    request_class: str
    phases: tuple[int, int]
    """The positions of the phases in which it began and ended."""
    received: tuple[ServerEvent, ...] = ()
    finished: tuple[ServerEvent, ...] = ()
    is_logged: bool = False
    led_to: TaskPlace | None = None
    fails_anyway: bool = False


class _Service(msgspec.Struct):
    tasks: Sequence[TaskLifetime]
    facts: dict[str, Any]
    proxy: str
    upstream_errors: list[dict[str, Any]]


class _Route(msgspec.Struct):
    route: tuple[str, str, int | None]
    cause: Cause


class _Document(msgspec.Struct, omit_defaults=True):
    format: int
    phases: tuple[Phase, ...]
    untouched_until: float
    users_started: float | None
    replayed: list[_Route]
    services: list[_Service]
    counts: dict[str, int]
    """Those of the whole run."""
    requests: list[_Request]
    swept: list[_Route] = []
    """Only in the recordings of version 0.1, of which some lack the sweeps' own rows."""


def to_json(recording: RunRecording) -> dict[str, object]:
    ledger = recording.ledger
    redact = functools.cache(recording.services[0][1].redact) if recording.services else str
    document = _Document(
        format=FORMAT,
        phases=ledger.phases,
        untouched_until=ledger.untouched_until,
        users_started=ledger.users_started,
        replayed=[_Route(*item) for item in recording.replayed.items()],
        services=[_masked_service(*service) for service in recording.services],
        counts=dict(ledger.counts),
        requests=[_masked_request(entry, ledger.phases, redact) for entry in _sample(ledger)],
    )
    return dict(msgspec.to_builtins(document))


def from_json(values: object) -> RunRecording:
    """Raises BadRecording."""
    if isinstance(values, dict) and isinstance(values.get("format"), int) and values["format"] > FORMAT:
        raise BadRecording(f"its format {values['format']} needs a newer version of the plugin")
    try:
        document = msgspec.convert(values, _Document)
        entries = tuple(_entry_of(request, document.phases) for request in document.requests)
        services = list(map(_service_of, document.services))
    except msgspec.ValidationError as error:
        raise BadRecording(str(error)) from None
    if services and not any(entry.is_lost for entry in entries):
        raise BadRecording("it has services, but no lost requests")
    counts = Counter(document.counts)
    ledger = Ledger(
        entries,
        document.phases,
        counts.total(),
        counts,
        untouched_until=document.untouched_until,
        users_started=document.users_started,
    )
    return RunRecording(ledger, services, {known.route: known.cause for known in (*document.swept, *document.replayed)})


def _sample(ledger: Ledger) -> list[Entry]:
    others = [entry for entry in ledger.entries if not entry.is_lost]
    sample: list[Entry] = []
    for entries in filter(None, (ledger.losses, others)):
        sample += entries[:: math.ceil(len(entries) / MAX_REQUESTS)]
    return sorted(sample, key=lambda entry: entry.record.request_id)


def _masked_request(entry: Entry, phases: Sequence[Phase], redact: _Redact) -> _Request:
    record = entry.record
    fields = {name: getattr(record, name) for name in _OF_A_RECORD}
    fields |= {"path": record.path, "started_monotonic": 0.0, "finished_monotonic": record.seconds}
    if record.is_unacknowledged:
        fields["is_unacknowledged"] = True
    fields |= {"version": record.version} if record.version else {}
    fields |= {"detail": redact(record.detail)} if record.detail and shows_detail(record) else {}
    if entry.is_lost and record.shape:
        fields["shape"] = Shape(record.shape.media_type, first_words=redact(record.shape.first_words)).to_json()
    return _Request(
        record=fields,
        request_class=entry.request_class,
        phases=(phases.index(entry.phase), phases.index(entry.ended_in)),
        received=entry.received,
        finished=entry.finished,
        is_logged=entry.is_logged,
        led_to=entry.led_to,
        fails_anyway=entry.fails_anyway,
    )


def _entry_of(request: _Request, phases: Sequence[Phase]) -> Entry:
    if not all(0 <= position < len(phases) for position in request.phases):
        raise BadRecording("a request has an unknown phase")
    began, ended = request.phases
    return Entry(
        record=msgspec.convert(request.record, ClientRecord),
        request_class=request.request_class,
        phase=phases[began],
        ended_in=phases[ended],
        received=request.received,
        finished=request.finished,
        is_logged=request.is_logged,
        led_to=request.led_to,
        fails_anyway=request.fails_anyway,
    )


def _masked_service(tasks: Sequence[TaskLifetime], facts: ServiceFacts) -> _Service:
    # Only whether healthchecks exist and differ matters.
    checks = list(dict.fromkeys(task.healthcheck for task in facts.stops.values()))
    stops = {}
    for task_id, task in facts.stops.items():
        check = ("CMD", f"check-{checks.index(task.healthcheck)}") if task.healthcheck else ()
        stops[task_id] = dataclasses.replace(task, healthcheck=check, entrypoint=())
    plain = dataclasses.replace(facts, stops=stops, proxy=None, upstream_errors=())
    fields = {name: value for name, value in vars(plain).items() if name not in _NOT_OF_A_SERVICE}
    return _Service(tasks, fields, facts.proxy.title if facts.proxy else "", list(_masked_errors(facts)))


def _masked_errors(facts: ServiceFacts) -> Iterator[dict[str, Any]]:
    """Masking is slow, so the errors of one kind share the first one's line."""
    lines: dict[UpstreamError, str] = {}
    for error in facts.upstream_errors:
        kind = error._replace(time=0.0, line="")
        if kind not in lines:
            lines[kind] = shortened(without_request(facts.redact(error.line)))
        yield error._asdict() | {"failure": error.failure.name, "line": lines[kind]}


def _service_of(service: _Service) -> ObservedService:
    facts = msgspec.convert(service.facts, ServiceFacts)
    errors = list(map(_error_of, service.upstream_errors))
    return service.tasks, dataclasses.replace(facts, proxy=recognise(service.proxy, ()), upstream_errors=errors)


def _error_of(fields: dict[str, Any]) -> UpstreamError:
    """A failure is stored by its name, because its pattern changes."""
    named = UpstreamError._field_defaults | fields | {"failure": Failure.__members__.get(str(fields.get("failure")))}
    return msgspec.convert([named.get(name) for name in UpstreamError._fields], UpstreamError)
