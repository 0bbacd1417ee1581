"""Observes the generated requests: an application's own links, OpenAPI reads and forms. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from http import HTTPStatus

from pytest_swarm.analysis.audits.release.observations import (
    UNSERVED,
    Aspect,
    Row,
    Subject,
    Visitor,
    Weight,
    failure,
)
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import FORMS, LINKS, UNTRIED
from pytest_swarm.checks.release.probes.locust.control import ControlSweep, StepFault
from swarm_loadgen.record import ERROR_PAGE, ClientRecord
from swarm_loadgen.sweep.messages import Generated, Step
from swarm_loadgen.user_file.accepted import route_of

_BROKEN_LINK = (HTTPStatus.NOT_FOUND, HTTPStatus.METHOD_NOT_ALLOWED, HTTPStatus.GONE)


class GeneratedControl:
    """One crawl of the old version, which the crawls of its `plan` are compared with."""

    def __init__(self, results: Sequence[Generated], *, status_only: bool, is_first: bool) -> None:
        """Only the first crawl of a twin has all of its records."""
        self.plan = [each.offer._replace(works=each.has_worked) for each in results]
        records = [each.record for each in results if each.has_worked]
        self._control = ControlSweep([Step("", LINKS, records)], (), status_only=status_only)
        self._status_only = status_only
        self._is_first = is_first
        self._showing_errors = {route_of(record) for record in records if _error_in_page(record)}
        self.routes = {route_of(each.record) for each in results if each.has_worked and not each.offer.is_lead}
        self.rows = [Row(State.OLD, _subject(record), attempts=1) for record in records]

    def observe(self, state: State, index: int, result: Generated) -> Iterator[Row]:
        """Yield each attempt of the request at this position of a crawl, and its failure."""
        is_new = index >= len(self.plan)
        if not (is_new or self.plan[index].works):
            return
        for record in result.records:
            fault = self._fault_of(record)
            weight = fault and self._weight(result, record, fault, is_new=is_new)
            if not is_new or weight or not fault or state is State.OLD:
                yield Row(state, _subject(record), attempts=1)
            if fault and weight:
                symptom = UNTRIED if is_new else fault.what
                yield failure(state, _subject(record), symptom, fault.example(record), weight)

    def _fault_of(self, record: ClientRecord) -> StepFault | None:
        fault = self._control.fault_of(record)
        # A form's error page also has another status or location than its success, which is no fault by itself.
        if not (fault or self._status_only or route_of(record) in self._showing_errors) and _error_in_page(record):
            return StepFault(ERROR_PAGE, f"shows {_error_in_page(record)}")
        return fault

    def _weight(self, result: Generated, record: ClientRecord, fault: StepFault, *, is_new: bool) -> Weight | None:
        """Return what a failure can show, if anything."""
        status = record.status or 0
        is_form = result.offer.is_form
        if is_new:
            # Nothing shows that a new form accepts our input.
            return (Weight.HINT if is_form else Weight.SAMPLE) if status >= 500 and fault.what != UNSERVED else None
        # A form may be rejected in JSON, which would be an error page for a read.
        is_error_page = fault.what == ERROR_PAGE and (not is_form or _is_page(record))
        if status >= 500 or fault.what == UNSERVED or is_error_page:
            return Weight.SAMPLE if result.is_offered or self._is_first else None
        # A form may reject any input, and a release may remove a page together with its links.
        if is_form or not result.is_offered or status == HTTPStatus.TOO_MANY_REQUESTS:
            return None
        return Weight.SAMPLE if status in _BROKEN_LINK else Weight.HINT


def _subject(record: ClientRecord) -> Subject:
    return Subject(Aspect.STATUS, route_of(record), LINKS if record.method == "GET" else FORMS, Visitor.GENERATED)


def _is_page(record: ClientRecord) -> bool:
    return record.shape is not None and "html" in record.shape.media_type


def _error_in_page(record: ClientRecord) -> str:
    return record.shape.failure if record.shape and _is_page(record) else ""
