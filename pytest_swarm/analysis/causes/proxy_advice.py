"""The fix for a proxy's routes: the first that is not yet applied, and that this proxy and kernel can apply. Pure."""

from __future__ import annotations

import json
import math
import re

from msgspec import structs

from pytest_swarm.analysis.causes import fixes
from pytest_swarm.analysis.causes.advice_context import AdviceContext
from pytest_swarm.analysis.causes.fixes import Advice, Fix, Form
from pytest_swarm.analysis.causes.keep_alive_race import retry_advice
from pytest_swarm.analysis.causes.proxies import NGINX, NGINX_OTHER_PROTOCOL, TRAEFIK, traefik_label
from pytest_swarm.analysis.causes.service_facts import ServiceFacts
from pytest_swarm.analysis.causes.start_advice import for_missing_healthcheck, with_healthcheck

_MIN_PAUSE_SECONDS = 10
_REFRESH_MARGIN_SECONDS = 5
_OWN_PAUSE = re.compile(r"trap 'sleep (\d+); kill ")
_WRAPPER_WORDS = 4
_ROUTER = re.compile(r"traefik\.http\.routers\.[^.]+")
_DIAL_TIMEOUT = "--serversTransport.forwardingTimeouts.dialTimeout=1s"
_VIRTUAL_IP = Fix("deploy.endpoint_mode", "vip")


def for_stale_upstream(context: AdviceContext) -> Advice:
    facts = context.facts
    title = facts.proxy.title if facts.proxy else "The proxy"
    if facts.is_removed:
        return f"{title} kept routing to {facts.name} after its removal. Update the proxy's routes first.", []
    advice, settings = _change_of_proxy(facts)
    if not context.stale_seconds:
        return advice, settings
    observed = f"{title} kept routing to a task for {context.stale_seconds:.1f} s after its shutdown began"
    if facts.routing.provider == "docker":
        return f"{observed}. {advice}", settings  # it routes to a container until its exit, so no pause helps
    if facts.has_stale_upstreams and not _will_catch_up(context):
        return f"{observed}, and still did so at the end. {advice}", settings
    pause_advice, pause = _pause(context)
    if settings:
        alternative = [structs.replace(fix, is_alternative=True) for fix in pause]
        return f"{observed}. {pause_advice}. Or change the proxy. {advice}", [*settings, *alternative]
    return with_healthcheck(context, f"{observed}. {advice} {pause_advice}", pause)


def for_marked_upstream(context: AdviceContext) -> Advice:
    facts = context.facts
    advice = "After a failure, it rejected requests although a task was running."
    if facts.routing.has_checks is False:
        return f"{advice} Its configuration already has no checks of {facts.name}: read its log for the reason.", []
    change = facts.proxy.without_checks if facts.proxy else "turn off the proxy's own checks"
    advice += f" Leave the checks of {facts.name} to the swarm: {change}."
    if facts.has_healthcheck:
        return advice, []
    healthcheck_advice, healthcheck = for_missing_healthcheck(context)
    return f"{advice} {healthcheck_advice}", healthcheck


def for_keep_alive_race(context: AdviceContext) -> Advice:
    facts = context.facts
    if not (facts.is_proxied and facts.proxy and facts.proxy.without_keep_alive):
        return retry_advice(is_of_locust_file=context.is_of_locust_file)
    kept = f"{facts.proxy.title} kept a connection to a stopping task of {facts.name}, which closed it"
    return f"{kept}. Make it connect for each request: {facts.proxy.without_keep_alive}.", []


def _will_catch_up(context: AdviceContext) -> bool:
    """Whether the load may have ended before the proxy's next lookup."""
    refresh = context.facts.routing.refresh_seconds
    return bool(refresh) and context.stale_seconds <= refresh + 1


def _change_of_proxy(facts: ServiceFacts) -> Advice:
    proxy = facts.proxy
    if proxy is TRAEFIK:
        return _change_of_traefik(facts)
    if facts.routing.has_usual_fix:
        return "It already resolves the name every second.", []
    if proxy is None or not proxy.lines:
        advice = proxy.advice if proxy else "Make the proxy re-resolve the service's name, and retry on another task."
        if facts.is_dnsrr and not facts.routing.finds_tasks:
            return f"{advice} A virtual IP needs no new lookup:", [_VIRTUAL_IP]
        return advice, []
    advice = proxy.advice
    template = proxy.lines
    protocol = facts.routing.protocol if facts.speaks_http else "fastcgi"
    if proxy is NGINX and (facts.routing.refresh_seconds or not facts.has_stale_upstreams):
        advice = "Make nginx resolve the service's own name, every second:"
    if proxy is NGINX and protocol:
        template = NGINX_OTHER_PROTOCOL
    return advice, [Fix(instruction=template.format(name=facts.name, port=facts.target_port, protocol=protocol))]


def _change_of_traefik(facts: ServiceFacts) -> Advice:
    routing = facts.routing
    if routing.provider == "docker":
        return _retries_of_traefik(facts)
    if routing.provider == "file":
        return f"In Traefik's file, route to the virtual IP of {facts.name}, or add a retry middleware.", []
    label = traefik_label(facts.proxy_version, facts.labels)
    if routing.has_usual_fix:
        return "The label that routes to the virtual IP is already set.", []
    setting = fixes.labels(label, "true")
    # With this label, Traefik drops a service that has no virtual IP.
    return TRAEFIK.advice, [_VIRTUAL_IP, setting] if facts.is_dnsrr else [setting]


def _retries_of_traefik(facts: ServiceFacts) -> Advice:
    advice = "Its Docker provider routes to a container until that exits or is unhealthy"
    labels = facts.container_labels
    routers = sorted({found[0] for found in map(_ROUTER.match, labels) if found})
    if facts.routing.has_usual_fix:
        advice += ", and a retry is already set"
    if facts.routing.has_usual_fix or not routers:
        return f"{advice}. On the stop signal, fail the healthcheck first, and serve until Traefik has noticed.", []
    retry = f"{facts.name}-retry"
    added = {f"traefik.http.middlewares.{retry}.retry.attempts": "4"}
    for router in routers:
        middlewares = filter(None, [labels.get(f"{router}.middlewares"), retry])
        added[f"{router}.middlewares"] = ",".join(middlewares)
    settings = [Fix("labels", dict(added)), Fix(instruction=f"# and in Traefik's command: {_DIAL_TIMEOUT}")]
    return f"{advice}. Retry on another container, with a short timeout for one that is gone:", settings


def _pause(context: AdviceContext) -> Advice:
    """Return a sentence without its full stop, and the wrapper that delays the stop signal."""
    facts = context.facts
    task = facts.newest
    refresh = facts.routing.refresh_seconds
    # A stop falls anywhere between two of the proxy's lookups, so on average a run shows half of their interval.
    needed = max(refresh, context.stale_seconds) + _REFRESH_MARGIN_SECONDS if refresh else 2 * context.stale_seconds
    seconds = max(_MIN_PAUSE_SECONDS, math.ceil(needed))
    entrypoint = task.entrypoint
    grace = math.ceil(task.grace_seconds) + seconds
    if own := _OWN_PAUSE.search(" ".join(entrypoint[:_WRAPPER_WORDS])):
        if int(own[1]) >= seconds:
            return f"The new version already pauses for {own[1]} s before its stop signal", []
        entrypoint = entrypoint[_WRAPPER_WORDS:]
    advice = f"A pause of {seconds} s before the server's stop signal, within a longer grace period, covers the delay"
    if not facts.has_shell:
        is_long = fixes.exceeds_stop_first_limit([fixes.stop_grace_period(grace)])
        return f"{advice} ({fixes.STOP_FIRST_LIMIT})" if is_long else advice, []
    signal = task.signal.removeprefix("SIG")
    option = "" if signal in ("TERM", "INT") else f"-{signal} "  # a shell's background job ignores SIGINT
    script = f"trap 'sleep {seconds}; kill {option}$!; wait $!; exit $?' {signal}; \"$@\" & wait $!"
    wrapper = ["/bin/sh", "-c", script, "sh"]
    setting = fixes.entrypoint([*wrapper, *entrypoint])
    if not facts.can_print(entrypoint):
        words = json.dumps(wrapper).replace("$", "$$" if facts.form is Form.COMPOSE else "$")
        setting = Fix(instruction=f"# as the entrypoint, followed by the words of the present command: {words}")
    return advice, [setting, fixes.stop_grace_period(grace)]
