"""Placement constraints: `node.labels.zone==east` and the like, parsed and matched.

Grammar, keys and error texts follow swarmkit's `manager/constraint/constraint.go`.
"""

import ipaddress
import re
from collections.abc import Sequence
from functools import lru_cache

from msgspec import Struct

from orchestrator.model.errors import BadConstraint
from orchestrator.model.labels import Labels
from orchestrator.model.node import Availability, Node, NodeState
from orchestrator.model.service import TaskSpec

_KEY = re.compile(r"[a-z_][a-z0-9\-_.]+", re.IGNORECASE)
_VALUE = re.compile(r"[a-z0-9:\-_\s.*()?+\[\]\\^$|/]+", re.IGNORECASE)

_CACHE_SIZE = 4096
"""Size of the parse cache: every node is matched against the same few constraints."""

NODE_LABEL = "node.labels."
ENGINE_LABEL = "engine.labels."


class Constraint(Struct, frozen=True):
    """One parsed constraint. `equal` is False for `!=`."""

    key: str
    equal: bool
    value: str


@lru_cache(_CACHE_SIZE)
def parse_constraint(text: str) -> Constraint:
    """Parse one constraint. Raises `BadConstraint` with swarmkit's message."""
    for operator in ("==", "!="):
        key, found, value = text.partition(operator)
        if not found:
            continue
        key, value = key.strip(), value.strip()
        if not _KEY.fullmatch(key):
            raise BadConstraint(f"key '{key}' is invalid")
        if not _VALUE.fullmatch(value):
            raise BadConstraint(f"value '{value}' is invalid")
        return Constraint(key, operator == "==", value)
    raise BadConstraint("constraint expected one operator from ==, !=")


def parse_constraints(texts: Sequence[str]) -> tuple[Constraint, ...]:
    """Parse a placement's constraints. Raises `BadConstraint` for the first invalid one."""
    return tuple(parse_constraint(text) for text in texts)


def node_matches(node: Node, texts: Sequence[str]) -> bool:
    """Whether the node meets all constraints. No node meets one with an unknown key, as in swarm mode."""
    return all(_matches(node, constraint) for constraint in parse_constraints(texts))


def node_is_eligible(node: Node | None, spec: TaskSpec) -> bool:
    """Whether the node is eligible for the spec: it exists, is not drained, and meets the constraints."""
    if node is None or node.evicts_tasks:
        return False
    return spec.placement is None or node_matches(node, spec.placement.constraints)


def node_may_keep(node: Node | None, spec: TaskSpec) -> bool:
    """Whether a task with this spec may stay on its node. Relabelling a paused node evicts no task."""
    if node is not None and node.spec.availability is Availability.PAUSE and not node.evicts_tasks:
        return True
    return node_is_eligible(node, spec)


def node_can_run(node: Node | None, spec: TaskSpec) -> bool:
    """Whether the node is eligible for the spec and is not down."""
    return node is not None and node.state is not NodeState.DOWN and node_is_eligible(node, spec)


def _matches(node: Node, constraint: Constraint) -> bool:
    key = constraint.key.lower()
    if key == "node.ip":
        return _matches_address(node.address, constraint)
    if key.startswith(NODE_LABEL):
        return _compare(_label(node.spec.labels, constraint.key[len(NODE_LABEL) :]), constraint)
    if key.startswith(ENGINE_LABEL):
        return _compare(_label(node.description.engine_labels, constraint.key[len(ENGINE_LABEL) :]), constraint)
    attributes = {
        "node.id": node.id,
        "node.hostname": node.description.hostname,
        "node.role": node.role.value,
        "node.platform.os": node.description.os,
        "node.platform.arch": node.description.architecture,
    }
    return key in attributes and _compare(attributes[key], constraint)


def _compare(actual: str, constraint: Constraint) -> bool:
    return (actual.lower() == constraint.value.lower()) is constraint.equal


def _label(labels: Labels, name: str) -> str:
    return dict(labels).get(name, "")


def _matches_address(address: str, constraint: Constraint) -> bool:
    try:
        inside = ipaddress.ip_address(address) in ipaddress.ip_network(constraint.value, strict=False)
    except ValueError:
        # The value is not an address: swarmkit rejects the node, for both `==` and `!=`.
        return False
    return inside is constraint.equal
