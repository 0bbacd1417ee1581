"""Sets aside what a changed Locust file could not yet do on the old version, such as request a new route. Pure."""

from __future__ import annotations

import dataclasses
import math
from collections.abc import Sequence

from pytest_swarm.analysis.audits.release.sweeps import EarlyFailure
from pytest_swarm.analysis.guards import LoadOutput
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation, of_kind
from swarm_loadgen.record import HTTP_ERROR, ClientRecord
from swarm_loadgen.user_file.accepted import route_of
from swarm_loadgen.user_file.reports import TaskError


def without_early_failures(
    output: LoadOutput, early: Sequence[EarlyFailure], operations: Sequence[Operation]
) -> LoadOutput:
    """Remove the early failures, except between the update's end and a rollback, when only the new version serves."""
    if not early:
        return output
    updates = [update.finished for update in of_kind(operations, OperationKind.UPDATE) if not update.has_failed]
    updated = max(updates, default=math.inf)
    rollbacks = [operation.started for operation in of_kind(operations, OperationKind.ROLLBACK)]
    rolled_back = min(rollbacks, default=math.inf)
    responses = {(failure.route, failure.status) for failure in early}
    locations = {failure.location for failure in early}

    def is_early(record: ClientRecord) -> bool:
        may_be_old = record.scheduled < updated or record.finished > rolled_back
        return may_be_old and record.request_class == HTTP_ERROR and (route_of(record), record.status) in responses

    def is_early_error(error: TaskError) -> bool:
        return error.location in locations and not updated < error.time < rolled_back

    records = [record for record in output.records if not is_early(record)]
    errors = tuple(error for error in output.task_errors if not is_early_error(error))
    requested = output.requested - (len(output.records) - len(records))
    return dataclasses.replace(output, records=records, requested=requested, task_errors=errors)
