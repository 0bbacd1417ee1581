"""The causes of lost requests, and the advice for each. Pure.

CONTRIBUTING.md shows how to add one.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from enum import Enum

from pytest_swarm.analysis.causes import fixes, node_advice, proxy_advice, start_advice, volume_advice
from pytest_swarm.analysis.causes.advice_context import AdviceContext
from pytest_swarm.analysis.causes.fixes import Advice as Advice
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.analysis.causes.stops import Ending, Stop
from pytest_swarm.analysis.causes.traits import Trait
from pytest_swarm.analysis.task_lifetimes import DEFAULT_DRAIN_SECONDS

FOR_OPEN_CONNECTIONS = (
    "Make the clients retry when a reused connection closes, or keep such connections out of the stop: swarmd waits "
    "for them with a `swarm.drain-idle` above 5 s and above their pauses, and `swarm.ingress=http` holds those of "
    "plain HTTP on a published port."
)


def _for_stale_address(context: AdviceContext) -> Advice:
    advice = "Make it resolve the name for each new connection, whatever the TTL, or connect to a virtual IP."
    addresses = context.facts.stale_addresses
    observed = [f"{stale.caller} kept connecting to a stopped task of {stale.callee}." for stale in addresses]
    if not observed:
        kept = f"{context.facts.caller} never connected to a new task of {context.facts.name}."
        return f"{kept} Give its connections a timeout, and reconnect by name after a failure.", []
    return " ".join([*dict.fromkeys(observed), advice]), []


def _for_no_task_left(context: AdviceContext) -> Advice:
    if context.facts.is_removed:
        return "The service was removed while clients were still sending requests.", []
    return (
        "No task replaced the last one. If the service was scaled to zero, stop its clients first. Otherwise, find in"
        " its log why no new task became ready."
    ), []


def _for_shutdown(context: AdviceContext) -> Advice:
    """A longer grace period helps only a task that was killed while it was finishing its requests."""
    task = context.stop.facts
    ending = context.stop.ending
    needed = math.ceil(2 * context.max_latency)
    observed = _describe_ending(context.stop)
    if task.is_behind_shell and context.facts.runs_without_shell:
        return f"{observed}The new version already runs without a shell, so only the old one loses these.", []
    if task.is_behind_shell:
        return f"{observed}{task.advice(needed)[0]}", []
    has_wrong_signal = task.server is not None and task.server.signal != task.signal
    new = context.facts.newest
    if task.server is not None and has_wrong_signal and new.signal == task.server.signal:
        return f"{observed}The new version already stops on {new.signal}, so only the old one loses these.", []
    if ending is Ending.KILLED_FINISHING and new.grace_seconds >= needed > task.grace_seconds:
        return f"{observed}The new version already has {new.grace_seconds:g} s, so only the old one loses these.", []
    if ending is Ending.KILLED_FINISHING and not has_wrong_signal:
        return f"{observed}It was still finishing requests, so raise that period:", [fixes.stop_grace_period(needed)]
    text, settings = task.advice(needed)
    if text:
        return f"{observed}{text}", settings
    advice = f"{observed}Make the service shut down gracefully on {task.signal}"
    if ending is Ending.KILLED_SERVING:
        return f"{advice}: stop accepting requests, also on keep-alive connections, and then exit.", []
    return f"{advice}, and exit only when its requests have finished.", []


def _describe_ending(stop: Stop) -> str:
    """Return a sentence with a trailing space, or nothing if the exit was not observed."""
    if stop.ending is Ending.UNKNOWN:
        return ""
    grace_period = f"its grace period of {stop.facts.grace_seconds:g} s"
    if stop.ending is Ending.EXITED:
        return f"The task exited with code {stop.facts.exit_code} before the end of {grace_period}. "
    return f"The task was killed (exit code {stop.facts.exit_code}) at the end of {grace_period}. "


def _for_drain_timeout(context: AdviceContext) -> Advice:
    drained = min(context.stop.seconds, DEFAULT_DRAIN_SECONDS)
    if context.max_latency > drained / 2 or drained < DEFAULT_DRAIN_SECONDS / 2:
        seconds = max(math.ceil(2 * context.max_latency), DEFAULT_DRAIN_SECONDS)
        advice = "The requests need more time. Raise the timeout above the longest, or end streams gracefully:"
        return advice, [fixes.labels("swarm.drain-timeout", f"{seconds}s")]
    busy = "The clients kept their connections busy, and swarmd could not make them reconnect. Shut down gracefully"
    if ingress := _http_ingress(context):
        return f"{busy}, or for plain HTTP set this label:", ingress
    return f"{busy}, or make them retry and set this label:", [fixes.labels("swarm.drain-idle", "0s")]


def _for_incomplete_drain(context: AdviceContext) -> Advice:
    """A longer wait ends only idle connections: a busy one would last until the drain timeout."""
    longer_wait = [fixes.labels("swarm.drain-idle", f"{DEFAULT_DRAIN_SECONDS}s")]
    graceful = f"Shut down gracefully on {context.stop.facts.signal}, if the service does not yet."
    return f"{graceful} {FOR_OPEN_CONNECTIONS}", _http_ingress(context) if context.stop.drain.busy else longer_wait


def _http_ingress(context: AdviceContext) -> list[fixes.Fix]:
    """The ingress has no effect on a virtual IP or a host-mode port."""
    is_bypassed = context.facts.is_proxied or context.facts.has_host_ports
    return [] if is_bypassed else [fixes.labels("swarm.ingress", "http")]


def _for_errors_while_stopping(context: AdviceContext) -> Advice:
    return (
        f"On {context.stop.facts.signal}, first close the listener and finish the in-flight requests."
        " Only then close what they need, such as database pools."
    ), []


class Cause(Enum):
    """Why a request was lost. Each member is (value, code, message or skew cause, advice, traits).

    Programs match on the value and the code, so neither may change. Users read the message, after "N lost because".
    """

    code: str
    message: str
    advice: str | Callable[[AdviceContext], Advice]
    skew: SkewCause | None
    traits: Trait

    def __new__(
        cls,
        value: str,
        code: str,
        what: str | SkewCause,
        advice: str | Callable[[AdviceContext], Advice] = "",
        traits: Trait = Trait.NONE,
    ) -> Cause:
        cause = object.__new__(cls)
        cause._value_ = value
        cause.code = code
        cause.traits = traits
        if isinstance(what, SkewCause):
            cause.skew = what
            cause.message = what.message
            cause.advice = what.fix and f"{what.fix[0].upper()}{what.fix[1:]}."
        else:
            cause.skew = None
            cause.message = what
            cause.advice = advice
        return cause

    NODE_DIED = (
        "a node died",
        "node-failure",
        "a node failed",
        node_advice.for_dead_node,
        Trait.INJECTED,
    )
    TASK_KILLED = (
        "the test killed a task",
        "task-killed",
        "the test killed a task",
        "In-flight requests are lost with their task. More replicas can serve the rest.",
        Trait.INJECTED,
    )
    FAULT = (
        "the test had a fault in force",
        "injected-fault",
        "the test injected a fault",
        "Repeat the change without the fault to see what the service alone loses.",
        Trait.INJECTED,
    )
    POLICY_BROKEN = (
        "the orchestrator broke the update policy",
        "policy-broken",
        "the orchestrator broke the service's update policy",
        "The policy is right, so do not change it. More replicas limit the outage.",
    )
    ONE_REPLICA = (
        "the only replica was stopped before the next one served",
        "only-replica-stopped",
        "the only replica was stopped before its replacement was ready",
        node_advice.unless_drained(start_advice.for_one_replica),
        Trait.NO_TASK_SERVED | Trait.FOLLOWS_A_FAILED_STEP,
    )
    ALL_REPLICAS = (
        "all replicas were stopped before the next ones served",
        "all-replicas-stopped",
        "all replicas were stopped before their replacements were ready",
        node_advice.unless_drained(start_advice.for_all_replicas),
        Trait.NO_TASK_SERVED | Trait.FOLLOWS_A_FAILED_STEP,
    )
    NO_TASK_LEFT = (
        "the service had no task left",
        "no-tasks",
        "the service had no running tasks",
        _for_no_task_left,
        Trait.FOLLOWS_A_FAILED_STEP,
    )
    PROXY = (
        "the proxy in front asked a task that was gone",
        "stale-upstream",
        "the proxy sent requests to a stopped task",
        proxy_advice.for_stale_upstream,
        Trait.FOLLOWS_A_FAILED_STEP,
    )
    MARKED_DOWN = (
        "the proxy had marked its upstream as failed",
        "upstream-marked-down",
        "the proxy had marked its upstream as failed",
        proxy_advice.for_marked_upstream,
    )
    PROXY_DOWN = (
        "the proxy itself refused connections",
        "proxy-down",
        "the proxy itself refused connections",
        node_advice.unless_drained(start_advice.for_proxy_down),
        Trait.NO_TASK_SERVED | Trait.FOLLOWS_A_FAILED_STEP | Trait.FOLLOWS_A_CRASH,
    )
    STALE_ADDRESS = (
        "a caller kept the address of a stopped task",
        "stale-address",
        "a caller kept the address of a stopped task",
        _for_stale_address,
    )
    PORT_CHANGED = (
        "the two versions listen on different ports",
        "port-changed",
        "the two versions listen on different ports",
        "A caller and its tasks never change at the same moment. Listen on both ports for one release, and switch the"
        " caller in the next.",
    )
    EMPTY_VOLUME = (
        "a task found an empty volume on another node",
        "empty-volume",
        "a task found an empty volume on another node",
        volume_advice.for_empty_volume,
    )
    STOPPED_BUSY = (
        "a task was stopped with requests in hand",
        "stopped-in-flight",
        "a task was stopped with in-flight requests",
        _for_shutdown,
        Trait.CUT_BY_A_STOP,
    )
    DRAIN_TIMEOUT = (
        "a task was stopped at its drain timeout",
        "drain-timeout",
        "a task still had open connections at swarmd's drain timeout",
        _for_drain_timeout,
    )
    DRAIN_INCOMPLETE = (
        "a task was stopped before its connections were closed",
        "drain-incomplete",
        "a task still had open connections when swarmd stopped waiting for them",
        _for_incomplete_drain,
        Trait.CUT_BY_A_STOP,
    )
    ERRORS_WHILE_STOPPING = (
        "a task returned errors while it was stopping",
        "errors-while-stopping",
        "a task returned errors while it was stopping",
        _for_errors_while_stopping,
        Trait.CUT_BY_A_STOP,
    )
    CLOSED_IDLE = (
        "a kept connection was closed just when a request was sent on it",
        "keep-alive-race",
        "a keep-alive connection was closed just as a request was sent on it",
        proxy_advice.for_keep_alive_race,
    )
    IDLE_TIMEOUT = (
        "a request met the server's keep-alive timeout",
        "keep-alive-timeout",
        "a request met the server's keep-alive timeout",
        "The update is not the cause: the server closed an idle connection just as the client reused it, and no "
        "connection survived a longer pause. Raise its keep-alive timeout above the clients' longest pause, as with "
        "gunicorn's `--keep-alive 75` or Uvicorn's `--timeout-keep-alive 75`, or make the clients retry.",
    )
    CLOSES_SILENTLY = (
        "the server closes each connection without announcing it",
        "unannounced-close",
        "the server closes each connection without announcing it",
        "The update is not the cause: the responses let clients reuse a connection that the server closes, as"
        " after a redirect. Send `Connection: close` with each response, or put a proxy in front. With uWSGI's"
        " `http-socket`, set `add-header = Connection: close`.",
    )
    NOT_LISTENING = (
        "a new task got requests before it listened",
        "not-listening",
        "a new task received traffic before it was listening",
        start_advice.for_missing_healthcheck,
        Trait.FOLLOWS_A_FAILED_STEP,
    )
    NOT_READY = (
        "a new task returned errors while it was starting",
        "not-ready",
        "a new task received traffic before it was ready",
        start_advice.for_errors_at_start,
        Trait.FOLLOWS_A_FAILED_STEP,
    )
    BACKLOG_FULL = (
        "a running task did not accept connections in time",
        "backlog-full",
        "a running task did not accept connections in time",
        "Connection attempts are dropped when a server stalls and its listen backlog is full. Raise the backlog"
        " (Python's http.server has 5), and check whether the task was paused, blocked or short of CPU.",
    )
    HEALTHY_TOO_EARLY = (
        "a new task got requests before it could serve, though its healthcheck had passed",
        "healthy-too-early",
        "a new task passed its healthcheck before it was ready",
        start_advice.for_weak_healthcheck,
    )
    OLD_VERSION_BROKEN = (
        "the old version failed once the new one had begun",
        "old-version-failed",
        SkewCause.STARTUP,
        "",
        Trait.BLAMES_THE_SCHEMA,
    )
    OLD_VERSION_MIGRATED = (
        "the old version failed after the migration",
        "old-version-failed-after-migration",
        SkewCause.MIGRATION,
        "",
        SkewCause.MIGRATION.traits | Trait.MAY_LACK_ROWS,
    )
    DURING_MIGRATION = (
        "requests failed while the migration ran",
        "failed-during-migration",
        "requests failed while the migration ran",
        "",
        Trait.BLAMES_THE_SCHEMA,
    )
    NEW_VERSION_TOO_EARLY = (
        "the new version failed as long as the old one still ran",
        "new-version-too-early",
        SkewCause.TOO_EARLY,
    )
    VERSIONS_CLASH = (
        "the old and the new version did not go together while both ran",
        "incompatible-versions",
        SkewCause.MIXED_DATA,
    )
    NEW_VERSION_BROKEN = ("the new version answers with errors", "new-version-failed", SkewCause.NEW_VERSION)
    BOTH_VERSIONS_BROKEN = (
        "both versions failed once the new one had begun",
        "both-versions-failed",
        SkewCause.MIGRATION_OF_BOTH,
        "",
        Trait.FOLLOWS_A_MIGRATION | Trait.BLAMES_THE_SCHEMA | Trait.MAY_LACK_ROWS,
    )
    NO_WAY_BACK = ("the old version failed on what the new version had left", "rollback-failed", SkewCause.ROLLBACK)
    SESSION_UNKNOWN = (
        "one version did not know the sessions of the other",
        "incompatible-sessions",
        SkewCause.MIXED_SESSIONS,
    )
    SESSION_GONE = ("another task did not know the session", "session-not-shared", SkewCause.LOCAL_SESSIONS)
    LOGIN_ASKED = ("the new version asks for a login", "login-required", SkewCause.LOGIN)
    FILE_UNKNOWN = (
        "a page named a file that the version which was asked does not have",
        "missing-asset",
        SkewCause.ASSETS,
    )
    ASSETS_NOT_READY = (
        "a task lacked the assets of its own version",
        "assets-not-ready",
        "a task lacked the assets of its own version",
        "All tasks ran the same version. Build the assets into the image, or finish them before the server listens,"
        " with the same names in every task.",
    )
    OVERLOADED = (
        "the service had too much to do while its tasks were replaced",
        "overloaded",
        "the service was overloaded while its tasks were replaced",
        start_advice.for_overload,
    )
    FAILS_ANYWAY = (
        "the route also fails without the update",
        "fails-without-update",
        "a route also fails without the update",
        "The update is not the cause. Repair the route or the Locust file, or leave the task out by its tag.",
    )
    REJECTED = (
        "the application rejected requests",
        "rejected-by-application",
        "the application rejected requests with a 4xx status",
        "",
        Trait.MAY_LACK_ROWS,
    )
    HANGS = (
        "a route stopped responding",
        "route-hangs",
        "a route stopped responding",
    )
    OWN_FAILURE = (
        "the service failed by itself",
        "service-failure",
        "the service itself failed",
        "",
        Trait.VAGUE | Trait.FOLLOWS_A_CRASH,
    )
    UNEXPLAINED = (
        "the cause is not known",
        "unknown",
        "an unidentified failure occurred",
        "",
        Trait.VAGUE | Trait.FOLLOWS_A_CRASH | Trait.MAY_LACK_ROWS,
    )


VERSION_SKEW_CAUSES = frozenset(cause for cause in Cause if cause.skew)
VAGUE_CAUSES = frozenset(cause for cause in Cause if Trait.VAGUE in cause.traits)
QUOTING_CAUSES = VERSION_SKEW_CAUSES | VAGUE_CAUSES | {Cause.DURING_MIGRATION, Cause.OVERLOADED}
"""The first failed response of these explains the others, so the finding quotes it."""
DOWN_CAUSES = frozenset(cause for cause in Cause if Trait.NO_TASK_SERVED in cause.traits)
START_CAUSES = frozenset({Cause.NOT_LISTENING, Cause.NOT_READY, Cause.HEALTHY_TOO_EARLY})
"""These losses belong to the version whose task started."""
CUT_CAUSES = frozenset({Cause.STOPPED_BUSY, Cause.DRAIN_TIMEOUT, Cause.DRAIN_INCOMPLETE})
STOP_CAUSES = CUT_CAUSES | {Cause.ERRORS_WHILE_STOPPING, Cause.CLOSED_IDLE}
"""These losses belong to the version whose task stopped."""


def settings_for(cause: Cause, context: AdviceContext) -> Advice:
    return (cause.advice, []) if isinstance(cause.advice, str) else cause.advice(context)
