"""What a loss can be put down to, and what prevents it: advice that changes something, by what was measured. Pure."""

from __future__ import annotations

import math
from enum import Enum

from pytest_swarm.analysis.healthchecks import lines_of, untried_check
from pytest_swarm.analysis.proxies import NGINX, NGINX_FASTCGI, Proxy, traefik_label
from pytest_swarm.analysis.service_facts import ServiceFacts


class Cause(Enum):
    """What a loss is put down to."""

    NODE_DIED = "a node died"
    TASK_KILLED = "the test killed a task"
    FAULT = "the test had a fault in force"
    ONE_REPLICA = "the only replica was stopped before the next one served"
    ALL_REPLICAS = "all replicas were stopped before the next ones served"
    NO_TASK_LEFT = "the service had no task left"
    PROXY = "the proxy in front asked a task that was gone"
    STOPPED_BUSY = "a task was stopped with requests in hand"
    CLOSED_IDLE = "a kept connection was closed just when a request was sent on it"
    NOT_LISTENING = "a new task got requests before it listened"
    BACKLOG_FULL = "a running task did not accept connections in time"
    HEALTHY_TOO_EARLY = "a new task got requests before it could serve, though its healthcheck had passed"
    OLD_VERSION_BROKEN = "the old version failed once the new one had begun"
    NEW_VERSION_TOO_EARLY = "the new version failed as long as the old one still ran"
    VERSIONS_CLASH = "the old and the new version did not go together while both ran"
    NEW_VERSION_BROKEN = "the new version answers with errors"
    BOTH_VERSIONS_BROKEN = "both versions failed once the new one had begun"
    NO_WAY_BACK = "the old version failed on what the new version had left"
    SESSION_UNKNOWN = "one version did not know the sessions of the other"
    SESSION_GONE = "another task did not know the session"
    LOGIN_ASKED = "the new version asks for a login"
    FILE_UNKNOWN = "a page named a file that the version which was asked does not have"
    OVERLOADED = "the service had too much to do while its tasks were replaced"
    OWN_FAILURE = "the service failed by itself"
    UNEXPLAINED = "the cause is not known"


ABOUT_VERSIONS = {
    Cause.OLD_VERSION_BROKEN: "Add first, remove one release later: let the new version keep what the old one reads.",
    Cause.NEW_VERSION_TOO_EARLY: "Let the new version do without what only it brings until the old one is gone.",
    Cause.VERSIONS_CLASH: "Let each read what the other writes, or give what is stored a name with its version in it.",
    Cause.NEW_VERSION_BROKEN: "Its own log says more: `docker service logs`.",
    Cause.BOTH_VERSIONS_BROKEN: "What it changed as it began suits neither: see what it did to the data they share.",
    Cause.NO_WAY_BACK: "Add first, remove one release later: until then the old version can still come back.",
    Cause.SESSION_UNKNOWN: "Sign sessions with a key that both versions read from a secret, or keep them in a store.",
    Cause.SESSION_GONE: "Sign sessions with a key that all tasks read from a secret, or keep them in a store.",
    Cause.LOGIN_ASKED: "If that is meant, ask for a page without one, or send a session with --header 'Cookie: ...'.",
    Cause.FILE_UNKNOWN: "Keep the files of the last release beside the new ones, or in a place that both use.",
}
"""What helps against two versions that do not go together."""


def advice_on(cause: Cause, facts: ServiceFacts, slowest: float, late: float = 0.0) -> tuple[str, str]:
    """Return what to do about it, and the lines for the compose file, or for that of the proxy.

    `slowest` is the longest time that a request is known to need, in seconds; `late` for how long the proxy went on.
    """
    if cause is Cause.PROXY:
        return _on_proxy(facts, late)
    if cause is Cause.STOPPED_BUSY:
        return _on_stopping(facts, slowest)
    if cause in (Cause.ONE_REPLICA, Cause.ALL_REPLICAS):
        return _on_replacing(cause, facts)
    if cause in (Cause.NOT_LISTENING, Cause.HEALTHY_TOO_EARLY):
        return _on_starting(cause, facts)
    if cause in ABOUT_VERSIONS:
        return ABOUT_VERSIONS[cause], ""
    return {
        Cause.CLOSED_IDLE: ("The service never got it: let clients send it again, as browsers do.", ""),
        Cause.BACKLOG_FULL: (
            "Connection attempts are dropped when a server stalls and its listen backlog is full. Raise the backlog"
            " (Python's http.server has 5), and check whether the task was paused, blocked or short of CPU.",
            "",
        ),
        Cause.NO_TASK_LEFT: ("It was removed, or scaled to zero, while clients still asked for it.", ""),
        Cause.NODE_DIED: ("Requests in hand die with their node; more replicas on other nodes keep the rest.", ""),
        Cause.TASK_KILLED: ("Requests in hand die with their task; more replicas keep the rest.", ""),
        Cause.FAULT: ("The same change without the fault shows what the service loses by itself.", ""),
        Cause.OVERLOADED: (
            "Let more tasks serve meanwhile, with `order: start-first` or a smaller `parallelism`. If connections to a"
            " database ran out, leave some for the tasks that come in addition.",
            "",
        ),
        Cause.OWN_FAILURE: ("Its own log says more: `docker service logs`.", ""),
        Cause.UNEXPLAINED: ("The stories of the requests say what was seen.", ""),
    }[cause]


def _on_proxy(facts: ServiceFacts, late: float) -> tuple[str, str]:
    """What this proxy has to be told, after what it did."""
    title = facts.proxy.title if facts.proxy else "The proxy"
    went_on = f"{title} went on for {late:.1f} s after a task had been told to stop. " if late else ""
    if facts.proxy is None:
        return (
            f"{went_on}Let the proxy ask for the service's name again and again, and try another task when one refuses."
            " nginx does so where the name is in a variable:",
            _lines_for(NGINX, facts),
        )
    return f"{went_on}{facts.proxy.advice}", _lines_for(facts.proxy, facts)


def _lines_for(proxy: Proxy, facts: ServiceFacts) -> str:
    if proxy is NGINX and not facts.speaks_http:
        proxy = NGINX_FASTCGI
    return proxy.lines.format(
        name=facts.name,
        port=facts.target_port,
        label=traefik_label(facts.proxy_version, facts.labels),
        # With its label, Traefik drops a service that has no address of its own.
        endpoint="  endpoint_mode: vip\n" if facts.is_dnsrr else "",
    )


def _on_stopping(facts: ServiceFacts, slowest: float) -> tuple[str, str]:
    """More time helps only who has too little of it; the others end although they have time."""
    needed = math.ceil(2 * slowest)
    lines = [f"stop_grace_period: {needed}s"] if needed > facts.grace_seconds else []
    server = facts.server
    if server is not None and (server.signal != facts.stop_signal or server.setting):
        advice = f"{server.title} finishes its requests only when it gets {server.signal}"
        if server.setting:
            advice += f", with {server.setting.format(seconds=needed)}"
        if server.signal != facts.stop_signal:
            lines.insert(0, f"stop_signal: {server.signal}")
        return f"{advice}{':' if lines else '.'}", "\n".join(lines)
    finish = f"Let the service finish its requests when it gets {facts.stop_signal}"
    if facts.is_behind_shell:
        finish = f"A shell starts the service and does not pass {facts.stop_signal} on: use `exec` there. {finish}"
    if lines:
        return f"{finish}, and give it the time:", lines[0]
    return f"{finish}: the {facts.grace_seconds:g} s that it has (stop_grace_period) are enough.", ""


def _on_replacing(cause: Cause, facts: ServiceFacts) -> tuple[str, str]:
    """An orchestrator that does not wait until the new task listens ends the old one too early all the same."""
    if cause is Cause.ONE_REPLICA:
        advice, lines = "Start the new task first", "deploy:\n  update_config:\n    order: start-first"
        if facts.has_host_ports:
            advice += ", with ports of `mode: ingress`: two tasks cannot have the same port of a node"
        if facts.shares_data:
            advice += ", if two of them may use its volumes at once"
    else:
        advice, lines = "Replace one at a time", "deploy:\n  update_config:\n    parallelism: 1"
    if facts.has_healthcheck or facts.awaits_listening:
        return f"{advice}:", lines
    say_when, healthcheck = _on_starting(Cause.NOT_LISTENING, facts)
    return f"{advice}. {say_when}", f"{lines}\n{healthcheck}".strip()


def _on_starting(cause: Cause, facts: ServiceFacts) -> tuple[str, str]:
    advice = "Say when a task can serve"
    if cause is Cause.HEALTHY_TOO_EARLY:
        advice = "Let the healthcheck ask for what clients ask for, so that it fails until the task can serve"
    if facts.check is None:
        check = untried_check(facts.target_port, speaks_http=facts.speaks_http)
        return f"{advice} (its image needs {check[0]}):", lines_of(check)
    if not facts.check:
        missing = f"No program in its image gets an answer from 127.0.0.1:{facts.target_port}"
        return f"{advice}, with a healthcheck. {missing}: add curl, or let the service listen there.", ""
    return f"{advice}:", lines_of(facts.check)
