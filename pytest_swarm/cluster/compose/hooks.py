"""Turns what Docker Compose runs before a service into one-shot services, which a swarm can run. Pure."""

from __future__ import annotations

import copy

from pytest_swarm.cluster.compose.translation import COMPLETED, Body, awaited_services, note, word_set
from pytest_swarm.runtime.nested import lookup

_STEP = "-pre-start-"
_INHERITED = word_set("configs dns dns_search extra_hosts secrets volumes working_dir")
_WITH_IMAGE = word_set("build image user")


def with_one_shots(model: Body) -> tuple[Body, list[str]]:
    """Return the model with a service for each `pre_start` step and for each job that a service awaits, and notes."""
    jobs = model.get("jobs") or {}
    awaited = awaited_services(model)
    steps = []
    services = {name: body for name, body in jobs.items() if name in awaited}
    for name, declared in (model.get("services") or {}).items():
        body = services[name] = dict(declared)
        for number, step in enumerate(body.pop("pre_start", None) or (), 1):
            steps.append(f"{name}{_STEP}{number}")
            services[steps[-1]] = copy.deepcopy(_step_service(step, body))  # later stages edit it in place
            body["depends_on"] = {**(body.get("depends_on") or {}), steps[-1]: {"condition": COMPLETED}}
    notes = note("docker stack deploy has no pre_start; here its steps become one-shot services: {}", steps)
    skipped = [name for name in jobs if name not in awaited]
    notes += note("these jobs do not run: {}; if one migrates, make it the release's migration command", skipped)
    return {**model, "services": services, "jobs": None}, notes


def owner_of(service: str) -> str:
    """Return the service that a `pre_start` step belongs to. Any other service is its own owner."""
    return service.rpartition(_STEP)[0] or service


def _step_service(step: Body, owner: Body) -> Body:
    inherited = _INHERITED if step.get("image") else _INHERITED | _WITH_IMAGE
    return {
        **{key: value for key, value in owner.items() if key in inherited},
        "depends_on": owner.get("depends_on"),
        "networks": dict.fromkeys(owner.get("networks") or ["default"]),  # without the owner's aliases
        "deploy": {"placement": lookup(owner, "deploy.placement")},
        "healthcheck": {"disable": True},
        **{key: value for key, value in step.items() if value is not None},
        "environment": {**(owner.get("environment") or {}), **(step.get("environment") or {})},
    }
