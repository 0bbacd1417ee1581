"""The causes of lost requests, and the advice for each. Pure.

To add a cause, add one member to `Cause`, a rule to `causes.py` or `version_skew.py`, and a test.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from enum import Enum
from typing import NamedTuple

from pytest_swarm.analysis.healthchecks import compose_lines, default_check
from pytest_swarm.analysis.proxies import NGINX, NGINX_FASTCGI, traefik_label
from pytest_swarm.analysis.service_facts import ServiceFacts
from pytest_swarm.analysis.skew_causes import SkewCause

Advice = tuple[str, str]
"""What to do, and the configuration lines for the compose file or the proxy."""


class _Context(NamedTuple):
    facts: ServiceFacts
    max_latency: float
    stale_seconds: float


def _for_proxy(context: _Context) -> Advice:
    facts, proxy = context.facts, context.facts.proxy or NGINX
    if facts.proxy:
        title, advice = proxy.title, proxy.advice
    else:
        title = "The proxy"
        advice = (
            "Configure the proxy to re-resolve the service name and to retry on another task."
            " nginx re-resolves a name that is in a variable:"
        )
    if context.stale_seconds:
        advice = f"{title} kept using a task for {context.stale_seconds:.1f} s after its shutdown began. {advice}"
    template = NGINX_FASTCGI.lines if proxy is NGINX and not facts.speaks_http else proxy.lines
    return advice, template.format(
        name=facts.name,
        port=facts.target_port,
        label=traefik_label(facts.proxy_version, facts.labels),
        # With this label, Traefik drops a service that has no virtual IP.
        endpoint="  endpoint_mode: vip\n" if facts.is_dnsrr else "",
    )


def _for_shutdown(context: _Context) -> Advice:
    """Advise a longer grace period only if it is too short: most services exit before it ends."""
    facts, server = context.facts, context.facts.server
    needed = math.ceil(2 * context.max_latency)
    lines = [f"stop_grace_period: {needed}s"] if needed > facts.grace_seconds else []
    if server is not None and (server.signal != facts.stop_signal or server.setting):
        advice = f"{server.title} shuts down gracefully only on {server.signal}"
        if server.setting:
            advice += f", with {server.setting.format(seconds=needed)}"
        if server.signal != facts.stop_signal:
            lines.insert(0, f"stop_signal: {server.signal}")
        return f"{advice}{':' if lines else '.'}", "\n".join(lines)
    advice = f"Make the service shut down gracefully on {facts.stop_signal}"
    if facts.is_behind_shell:
        advice = f"A shell starts the service and does not forward {facts.stop_signal}: use `exec` there. {advice}"
    if lines:
        return f"{advice}, and raise its grace period:", lines[0]
    return f"{advice}; its stop_grace_period of {facts.grace_seconds:g} s is long enough.", ""


def _for_one_replica(context: _Context) -> Advice:
    advice = "Start the new task first"
    if context.facts.has_host_ports:
        advice += ", with ports of `mode: ingress`: two tasks cannot bind the same host port"
    if context.facts.shares_data:
        advice += ", if two tasks can safely share its volumes"
    return _update_config(context, advice, "order: start-first")


def _update_config(context: _Context, advice: str, setting: str) -> Advice:
    """Add a healthcheck if the orchestrator would otherwise stop the old task before the new one listens."""
    lines = f"deploy:\n  update_config:\n    {setting}"
    if context.facts.has_healthcheck or context.facts.awaits_listening:
        return f"{advice}:", lines
    healthcheck_advice, healthcheck = _healthcheck(context)
    return f"{advice}. {healthcheck_advice}", f"{lines}\n{healthcheck}".strip()


def _healthcheck(context: _Context, advice: str = "Add a healthcheck") -> Advice:
    facts = context.facts
    if facts.check is None:
        check = default_check(facts.target_port, speaks_http=facts.speaks_http)
        return f"{advice} (the image needs {check[0]}):", compose_lines(check)
    if not facts.check:
        problem = f"No program in the image can reach 127.0.0.1:{facts.target_port}"
        return f"{advice}. {problem}: install curl, or make the service listen on that address.", ""
    return f"{advice}:", compose_lines(facts.check)


class Cause(Enum):
    """Why a request was lost. Each member is (value, code, message, advice), or (value, code, skew cause).

    Programs match on the value and the code, so neither may change. Users read the message, after "N lost because".
    """

    code: str
    message: str
    advice: str | Callable[[_Context], Advice]
    skew: SkewCause | None

    def __new__(
        cls, value: str, code: str, what: str | SkewCause, advice: str | Callable[[_Context], Advice] = ""
    ) -> Cause:
        cause = object.__new__(cls)
        cause._value_, cause.code = value, code
        if isinstance(what, SkewCause):
            cause.skew, cause.message, cause.advice = what, what.message, f"{what.fix[0].upper()}{what.fix[1:]}."
        else:
            cause.skew, cause.message, cause.advice = None, what, advice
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
        lambda context: _update_config(context, "Replace one task at a time", "parallelism: 1"),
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
    STOPPED_BUSY = (
        "a task was stopped with requests in hand",
        "stopped-in-flight",
        "a task was stopped with in-flight requests",
        _for_shutdown,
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
        "Keep more tasks serving, with `order: start-first` or a lower `parallelism`. If database connections ran out,"
        " reserve some for the additional tasks.",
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


def advice_for_cause(cause: Cause, facts: ServiceFacts, max_latency: float, stale_seconds: float = 0.0) -> Advice:
    """Return the advice. `stale_seconds` is how long a proxy kept using a task after its shutdown began."""
    if isinstance(cause.advice, str):
        return cause.advice, ""
    return cause.advice(_Context(facts, max_latency, stale_seconds))
