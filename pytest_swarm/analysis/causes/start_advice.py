"""The update order and the healthcheck that a service still lacks. Pure."""

from __future__ import annotations

import shlex
from collections.abc import Sequence

from pytest_swarm.analysis.causes import fixes
from pytest_swarm.analysis.causes.advice_context import AdviceContext
from pytest_swarm.analysis.causes.fixes import Advice, Fix
from pytest_swarm.analysis.causes.healthchecks import STORE_CHECKS, combined, default_check, requested_paths
from pytest_swarm.analysis.causes.service_facts import ServiceFacts


def for_one_replica(context: AdviceContext) -> Advice:
    facts = context.facts
    if facts.harm_of_second_task:
        return _for_single_instance(facts)
    sections = ["update_config"] if facts.order != "start-first" else []
    if facts.rollback_order == "stop-first":
        sections.append("rollback_config")
    if not sections:
        return "The order start-first is already set, but did not apply to this stop. Run a second replica.", []
    advice = "Start the new task first"
    if facts.order == "start-first":
        advice = "Updates already start the new task first. Do so in a rollback too"
    if facts.has_host_ports:
        advice += ", with ports of `mode: ingress`: two tasks cannot bind the same host port"
    if facts.shares_data:
        advice += ", if two tasks can safely share its volumes"
    return with_healthcheck(context, advice, list(map(fixes.start_first, sections)))


def _for_single_instance(facts: ServiceFacts) -> Advice:
    """No update policy avoids this downtime without a worse harm."""
    change = f"the change that restarted it ({', '.join(facts.changed_settings)})"
    return (
        f"Keep one task at a time: {facts.name} {facts.harm_of_second_task}. Let its clients reconnect and retry, or "
        f"accept {change if facts.changed_settings else 'its restart'} with the budget key downtime."
    ), []


def for_all_replicas(context: AdviceContext) -> Advice:
    if 1 in (context.facts.replicas, context.facts.parallelism):
        return for_one_replica(context)
    return with_healthcheck(context, "Replace one task at a time", [fixes.update_config("parallelism", 1)])


def for_proxy_down(context: AdviceContext) -> Advice:
    return for_all_replicas(context) if context.facts.was_replaced else ("Read the proxy's saved log.", [])


def for_overload(context: AdviceContext) -> Advice:
    facts = context.facts
    if facts.harm_of_second_task:
        return _for_single_instance(facts)
    remedies = ["the order start-first"] if facts.order != "start-first" else []
    remedies.append("more replicas" if facts.parallelism == 1 else "a lower parallelism")
    return (
        f"Keep more tasks serving, with {' or '.join(remedies)}. If database connections ran out, reserve some for the"
        " additional tasks."
    ), []


def with_healthcheck(context: AdviceContext, advice: str, settings: Sequence[Fix]) -> Advice:
    """End the sentence, and add a missing healthcheck: the next run would otherwise ask for it."""
    facts = context.facts
    if not settings:
        return f"{advice}.", []
    if facts.has_healthcheck or (facts.awaits_listening and not facts.check):
        return f"{advice}:", settings
    healthcheck_advice, healthcheck = for_missing_healthcheck(context)
    if facts.awaits_listening:
        healthcheck_advice = "Docker's swarm mode does not wait until a task listens, so add a healthcheck too:"
    return f"{advice}. {healthcheck_advice}", [*settings, *healthcheck]


def for_missing_healthcheck(context: AdviceContext) -> Advice:
    facts = context.facts
    if facts.check is None:
        check = default_check(facts.target_port, facts.served_path, speaks_http=facts.speaks_http)
        return f"Add a healthcheck (not tried in a task; the image needs {check[0]}):", [fixes.healthcheck(check)]
    if not facts.check:
        problem = f"No check that was tried in a task reached 127.0.0.1:{facts.target_port}"
        return f"Add a healthcheck. {problem}: install curl or nc, or let the service listen there.", []
    return "Add a healthcheck:", [fixes.healthcheck(facts.check)]


def for_errors_at_start(context: AdviceContext) -> Advice:
    """The task was already listening, so a check that only connects would pass too early."""
    check = context.facts.check
    if check and not requested_paths(check) and check not in STORE_CHECKS.values():
        return (
            "Add a healthcheck of a route that fails until the task is ready. No program in the image got a quick"
            " success from a failed route without a login, so add such a route, or install curl."
        ), []
    return for_missing_healthcheck(context)


def for_weak_healthcheck(context: AdviceContext) -> Advice:
    """The existing check stays a part of the new one, which therefore cannot be weaker."""
    facts = context.facts
    existing = facts.newest.healthcheck
    paths = requested_paths(facts.check or ())
    if not (facts.check and paths):
        return "Make the existing healthcheck fail until the task can serve what clients request.", []
    if paths[0] in requested_paths(existing):
        return f"The healthcheck already requests {paths[0]}. Make that route fail until the whole task is ready.", []
    advice = f"Make the healthcheck also request {paths[0]}"
    if not (facts.has_shell and existing):
        return f"{advice}.", []
    if not facts.can_print(existing):
        return f"{advice}:", [Fix(instruction=f"# append to its test, in a shell: && {shlex.join(facts.check)}")]
    return f"{advice}:", [fixes.healthcheck(combined(existing, facts.check))]
