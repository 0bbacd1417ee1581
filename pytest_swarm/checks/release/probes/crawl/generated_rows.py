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
    """The baseline of the requests that have worked twice on the old version."""

    def __init__(self, results: Sequence[Generated], *, status_only: bool) -> None:
        records = [each.record for each in results]
        self._control = ControlSweep([Step("", LINKS, records)], (), status_only=status_only)
        self._status_only = status_only
        self._showing_errors = {route_of(record) for record in records if _error_in_page(record)}
        self.routes = self._control.routes

    def observe(self, state: State, results: Sequence[Generated]) -> Iterator[Row]:
        """Yield one attempt for each route, and each kind of its failures once."""
        rows = {}
        for each in results:
            record = each.record
            task = LINKS if record.method == "GET" else FORMS
            subject = Subject(Aspect.STATUS, route_of(record), task, Visitor.GENERATED)
            fault = None if state is State.OLD else self._fault_of(record)
            weight = fault and _weight(each, fault, state)
            if each.is_of_control or weight or not fault:
                rows[subject, "", Weight.SAMPLE] = Row(state, subject, attempts=1)
            if fault and weight:
                symptom = fault.what if each.is_of_control else UNTRIED
                rows[subject, symptom, weight] = failure(state, subject, symptom, fault.example(record), weight)
        return iter(rows.values())

    def _fault_of(self, record: ClientRecord) -> StepFault | None:
        fault = self._control.fault_of(record)
        # A form's error page also has another status or location than its success, which is no fault by itself.
        if not (fault or self._status_only or route_of(record) in self._showing_errors) and _error_in_page(record):
            return StepFault(ERROR_PAGE, f"shows {_error_in_page(record)}")
        return fault


def _is_page(record: ClientRecord) -> bool:
    return record.shape is not None and "html" in record.shape.media_type


def _error_in_page(record: ClientRecord) -> str:
    return record.shape.failure if record.shape and _is_page(record) else ""


def _weight(result: Generated, fault: StepFault, state: State) -> Weight | None:
    """Return what a failure can show, if anything."""
    status = result.record.status or 0
    is_form = result.record.method != "GET"
    if not result.is_of_control:
        # Nothing shows that it has ever worked.
        return Weight.HINT if status >= 500 and fault.what != UNSERVED and not state.has_old_server else None
    # A form may be rejected in JSON, which would be an error page for a read.
    is_error_page = fault.what == ERROR_PAGE and (not is_form or _is_page(result.record))
    if status >= 500 or fault.what == UNSERVED or is_error_page:
        return Weight.SAMPLE
    # A form may reject any input, and a release may remove a page together with its links.
    if is_form or not result.is_offered or status == HTTPStatus.TOO_MANY_REQUESTS:
        return None
    return Weight.SAMPLE if status in _BROKEN_LINK else Weight.HINT
