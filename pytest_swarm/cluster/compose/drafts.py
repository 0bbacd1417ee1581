"""Converts a changed compose file to service specifications without touching the running services. Pure.

Only `docker stack deploy` knows what each key means. So it deploys a *draft* of each service, under another name and
without tasks or ports, and the draft's specification is then given back what was taken out.
"""

from __future__ import annotations

import copy

from pytest_swarm.cluster.compose.translation import Body
from pytest_swarm.cluster.services.pins import VOLUME_PIN
from pytest_swarm.cluster.services.service_spec import Spec, constraints_of, ports_of, without_empty
from pytest_swarm.runtime.nested import lookup


def draft_body(body: Body) -> Body:
    """Return a service that starts no task and occupies no port."""
    kept = {key: value for key, value in body.items() if key != "ports"}
    return {**kept, "deploy": {**(body.get("deploy") or {}), "mode": "replicated", "replicas": 0}}


def from_draft(draft: Spec, draft_name: str, name: str, body: Body, old: Spec | None) -> Spec:
    """Return the specification of the service `name`: `old` itself if the file does not change the service."""
    spec = copy.deepcopy(draft)
    spec["Name"] = draft["Name"].removesuffix(draft_name) + name
    spec["Mode"] = _mode(body)
    spec["EndpointSpec"] = {
        **(spec.get("EndpointSpec") or {}),
        "Ports": [_port(port) for port in body.get("ports") or ()],
    }
    template = spec["TaskTemplate"]
    for network in template.get("Networks") or ():
        network["Aliases"] = [name if alias == draft_name else alias for alias in network.get("Aliases") or ()]
    if old is None:
        return spec
    template["ForceUpdate"] = old["TaskTemplate"].get("ForceUpdate", 0)
    if _comparable(spec) == _comparable(old):
        return old
    if ports_of(spec) == ports_of(old):  # another order of the same ports would replace the tasks
        spec["EndpointSpec"]["Ports"] = lookup(old, "EndpointSpec.Ports") or []
    if _pins(old) and not _pins(spec):  # the service's data is still on that node
        template["Placement"] = {**(template.get("Placement") or {}), "Constraints": constraints_of(spec) + _pins(old)}
    return spec


def _mode(body: Body) -> Spec:
    mode = lookup(body, "deploy.mode")
    replicas = lookup(body, "deploy.replicas")
    count = 1 if replicas is None else int(replicas)
    modes: dict[str, Spec] = {
        "global": {"Global": {}},
        "global-job": {"GlobalJob": {}},
        "replicated-job": {"ReplicatedJob": {"MaxConcurrent": count, "TotalCompletions": count}},
    }
    return modes.get(mode, {"Replicated": {"Replicas": count}})


def _port(port: Body) -> Spec:
    published = {"PublishedPort": int(port["published"])} if port.get("published") else {}
    how = {"Protocol": port.get("protocol") or "tcp", "PublishMode": port.get("mode") or "ingress"}
    return {"TargetPort": int(port["target"]), **published, **how}


def _pins(spec: Spec) -> list[str]:
    return [constraint for constraint in constraints_of(spec) if VOLUME_PIN in constraint]


def _comparable(spec: Spec) -> object:
    """Return what the user's file decides. Pins to a volume's node are ours, and depend on the other services."""
    template = spec["TaskTemplate"]
    own = [constraint for constraint in constraints_of(spec) if VOLUME_PIN not in constraint]
    template = {**template, "Placement": {**(template.get("Placement") or {}), "Constraints": own}}
    endpoint = lookup(spec, "EndpointSpec.Mode") or "vip", ports_of(spec)
    return without_empty({**spec, "TaskTemplate": template, "EndpointSpec": None}), list(spec["Mode"]), endpoint
