"""Says how a service may have failed a lost request. The more was observed, the fewer symptoms are possible. Pure."""

from __future__ import annotations

import enum
from bisect import bisect_right
from http import HTTPStatus

from pytest_swarm.analysis.causes.circumstances import Loss
from pytest_swarm.analysis.causes.upstream_errors import Failure
from pytest_swarm.analysis.task_lifetimes import NEAR_SECONDS
from swarm_loadgen.record import HTTP_ERROR, TIMED_OUT


class Symptom(enum.Flag):
    REFUSED = enum.auto()
    UNREACHABLE = enum.auto()
    """A connection attempt got no reply."""
    NO_UPSTREAM = enum.auto()
    """The caller knew no task to connect to."""
    CUT = enum.auto()
    TIMEOUT = enum.auto()
    ERROR = enum.auto()
    """The service responded with an error."""
    REJECTION = enum.auto()
    """It gave a Locust user a 4xx. That depends on the user's state, so it is no sign of a start or a stop."""
    NEVER_ARRIVED = enum.auto()
    """The client could not connect to the service in front."""

    NOT_CONNECTED = REFUSED | UNREACHABLE | NO_UPSTREAM
    NO_RESPONSE = NOT_CONNECTED | CUT | TIMEOUT
    FAILURE = NO_RESPONSE | ERROR


_LOGGED: dict[Failure | None, Symptom] = {
    Failure.NO_UPSTREAM: Symptom.NO_UPSTREAM,
    Failure.NO_NAME: Symptom.NO_UPSTREAM,
    Failure.NOT_CONNECTED: Symptom.REFUSED | Symptom.UNREACHABLE,
    Failure.NO_RESPONSE: Symptom.TIMEOUT,
    Failure.CUT: Symptom.CUT,
}


def symptoms_of(loss: Loss) -> Symptom:
    if _is_rejection(loss):
        return Symptom.REJECTION
    if loss.failure in _LOGGED:
        return _LOGGED[loss.failure]
    symptoms = _behind_a_caller(loss) if loss.facts.is_proxied else _at_the_client(loss)
    if loss.was_received:
        return symptoms & ~Symptom.NOT_CONNECTED or Symptom.ERROR
    return symptoms


def _is_rejection(loss: Loss) -> bool:
    if loss.is_server_error or loss.run.ledger.users_started is None:
        return False
    is_client_error = loss.entry.request_class == HTTP_ERROR and loss.record.status in range(400, 500)
    return is_client_error and not loss.facts.may_lack_route(loss.record)


def _at_the_client(loss: Loss) -> Symptom:
    if loss.entry.request_class == TIMED_OUT:
        return Symptom.UNREACHABLE if loss.was_refused else Symptom.TIMEOUT
    if loss.was_refused:
        return Symptom.REFUSED
    if loss.was_cut or loss.record.status is None:
        # A relay accepts a connection, and closes it at once if the task refuses.
        was_connected = loss.record.reused or any(task.has_left_by(loss.ended) for task in loss.known_tasks)
        may_be_refusal = loss.failed_at_once and not was_connected
        return Symptom.CUT | Symptom.REFUSED if may_be_refusal else Symptom.CUT
    if loss.record.status == HTTPStatus.BAD_GATEWAY:
        return Symptom.ERROR | Symptom.CUT  # the HTTP ingress returns it for a request that a task dropped
    return Symptom.ERROR


def _behind_a_caller(loss: Loss) -> Symptom:
    if loss.was_refused:
        return Symptom.NEVER_ARRIVED
    if loss.entry.request_class == TIMED_OUT:
        return Symptom.UNREACHABLE | Symptom.TIMEOUT
    if not loss.is_from_proxy:
        return _at_the_client(loss)
    if _was_passed_on(loss):
        return Symptom.ERROR
    symptoms = Symptom.UNREACHABLE | Symptom.NO_UPSTREAM
    if loss.failed_at_once:
        symptoms |= Symptom.REFUSED
    if loss.record.status == HTTPStatus.GATEWAY_TIMEOUT:
        return symptoms | Symptom.TIMEOUT
    return symptoms | Symptom.CUT


def _was_passed_on(loss: Loss) -> bool:
    """The caller logs its own errors, and has none in this outage. The start of a long log may be missing."""
    errors = loss.facts.upstream_errors
    if not (errors and loss.is_server_error) or loss.account:
        return False
    index = bisect_right(errors, loss.outage.last_failure + NEAR_SECONDS, key=lambda error: error.time)
    return index > 0 and errors[index - 1].time < loss.outage.since
