"""The causes of lost requests, and the advice for each. Pure.

To add a cause, add one member to `Cause`, a rule to `cause_rules.py` or `version_skew.py`, and a test.
"""

from __future__ import annotations

import dataclasses
import math
from collections.abc import Callable, Sequence
from enum import Enum
from typing import NamedTuple

from pytest_swarm.analysis.causes import fixes
from pytest_swarm.analysis.causes.fixes import Fix
from pytest_swarm.analysis.causes.healthchecks import default_check
from pytest_swarm.analysis.causes.proxies import NGINX, NGINX_FASTCGI, TRAEFIK, traefik_label
from pytest_swarm.analysis.causes.service_facts import ServiceFacts
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.analysis.causes.stops import Ending, Stop

Advice = tuple[str, Sequence[Fix]]
"""What to do, and the settings for it."""
_MIN_PAUSE_SECONDS = 10


class _AdviceContext(NamedTuple):
    facts: ServiceFacts
    max_latency: float
    stale_seconds: float
    stop: Stop


def _for_proxy(context: _AdviceContext) -> Advice:
    facts = context.facts
    proxy = context.facts.proxy or NGINX
    if facts.proxy:
        title = proxy.title
        advice = proxy.advice
    else:
        title = "The proxy"
        advice = (
            "Configure the proxy to re-resolve the service name and to retry on another task."
            " nginx re-resolves a name that is in a variable:"
        )
    if facts.proxy is NGINX and not facts.has_stale_upstreams:
        advice = "Make nginx resolve the service's own name, every second:"
    if context.stale_seconds:
        advice = f"{_describe_staleness(title, context)} {advice}"
    if proxy is TRAEFIK:
        return advice, [_traefik_fix(facts)]
    template = NGINX_FASTCGI.lines if proxy is NGINX and not facts.speaks_http else proxy.lines
    return advice, [Fix(template.format(name=facts.name, port=facts.target_port))]


def _describe_staleness(title: str, context: _AdviceContext) -> str:
    observed = f"{title} kept routing to a task for {context.stale_seconds:.1f} s after its shutdown began"
    if context.facts.has_stale_upstreams:
        return f"{observed}, and still did so at the end."
    # A stop falls anywhere between two of the proxy's lookups, so on average a run shows half of their interval.
    pause = max(_MIN_PAUSE_SECONDS, math.ceil(2 * context.stale_seconds))
    return (
        f"{observed}. A pause of {pause} s before the server's stop signal, within a longer grace period, would cover"
        " that. Or change the proxy."
    )


def _traefik_fix(facts: ServiceFacts) -> Fix:
    label = traefik_label(facts.proxy_version, facts.labels)
    keyword = f'labels={{"{label}": "true"}}'
    if not facts.is_dnsrr:
        return Fix(TRAEFIK.lines.format(label=label, endpoint=""), keyword)
    # With this label, Traefik drops a service that has no virtual IP.
    return Fix(TRAEFIK.lines.format(label=label, endpoint="  endpoint_mode: vip\n"), f'endpoint_mode="vip", {keyword}')


def _for_stale_address(context: _AdviceContext) -> Advice:
    advice = "Make it resolve the name for each new connection, whatever the TTL, or connect to a virtual IP."
    addresses = context.facts.stale_addresses
    observed = [f"{stale.caller} kept connecting to a stopped task of {stale.callee}." for stale in addresses]
    return " ".join([*dict.fromkeys(observed), advice]), []


def _for_shutdown(context: _AdviceContext) -> Advice:
    """A longer grace period helps only a task that was killed while it was finishing its requests."""
    task = context.stop.facts
    ending = context.stop.ending
    needed = math.ceil(2 * context.max_latency)
    observed = _describe_ending(context.stop)
    if task.is_behind_shell:
        return f"{observed}A shell starts the service and does not forward {task.signal}: use `exec` there.", []
    has_wrong_signal = task.server is not None and task.server.signal != task.signal
    if ending is Ending.KILLED_FINISHING and not has_wrong_signal:
        return f"{observed}It was still finishing requests, so raise that period:", [fixes.stop_grace_period(needed)]
    if task.server is not None and (has_wrong_signal or task.server.setting):
        advice = f"{observed}{task.server.title} shuts down gracefully only on {task.server.signal}"
        if task.server.setting:
            advice += f", with {task.server.setting.format(seconds=needed)}"
        return (f"{advice}:", [fixes.stop_signal(task.server.signal)]) if has_wrong_signal else (f"{advice}.", [])
    advice = f"{observed}Make the service shut down gracefully on {task.signal}"
    if ending is Ending.KILLED_SERVING:
        return f"{advice}: stop accepting requests, also on keep-alive connections, and then exit.", []
    return (
        f"{advice}. If it has a handler, run the server as the main process, without a launcher such as npm,"
        f" and set its own shutdown timeout to at least {needed} s."
    ), []


def _describe_ending(stop: Stop) -> str:
    """Return a sentence with a trailing space, or nothing if the exit was not observed."""
    if stop.ending is Ending.UNKNOWN:
        return ""
    grace_period = f"its grace period of {stop.facts.grace_seconds:g} s"
    if stop.ending is Ending.EXITED:
        return f"The task exited with code {stop.facts.exit_code} before the end of {grace_period}. "
    return f"The task was killed (exit code {stop.facts.exit_code}) at the end of {grace_period}. "


def _for_errors_while_stopping(context: _AdviceContext) -> Advice:
    return (
        f"On {context.stop.facts.signal}, first close the listener and finish the in-flight requests."
        " Only then close what they need, such as database pools."
    ), []


def _for_one_replica(context: _AdviceContext) -> Advice:
    advice = "Start the new task first"
    if context.facts.has_host_ports:
        advice += ", with ports of `mode: ingress`: two tasks cannot bind the same host port"
    if context.facts.shares_data:
        advice += ", if two tasks can safely share its volumes"
    return _update_config(context, advice, fixes.update_config("order", "start-first"))


def _update_config(context: _AdviceContext, advice: str, fix: Fix) -> Advice:
    """Add a healthcheck if the orchestrator would otherwise stop the old task before the new one listens."""
    if context.facts.has_healthcheck or context.facts.awaits_listening:
        return f"{advice}:", [fix]
    healthcheck_advice, healthcheck = _healthcheck(context)
    return f"{advice}. {healthcheck_advice}", [fix, *healthcheck]


def _healthcheck(context: _AdviceContext, advice: str = "Add a healthcheck") -> Advice:
    facts = context.facts
    if facts.check is None:
        check = default_check(facts.target_port, speaks_http=facts.speaks_http)
        return f"{advice} (the image needs {check[0]}):", [fixes.healthcheck(check)]
    if not facts.check:
        problem = f"No program in the image can reach 127.0.0.1:{facts.target_port}"
        return f"{advice}. {problem}: install curl, or make the service listen on that address.", []
    return f"{advice}:", [fixes.healthcheck(facts.check)]


def _for_errors_at_start(context: _AdviceContext) -> Advice:
    """The task was already listening, so a check that only connects would pass too early."""
    if context.facts.check and "://" not in context.facts.check[-1]:
        context = context._replace(facts=dataclasses.replace(context.facts, check=None))
    return _healthcheck(context)


class Cause(Enum):
    """Why a request was lost. Each member is (value, code, message, advice), or (value, code, skew cause).

    Programs match on the value and the code, so neither may change. Users read the message, after "N lost because".
    """

    code: str
    message: str
    advice: str | Callable[[_AdviceContext], Advice]
    skew: SkewCause | None

    def __new__(
        cls, value: str, code: str, what: str | SkewCause, advice: str | Callable[[_AdviceContext], Advice] = ""
    ) -> Cause:
        cause = object.__new__(cls)
        cause._value_ = value
        cause.code = code
        if isinstance(what, SkewCause):
            cause.skew = what
            cause.message = what.message
            cause.advice = f"{what.fix[0].upper()}{what.fix[1:]}."
        else:
            cause.skew = None
            cause.message = what
            cause.advice = advice
        return cause

    NODE_DIED = (
        "a node died",
        "node-failure",
        "a node failed",
        "In-flight requests are lost with their node. Replicas on other nodes can serve the rest.",
    )
    TASK_KILLED = (
        "the test killed a task",
        "task-killed",
        "the test killed a task",
        "In-flight requests are lost with their task. More replicas can serve the rest.",
    )
    FAULT = (
        "the test had a fault in force",
        "injected-fault",
        "the test injected a fault",
        "Repeat the change without the fault to see what the service alone loses.",
    )
    ONE_REPLICA = (
        "the only replica was stopped before the next one served",
        "only-replica-stopped",
        "the only replica was stopped before its replacement was ready",
        _for_one_replica,
    )
    ALL_REPLICAS = (
        "all replicas were stopped before the next ones served",
        "all-replicas-stopped",
        "all replicas were stopped before their replacements were ready",
        lambda context: _update_config(context, "Replace one task at a time", fixes.update_config("parallelism", 1)),
    )
    NO_TASK_LEFT = (
        "the service had no task left",
        "no-tasks",
        "the service had no running tasks",
        "The service was removed or scaled to zero while clients were still sending requests.",
    )
    PROXY = (
        "the proxy in front asked a task that was gone",
        "stale-upstream",
        "the proxy sent requests to a stopped task",
        _for_proxy,
    )
    PROXY_DOWN = (
        "the proxy itself refused connections",
        "proxy-down",
        "the proxy itself refused connections",
        "If the proxy was updated too, give it the order start-first. If it was restarted, read its log, and keep its"
        " healthcheck independent of the service behind it.",
    )
    STALE_ADDRESS = (
        "a caller kept the address of a stopped task",
        "stale-address",
        "a caller kept the address of a stopped task",
        _for_stale_address,
    )
    STOPPED_BUSY = (
        "a task was stopped with requests in hand",
        "stopped-in-flight",
        "a task was stopped with in-flight requests",
        _for_shutdown,
    )
    ERRORS_WHILE_STOPPING = (
        "a task returned errors while it was stopping",
        "errors-while-stopping",
        "a task returned errors while it was stopping",
        _for_errors_while_stopping,
    )
    CLOSED_IDLE = (
        "a kept connection was closed just when a request was sent on it",
        "keep-alive-race",
        "a keep-alive connection was closed just as a request was sent on it",
        "The service never received the request: make clients retry it, as browsers do.",
    )
    NOT_LISTENING = (
        "a new task got requests before it listened",
        "not-listening",
        "a new task received traffic before it was listening",
        _healthcheck,
    )
    NOT_READY = (
        "a new task returned errors while it was starting",
        "not-ready",
        "a new task returned errors while it was starting",
        _for_errors_at_start,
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
        lambda context: _healthcheck(context, "Make the healthcheck request what clients request"),
    )
    OLD_VERSION_BROKEN = ("the old version failed once the new one had begun", "old-version-failed", SkewCause.STARTUP)
    OLD_VERSION_MIGRATED = (
        "the old version failed after the migration",
        "old-version-failed-after-migration",
        SkewCause.MIGRATION,
    )
    DURING_MIGRATION = (
        "requests failed while the migration ran",
        "failed-during-migration",
        "requests failed while the migration ran",
        "Check whether it locks a table: build indexes concurrently, update rows in batches, and set a lock timeout.",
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
    OVERLOADED = (
        "the service had too much to do while its tasks were replaced",
        "overloaded",
        "the service was overloaded while its tasks were replaced",
        "Keep more tasks serving, with the order start-first or a lower parallelism. If database connections ran out,"
        " reserve some for the additional tasks.",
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
        "The requests before the change had fewer of these, or did not include the route. Check whether the new version"
        " still serves it, and knows the users' sessions and data.",
    )
    HANGS = (
        "a route stopped responding",
        "route-hangs",
        "a route stopped responding",
        "The service accepted the connections, but no later request of the route succeeded. Read its log for what the"
        " handler waits for, such as a lock or another service.",
    )
    OWN_FAILURE = (
        "the service failed by itself",
        "service-failure",
        "the service itself failed",
        "Read the service's log, which is saved in the folder `logs` of the run's results.",
    )
    UNEXPLAINED = (
        "the cause is not known",
        "unknown",
        "an unidentified failure occurred",
        "See the request details.",
    )


VERSION_SKEW_CAUSES = frozenset(cause for cause in Cause if cause.skew)
QUOTING_CAUSES = VERSION_SKEW_CAUSES | {Cause.DURING_MIGRATION, Cause.OVERLOADED, Cause.OWN_FAILURE, Cause.UNEXPLAINED}
"""The first failed response of these explains the others, so the finding quotes it."""
START_CAUSES = frozenset({Cause.NOT_LISTENING, Cause.NOT_READY, Cause.HEALTHY_TOO_EARLY})
"""These losses belong to the version whose task started."""
STOP_CAUSES = frozenset({Cause.STOPPED_BUSY, Cause.ERRORS_WHILE_STOPPING, Cause.CLOSED_IDLE})
"""These losses belong to the version whose task stopped."""


def advice_for_cause(
    cause: Cause, facts: ServiceFacts, max_latency: float, stale_seconds: float = 0.0, stop: Stop | None = None
) -> tuple[str, str]:
    """Return the advice, and its settings in the service's form.

    `stale_seconds` is how long a proxy kept using a task after its shutdown began.
    """
    if isinstance(cause.advice, str):
        return cause.advice, ""
    advice, settings = cause.advice(_AdviceContext(facts, max_latency, stale_seconds, stop or Stop()))
    return advice, fixes.render(settings, facts.form)
