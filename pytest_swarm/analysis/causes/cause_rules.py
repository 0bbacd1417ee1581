"""The rules that name the cause of one lost request. Pure.

A rule returns a cause, or None if it does not apply. `RULES` has their order.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from http import HTTPStatus

from pytest_swarm.analysis.causes.advice import VERSION_SKEW_CAUSES, Cause
from pytest_swarm.analysis.causes.circumstances import EXIT_LAG_SECONDS, MAX_STARTUP_SECONDS, Loss
from pytest_swarm.analysis.causes.proxies import NGINX, TRAEFIK
from pytest_swarm.analysis.responses.changes import endpoint_of
from pytest_swarm.analysis.task_lifetimes import NEAR_SECONDS
from swarm_loadgen.record import HTTP_ERROR, REFUSED, TIMED_OUT

Rule = Callable[[Loss], Cause | None]

_CRASH_LAG_SECONDS = 3.0  # clients notice a crash at once, managers only when the node reports it
_REFUSAL_SECONDS = 1.0  # a faster gateway error means connection refused; if no task is left, a proxy waits longer
_STALE_SECONDS = 30.0  # how long a load balancer may still route to a task that has exited


def cause_of(loss: Loss) -> Cause:
    return _first_cause(RULES, loss) or Cause.UNEXPLAINED


def _first_cause(rules: Sequence[Rule], loss: Loss) -> Cause | None:
    return next(filter(None, (rule(loss) for rule in rules)), None)


def rejected_by_application(loss: Loss) -> Cause | None:
    """A Locust file's requests depend on its users' state, so a 4xx is no sign of a start or a stop."""
    if loss.run.ledger.users_started is None or loss.entry.request_class != HTTP_ERROR:
        return None
    # Traefik responds with 404 while a service has no task.
    may_be_of_proxy = loss.facts.proxy is TRAEFIK and _excerpt(loss) == "404 page not found"
    if loss.record.status not in range(400, 500) or may_be_of_proxy:
        return None
    return loss.skew_cause if loss.skew_cause in VERSION_SKEW_CAUSES else Cause.REJECTED


def node_died(loss: Loss) -> Cause | None:
    return Cause.NODE_DIED if any(operation.killed for operation in loss.operations) else None


def at_another_service(loss: Loss) -> Cause | None:
    """A Locust file sent the request to another service's port, so this service's tasks do not explain its loss."""
    port = loss.record.target.rpartition(":")[2]
    return Cause.UNEXPLAINED if port in map(str, loss.facts.other_ports) else None


def stale_address(loss: Loss) -> Cause | None:
    """The request failed in a caller while that was connecting to a stopped task."""
    if loss.faults or loss.was_refused or loss.is_from_proxy:
        return None
    for address in loss.facts.stale_addresses:
        # Refused attempts leave no trace, so the address counts as used until a later request succeeds.
        used_until = loss.run.next_success(address.until + NEAR_SECONDS)
        if address.since <= loss.ended and loss.began < used_until:
            return Cause.STALE_ADDRESS
    return None


def errors_until_first_success(loss: Loss) -> Cause | None:
    """New tasks failed only until their first success. By its times alone, that can look like an outage."""
    if loss.faults or loss.skew_cause not in (Cause.OWN_FAILURE, Cause.UNEXPLAINED) or loss.run.has_errors_in_service:
        return None
    for task in loss.known_tasks:
        if loss.began < loss.run.first_successes.get(task.task, -math.inf):
            return _not_ready(loss)
    return None


def version_skew(loss: Loss) -> Cause | None:
    if loss.faults:
        return None
    if loss.is_migrating and loss.skew_cause is Cause.UNEXPLAINED:
        return Cause.DURING_MIGRATION
    return loss.skew_cause


def task_crashed(loss: Loss) -> Cause | None:
    """A task crashed during the request, or none was running because the last one had crashed."""
    exited = [task for task in loss.run.tasks if task.finished <= loss.ended + _CRASH_LAG_SECONDS]
    suspects = [task for task in exited if task.finished >= loss.began - NEAR_SECONDS]
    if not any(task.started <= loss.ended < task.finished for task in loss.run.tasks):
        suspects += sorted(exited, key=lambda task: task.finished)[-1:]
    if not any(task.has_failed for task in suspects):
        return None
    return Cause.TASK_KILLED if any(fault.replacements for fault in loss.faults) else Cause.OWN_FAILURE


def no_task_left(loss: Loss) -> Cause | None:
    tasks = loss.run.tasks
    if loss.was_refused and tasks and all(task.has_left_by(loss.ended) for task in tasks):
        return Cause.NO_TASK_LEFT
    return None


def injected_fault(loss: Loss) -> Cause | None:
    return Cause.FAULT if loss.faults else None


def during_migration(loss: Loss) -> Cause | None:
    return Cause.DURING_MIGRATION if loss.is_migrating else None


def backlog_full(loss: Loss) -> Cause | None:
    """A connection attempt timed out at a task in service. A task that is not listening refuses at once."""
    if loss.facts.is_proxied or loss.entry.request_class != TIMED_OUT or not loss.was_refused:
        return None
    # If the task is unknown, every task that a load balancer could have chosen must have been in service.
    tasks = loss.known_tasks or [
        task for task in loss.run.tasks if task.started - task.near <= loss.began <= task.finished + _STALE_SECONDS
    ]
    service_ends = [min(task.stop_requested + task.near, task.finished - task.near) for task in tasks]
    return Cause.BACKLOG_FULL if loss.began < min(service_ends, default=-math.inf) else None


def proxy_refused(loss: Loss) -> Cause | None:
    """The client connects to the proxy, so the state of the service's tasks cannot explain a refusal."""
    return Cause.PROXY_DOWN if loss.facts.is_proxied and loss.entry.request_class == REFUSED else None


def behind_proxy(loss: Loss) -> Cause | None:
    """The proxy got no response: the state of the tasks explains that, or else the proxy itself."""
    return _first_cause(PROXY_RULES, loss) if loss.facts.is_proxied else None


def nothing_changed(loss: Loss) -> Cause | None:
    if loss.operations or (loss.was_refused and loss.starting_tasks):
        return None
    for task in loss.run.tasks:
        for moment in (task.started, task.finished):
            if loss.began - NEAR_SECONDS <= moment <= loss.ended + task.near:
                return None
    return Cause.OWN_FAILURE


def no_replica_ready(loss: Loss) -> Cause | None:
    if not (loss.was_refused and loss.facts.order == "stop-first" and loss.facts.is_replaced_at_once):
        return None
    running = [task for task in loss.run.tasks if task.started <= loss.ended and not task.has_left_by(loss.ended)]
    return _replicas_stopped(loss) if all(loss.run.is_starting(task, loss.ended) for task in running) else None


def old_task_not_ready(loss: Loss) -> Cause | None:
    """A task from just before the change has only failed so far, although the service works later."""
    run = loss.run
    for task in loss.known_tasks:
        has_only_failed = task.task in run.failing_before and loss.began < run.first_successes.get(task.task, math.inf)
        is_recent = loss.began <= task.started + MAX_STARTUP_SECONDS
        if has_only_failed and is_recent and run.next_success(loss.began) < math.inf:
            return _not_ready(loss)
    return None


def task_stopped(loss: Loss) -> Cause | None:
    entry = loss.entry
    if loss.was_refused or entry.request_class == REFUSED or not _met_a_stop(loss):
        return None
    # The HTTP ingress also returns 502 for a request that its task dropped.
    if _is_error_of_task(loss) and loss.record.status != HTTPStatus.BAD_GATEWAY:
        return Cause.ERRORS_WHILE_STOPPING
    was_idle = loss.record.reused and entry.is_logged and not entry.received
    return Cause.CLOSED_IDLE if was_idle else Cause.STOPPED_BUSY


def route_hangs(loss: Loss) -> Cause | None:
    """A task that is only starting would serve the route later."""
    if loss.entry.request_class != TIMED_OUT or loss.was_refused or loss.facts.is_proxied or _met_a_stop(loss):
        return None
    last_success = loss.run.last_successes.get(endpoint_of(loss.record), -math.inf)
    return Cause.HANGS if last_success < loss.ended else None


def task_starting(loss: Loss) -> Cause | None:
    return _not_ready(loss) if loss.starting_tasks else None


def logged_request_cut(loss: Loss) -> Cause | None:
    """A request fails as soon as its task exits, unless the proxy misses the exit. Then only the log shows its task."""
    has_task_exited = any(task.task in loss.entry.task_ids for task in loss.exits_in_flight)
    if loss.entry.received and (loss.ended_with_task or has_task_exited):
        return Cause.STOPPED_BUSY
    return None


def between_tasks(loss: Loss) -> Cause | None:
    """All old tasks were stopping, and their replacements were not serving yet."""
    run = loss.run
    serving_since = [task.started for task in run.tasks if not task.has_left_by(loss.ended)]
    if not loss.facts.is_replaced_at_once or len(serving_since) == len(run.tasks):
        return None
    is_refusal = loss.is_gateway_error and loss.record.seconds < _REFUSAL_SECONDS
    if is_refusal and run.reaches_new_tasks and loss.facts.order == "stop-first":
        # A replacement refused the proxy, so it counts as serving only after a success.
        serving_since = list(map(run.next_success, serving_since))
    if any(moment <= loss.ended for moment in serving_since):
        return None
    was_in_flight = _was_cut_without_log(loss) and loss.record.seconds > EXIT_LAG_SECONDS
    return Cause.STOPPED_BUSY if was_in_flight else _replicas_stopped(loss)


def new_tasks_never_reached(loss: Loss) -> Cause | None:
    """This covers any failure, because a proxy that waits for stale upstreams soon has no connection left."""
    if loss.follows_an_exit and not loss.run.reaches_new_tasks and loss.facts.listens:
        return Cause.PROXY
    return None


def unlogged_request_cut(loss: Loss) -> Cause | None:
    return Cause.STOPPED_BUSY if loss.is_gateway_error and _was_cut_without_log(loss) else None


def new_task_refused_proxy(loss: Loss) -> Cause | None:
    was_refused = _had_no_upstream(loss) and loss.record.seconds < _REFUSAL_SECONDS
    if was_refused and loss.starting_tasks and (_uses_virtual_ip(loss) or not loss.facts.has_healthcheck):
        return _not_ready(loss)
    return None


def stale_upstream(loss: Loss) -> Cause | None:
    """A graceful server closes its listener long before it exits, so a withdrawn task is enough."""
    follows_a_stop = any(task.has_left_by(loss.ended) for task in loss.run.tasks)
    if _had_no_upstream(loss) and follows_a_stop and not _uses_virtual_ip(loss):
        return Cause.PROXY
    return None


RULES: Sequence[Rule] = (
    rejected_by_application,
    node_died,
    at_another_service,
    stale_address,
    errors_until_first_success,
    version_skew,
    task_crashed,
    no_task_left,
    injected_fault,
    during_migration,
    backlog_full,
    proxy_refused,
    behind_proxy,
    route_hangs,
    nothing_changed,
    no_replica_ready,
    old_task_not_ready,
    task_stopped,
    task_starting,
)
"""The rules with the strongest evidence come first."""
PROXY_RULES: Sequence[Rule] = (
    logged_request_cut,
    between_tasks,
    new_tasks_never_reached,
    unlogged_request_cut,
    new_task_refused_proxy,
    stale_upstream,
)


def _met_a_stop(loss: Loss) -> bool:
    since = loss.began - NEAR_SECONDS
    has_exited = any(since <= task.finished <= loss.ended + task.near for task in loss.possible_tasks)
    # Managers may learn of the exit late.
    return has_exited or any(task.stop_requested <= loss.ended + task.near for task in loss.known_tasks)


def _excerpt(loss: Loss) -> str:
    return loss.record.shape.first_words if loss.record.shape else ""


def _is_error_of_task(loss: Loss) -> bool:
    return loss.entry.request_class == HTTP_ERROR and loss.record.status is not None and not loss.is_from_proxy


def _was_cut_without_log(loss: Loss) -> bool:
    return loss.ended_with_task and not loss.entry.is_logged


def _had_no_upstream(loss: Loss) -> bool:
    return loss.is_gateway_error or loss.entry.request_class == TIMED_OUT


def _uses_virtual_ip(loss: Loss) -> bool:
    """nginx resolves a name only once. If it still reaches the new tasks, it uses the service's virtual IP."""
    facts = loss.facts
    return facts.proxy is NGINX and not (facts.is_dnsrr or facts.proxy_finds_tasks) and loss.run.reaches_new_tasks


def _replicas_stopped(loss: Loss) -> Cause:
    return Cause.ONE_REPLICA if loss.facts.replicas == 1 else Cause.ALL_REPLICAS


def _not_ready(loss: Loss) -> Cause:
    # After a rollback, the service's own healthcheck is that of the other version.
    versions = [loss.facts.stops[task.task] for task in loss.known_tasks if task.task in loss.facts.stops]
    has_healthcheck = bool(versions[0].healthcheck) if versions else loss.facts.has_healthcheck
    if has_healthcheck:
        return Cause.HEALTHY_TOO_EARLY
    return Cause.NOT_READY if _is_error_of_task(loss) else Cause.NOT_LISTENING
