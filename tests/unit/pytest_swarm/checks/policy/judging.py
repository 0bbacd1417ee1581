"""Judges a fabricated history, and builds the operations that disturb it."""

import dataclasses
import math

from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.checks.policy.checker import check_history


def findings(observed, *operations, **fields):
    """Return the rule of each violation, and then each untested rule with a question mark."""
    policy = check_history(dataclasses.replace(observed, **fields), operations)
    return [*(violation.rule for violation in policy.violations), *(f"{rule}?" for rule in policy.untested)]


def kill(node, started, finished=math.inf):
    return Operation.of(OperationKind.FAULT, started, finished, subject=f"{node} killed", killed=(node,))
