"""The rules that name the cause of one lost request. Pure.

A rule returns a cause, or None if it does not apply. `RULES` has their order.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from http import HTTPStatus

from pytest_swarm.analysis.causes.advice import VERSION_SKEW_CAUSES, Cause
from pytest_swarm.analysis.causes.circumstances import EXIT_LAG_SECONDS, MAX_STARTUP_SECONDS, Loss
from pytest_swarm.analysis.causes.proxies import NGINX
from pytest_swarm.analysis.causes.upstream_errors import Failure
from pytest_swarm.analysis.task_lifetimes import NEAR_SECONDS
from swarm_loadgen.record import CLOSED_EARLY, HTTP_ERROR, REFUSED, RESET, TIMED_OUT

Rule = Callable[[Loss], Cause | None]

_CRASH_LAG_SECONDS = 3.0  # clients notice a crash at once, managers only when the node reports it
_RACE_SECONDS = 0.2
_MIN_KEEP_ALIVE_SECONDS = 1.0
_REFUSAL_SECONDS = 1.0  # a faster gateway error means connection refused; if no task is left, a proxy waits longer
_WITHDRAWAL_SECONDS = 1.0  # a proxy with current routes sends a task nothing this long after its withdrawal
_SIGNAL_SECONDS = 2.0  # Docker signals a task this long after its withdrawal
_STALE_SECONDS = 30.0  # how long a load balancer may still route to a task that has exited
_NEVER_SENT = (Failure.NOT_CONNECTED, Failure.NO_NAME, Failure.NO_UPSTREAM)


def cause_of(loss: Loss) -> Cause:
    return _first_cause(RULES, loss) or Cause.UNEXPLAINED


def _first_cause(rules: Sequence[Rule], loss: Loss) -> Cause | None:
    return next(filter(None, (rule(loss) for rule in rules)), None)


def rejected_by_application(loss: Loss) -> Cause | None:
    """A Locust file's requests depend on its users' state, so a 4xx is no sign of a start or a stop."""
    if loss.run.ledger.users_started is None or loss.entry.request_class != HTTP_ERROR:
        return None
    if loss.record.status not in range(400, 500) or loss.facts.may_lack_route(loss.record):
        return None
    return loss.skew_cause if loss.skew_cause in VERSION_SKEW_CAUSES else Cause.REJECTED


def node_died(loss: Loss) -> Cause | None:
    return Cause.NODE_DIED if any(operation.killed for operation in loss.operations) else None


def stale_address(loss: Loss) -> Cause | None:
    """The request failed in a caller that still used a stopped task. Known proxies have other rules."""
    if loss.faults or loss.was_refused or loss.facts.proxy or _had_no_task(loss):
        return None
    is_proxy = loss.facts.is_measured and loss.facts.is_from_proxy(loss.record)
    cause = Cause.PROXY if is_proxy else Cause.STALE_ADDRESS
    if loss.facts.is_lost_to_caller and loss.follows_an_exit and loss.next_success(loss.began) == math.inf:
        return cause
    for address in loss.facts.stale_addresses:
        # Refused attempts leave no trace, so the address counts as used until a later request succeeds.
        used_until = loss.run.next_success(address.until + NEAR_SECONDS)
        if address.since <= loss.ended and loss.began < used_until:
            return cause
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
    if loss.faults or loss.lacks_route or (loss.facts.is_proxied and loss.is_server_error and _had_no_task(loss)):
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


def idle_timeout(loss: Loss) -> Cause | None:
    """A task in service closed a connection at once, after about the longest pause that any connection had."""
    is_closed = loss.entry.request_class in (CLOSED_EARLY, RESET) and loss.record.seconds < _RACE_SECONDS
    if not is_closed or loss.facts.is_proxied or _met_a_stop(loss):
        return None
    pause = loss.run.pauses.get(loss.record.request_id, 0.0)
    timeout = max(_MIN_KEEP_ALIVE_SECONDS, loss.run.longest_survived_pause)
    return Cause.IDLE_TIMEOUT if pause + _RACE_SECONDS >= timeout else None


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
    """The load goes through this service to the measured one."""
    is_front = loss.facts.is_entrance and not loss.facts.is_measured
    if is_front and loss.entry.request_class == REFUSED and (loss.gap or not loss.starting_tasks):
        return Cause.PROXY_DOWN
    return None


def behind_proxy(loss: Loss) -> Cause | None:
    """The proxy got no response: the state of the tasks explains that, or else the proxy itself."""
    return _first_cause(PROXY_RULES, loss) if loss.facts.is_proxied else None


def nothing_changed(loss: Loss) -> Cause | None:
    if loss.operations or loss.is_from_proxy or (loss.was_refused and loss.starting_tasks):
        return None
    for task in loss.run.tasks:
        for moment in (task.started, task.finished):
            if loss.began - NEAR_SECONDS <= moment <= loss.ended + task.near:
                return None
    return Cause.OWN_FAILURE


def no_replica_ready(loss: Loss) -> Cause | None:
    if loss.was_refused and loss.gap and loss.began <= loss.gap.until + MAX_STARTUP_SECONDS:
        return _replicas_stopped(loss)
    return None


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
    if loss.was_refused or not _met_a_stop(loss) or not _reached_stopping_task(loss):
        return None
    # The HTTP ingress also returns 502 for a request that its task dropped.
    if _is_error_of_task(loss) and loss.record.status != HTTPStatus.BAD_GATEWAY:
        return Cause.ERRORS_WHILE_STOPPING
    was_idle = loss.record.reused and loss.is_logged and not loss.was_received
    return Cause.CLOSED_IDLE if was_idle else Cause.STOPPED_BUSY


def route_hangs(loss: Loss) -> Cause | None:
    """A task that is only starting would serve the route later, as would the successor of one that has stopped."""
    if not _timed_out(loss) or loss.was_refused or (loss.known_tasks and _met_a_stop(loss)):
        return None
    exits = loss.exits_in_flight
    if loss.facts.is_proxied and _may_keep_addresses(loss):
        exits = [task for task in loss.run.tasks if task.finished < math.inf]
    since = min(loss.ended, max((task.finished for task in exits), default=math.inf))
    return Cause.HANGS if loss.next_success(since) == math.inf else None


def left_hanging(loss: Loss) -> Cause | None:
    """A task's network may go before its connections are closed. Then only requests from before its signal time out."""
    if not _timed_out(loss) or loss.was_refused or loss.known_tasks:
        return None
    has_ended_at_a_stop = any(abs(loss.outage.until - task.left_service) <= _SIGNAL_SECONDS for task in loss.run.tasks)
    return Cause.STOPPED_BUSY if loss.exits_in_flight and has_ended_at_a_stop else None


def task_starting(loss: Loss) -> Cause | None:
    """If the request's task is unknown, its outage must not be older than the new task."""
    if _timed_out(loss) and loss.exits_in_flight and not loss.known_tasks and loss.facts.has_healthcheck:
        return None  # it may as well have waited for the task that exited
    for task in loss.starting_tasks:
        if loss.known_tasks or task.started - task.near <= loss.outage.since + loss.record.seconds or loss.gap:
            return _not_ready(loss)
    return None


def service_removed(loss: Loss) -> Cause | None:
    has_left = all(task.has_left_by(loss.ended) for task in loss.run.tasks)
    return Cause.PROXY if loss.facts.is_removed and has_left else None


def caller_logged_cut(loss: Loss) -> Cause | None:
    """A request that a stale proxy sent to a withdrawn task is the proxy's loss, also if the task accepted it."""
    stopping = [task for task in loss.possible_tasks if task.has_left_by(loss.ended)]
    stopping = [task for task in stopping if loss.began <= task.finished]
    if loss.failure is not Failure.CUT or not stopping:
        return None
    was_sent_late = all(task.left_service + _WITHDRAWAL_SECONDS < loss.began for task in stopping)
    return Cause.PROXY if was_sent_late and _may_keep_addresses(loss) else Cause.STOPPED_BUSY


def caller_logged_no_upstream(loss: Loss) -> Cause | None:
    """A proxy that knows only stopped tasks is right to mark them as failed."""
    if loss.failure is not Failure.NO_UPSTREAM:
        return None
    return Cause.PROXY if _may_keep_addresses(loss) and _follows_a_stop(loss) else Cause.MARKED_DOWN


def caller_logged_address(loss: Loss) -> Cause | None:
    """The state of the task at the logged address decides."""
    if loss.account is None or not loss.known_tasks:
        return None
    task = loss.known_tasks[0]
    if not task.has_left_by(loss.ended):
        return route_hangs(loss) or task_starting(loss) or Cause.UNEXPLAINED
    was_in_flight = loss.failure is not Failure.NOT_CONNECTED and loss.began < task.left_service
    return Cause.STOPPED_BUSY if was_in_flight else Cause.PROXY


def proxy_kept_connecting(loss: Loss) -> Cause | None:
    """The proxy's kernel has unanswered connection attempts to a stopped task from that time."""
    for address in loss.facts.stale_addresses:
        if _had_no_upstream(loss) and address.since <= loss.began <= address.until + NEAR_SECONDS:
            return Cause.PROXY
    return None


def logged_request_cut(loss: Loss) -> Cause | None:
    """A request fails as soon as its task exits, unless the proxy misses the exit. Then only the log shows its task."""
    has_task_exited = any(task.task in loss.entry.task_ids for task in loss.exits_in_flight)
    if loss.was_received and (loss.ended_with_task or has_task_exited):
        return Cause.STOPPED_BUSY
    return None


def between_tasks(loss: Loss) -> Cause | None:
    """All old tasks were stopping, and their replacements were not serving yet."""
    if not _had_no_task(loss):
        return None
    was_in_flight = _was_cut_without_log(loss) and loss.record.seconds > EXIT_LAG_SECONDS
    return Cause.STOPPED_BUSY if was_in_flight else _replicas_stopped(loss)


def replacement_not_serving(loss: Loss) -> Cause | None:
    """The outage of a gap goes on until the replacement listens, and the proxy has found it."""
    gap = loss.gap
    if gap is None or loss.next_success(loss.began) == math.inf:
        return None
    return _replicas_stopped(loss) if loss.outage.since <= gap.until or _was_refused_upstream(loss) else None


def new_tasks_never_reached(loss: Loss) -> Cause | None:
    """This covers a cut too, because a proxy that waits for stale upstreams soon has no connection left."""
    if _is_error_of_task(loss) or loss.facts.is_reached_by_caller or not _may_keep_addresses(loss):
        return None
    return Cause.PROXY if loss.follows_an_exit and not loss.run.reaches_new_tasks and loss.facts.listens else None


def unlogged_request_cut(loss: Loss) -> Cause | None:
    return Cause.STOPPED_BUSY if _was_cut_without_log(loss) else None


def new_task_refused_proxy(loss: Loss) -> Cause | None:
    """Without the caller's word for it, a passed healthcheck outweighs the moment."""
    is_logged_refusal = loss.failure is Failure.NOT_CONNECTED and not _may_keep_addresses(loss)
    if is_logged_refusal or (_was_refused_upstream(loss) and not loss.facts.has_healthcheck and not task_stopped(loss)):
        return task_starting(loss)
    return None


def stale_upstream(loss: Loss) -> Cause | None:
    """A graceful server closes its listener long before it exits, so a withdrawn task is enough."""
    if loss.is_server_error and loss.facts.upstream_errors and loss.account is None:
        return None  # the proxy logs its own errors, so it has only passed this one on
    withdrawn = [task for task in loss.run.tasks if task.has_left_by(loss.ended)]
    is_recent = any(loss.began <= task.finished + _STALE_SECONDS for task in withdrawn)
    if _had_no_upstream(loss) and is_recent and _may_keep_addresses(loss):
        return Cause.PROXY
    return None


RULES: Sequence[Rule] = (
    rejected_by_application,
    node_died,
    stale_address,
    errors_until_first_success,
    version_skew,
    task_crashed,
    no_task_left,
    injected_fault,
    idle_timeout,
    during_migration,
    backlog_full,
    proxy_refused,
    behind_proxy,
    route_hangs,
    nothing_changed,
    no_replica_ready,
    old_task_not_ready,
    task_stopped,
    left_hanging,
    task_starting,
)
"""The rules with the strongest evidence come first."""
PROXY_RULES: Sequence[Rule] = (
    service_removed,
    logged_request_cut,
    caller_logged_cut,
    between_tasks,
    caller_logged_no_upstream,
    caller_logged_address,
    proxy_kept_connecting,
    replacement_not_serving,
    new_tasks_never_reached,
    route_hangs,
    left_hanging,
    unlogged_request_cut,
    new_task_refused_proxy,
    stale_upstream,
)


def _met_a_stop(loss: Loss) -> bool:
    since = loss.began - NEAR_SECONDS
    has_exited = any(since <= task.finished <= loss.ended + task.near for task in loss.possible_tasks)
    # Managers may learn of the exit late.
    return has_exited or any(task.stop_requested <= loss.ended + task.near for task in loss.known_tasks)


def _reached_stopping_task(loss: Loss) -> bool:
    """The request's task is known, or an established connection failed, and such failures ended with the task."""
    if loss.known_tasks or loss.was_cut:
        return True
    if loss.failure in _NEVER_SENT or _timed_out(loss) or (loss.is_from_proxy and _may_keep_addresses(loss)):
        return False
    return any(task.has_left_by(loss.outage.until) and loss.outage.until <= task.finished for task in loss.run.tasks)


def _had_no_task(loss: Loss) -> bool:
    return loss.gap is not None and loss.began <= loss.gap.until


def _follows_a_stop(loss: Loss) -> bool:
    return any(task.has_left_by(loss.ended) for task in loss.run.tasks)


def _timed_out(loss: Loss) -> bool:
    return loss.entry.request_class == TIMED_OUT or loss.failure is Failure.NO_RESPONSE


def _is_error_of_task(loss: Loss) -> bool:
    return loss.entry.request_class == HTTP_ERROR and loss.record.status is not None and not loss.is_from_proxy


def _was_cut_without_log(loss: Loss) -> bool:
    """The proxy was waiting for a task, and reported a broken connection when that exited."""
    is_broken = loss.record.status == HTTPStatus.BAD_GATEWAY or loss.was_cut
    return is_broken and loss.failure not in _NEVER_SENT and loss.ended_with_task and not loss.is_logged


def _was_refused_upstream(loss: Loss) -> bool:
    return loss.is_from_proxy and loss.record.seconds < _REFUSAL_SECONDS


def _had_no_upstream(loss: Loss) -> bool:
    return loss.is_from_proxy or loss.entry.request_class == TIMED_OUT


def _may_keep_addresses(loss: Loss) -> bool:
    """Whether the caller may hold the addresses of tasks, rather than a virtual IP or the result of a fresh lookup."""
    facts = loss.facts
    if facts.routing.finds_tasks or facts.has_stale_upstreams:
        return True
    if facts.routing.finds_tasks is None:
        # nginx resolves a name only once. If it still reaches the new tasks, it uses the virtual IP.
        return facts.is_dnsrr or not (facts.proxy is NGINX and loss.run.reaches_new_tasks)
    return facts.is_dnsrr and facts.proxy is not None and not facts.proxy.resolves_each_connection


def _replicas_stopped(loss: Loss) -> Cause:
    return Cause.ONE_REPLICA if loss.facts.replicas == 1 else Cause.ALL_REPLICAS


def _not_ready(loss: Loss) -> Cause:
    # After a rollback, the service's own healthcheck is that of the other version.
    versions = [loss.facts.stops[task.task] for task in loss.known_tasks if task.task in loss.facts.stops]
    has_healthcheck = bool(versions[0].healthcheck) if versions else loss.facts.has_healthcheck
    if has_healthcheck:
        return Cause.HEALTHY_TOO_EARLY
    return Cause.NOT_READY if _is_error_of_task(loss) or loss.failure is Failure.NO_RESPONSE else Cause.NOT_LISTENING
