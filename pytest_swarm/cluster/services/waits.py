"""Waits for a service, and adds advice, the healthcheck output and the log to the error of a failed wait."""

from __future__ import annotations

import contextlib
from typing import TypeVar

from pytest_swarm.analysis.log_errors import SEARCHED_LINES, excerpt
from pytest_swarm.cluster.access import ServiceAccess
from pytest_swarm.cluster.confidential import OutputFilter
from pytest_swarm.cluster.logs.task_logs import healthcheck_output, lack_of_memory
from pytest_swarm.cluster.services import conditions
from pytest_swarm.cluster.services.conditions import OperationFailed
from pytest_swarm.cluster.services.task_failures import lacks_image
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.host.engine_client import engine_errors
from pytest_swarm.runtime.waiting import Condition, DeadlineExceeded, wait_until

__tracebackhide__ = is_expected
T = TypeVar("T")
QUOTED_LINES = 5
_POLL_SECONDS = 0.2


def wait_for_service(service: ServiceAccess, has_converged: Condition[T], timeout: float) -> T:
    """Wait for the condition, and add the service's diagnostics to a DeadlineExceeded or an OperationFailed."""
    what = f"service {service.name} to converge"
    try:
        return wait_until(
            has_converged, what=what, timeout=timeout, interval=_POLL_SECONDS, obstacle=service.cluster._no_quorum
        )
    except (DeadlineExceeded, OperationFailed) as error:
        raise type(error)(with_diagnostics(service, str(error))) from None


def with_diagnostics(service: ServiceAccess, reason: str) -> str:
    """Replace the node IDs in a failure message with names, and append advice, the healthcheck output and the log."""
    health = ""
    log = []
    redact = OutputFilter({}, service.cluster.confidential)
    with contextlib.suppress(*engine_errors()):  # the reason is useful without diagnostics
        redact = OutputFilter(service.inspect()["Spec"], service.cluster.confidential)
        reason = conditions.with_node_names(reason, service.cluster.node_ids())
        reason = "; ".join(filter(None, [reason, lack_of_memory(service.cluster.nodes, "service", service.id)]))
        health = healthcheck_output(service.cluster.nodes, service.id, redact)
        log = excerpt(service.last_words(SEARCHED_LINES), QUOTED_LINES, redact)
    if lacks_image(reason):
        reason += f"; {service.cluster._missing_image_advice(reason)}"
    reason = redact.mask_known(reason) + (f"; healthcheck output: {health}" if health else "")
    return "\n    ".join([f"{reason}\nThe log of {service.name} ends:", *log]) if log else reason
