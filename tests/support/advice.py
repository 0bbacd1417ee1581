"""Renders the advice for a cause without a run."""

from __future__ import annotations

from pytest_swarm.analysis.causes import fixes
from pytest_swarm.analysis.causes.advice import Cause, settings_for
from pytest_swarm.analysis.causes.advice_context import AdviceContext
from pytest_swarm.analysis.causes.service_facts import ServiceFacts
from pytest_swarm.analysis.causes.stops import Stop


def advice_for_cause(
    cause: Cause, facts: ServiceFacts, max_latency: float, stale_seconds: float = 0.0, stop: Stop | None = None
) -> tuple[str, str]:
    """Return the advice, and the settings of its first fix in the service's form.

    `stale_seconds` is how long a proxy kept using a task after its shutdown began.
    """
    advice, settings = settings_for(cause, AdviceContext(facts, max_latency, stale_seconds, stop or Stop()))
    return advice, fixes.render(fixes.for_service(fixes.preferred(settings), "", facts.form))
