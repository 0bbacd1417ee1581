"""A node that goes down without an injected fault makes a run invalid."""

import math

import pytest

from pytest_swarm.analysis.node_failures import NodeDown, unplanned_failures
from pytest_swarm.analysis.phases import Operation


@pytest.mark.parametrize(
    ("operation", "is_planned"),
    [
        (Operation("update", 90, 110), False),
        (Operation("n2 killed", 90, math.inf, is_fault=True), True),
        (Operation("n2 killed", 85, 95, is_fault=True), True),
        (Operation("n2 killed", 10, 20, is_fault=True), False),
        (Operation("n2 killed", 101, 110, is_fault=True), False),
    ],
)
def test_only_a_recent_fault_explains_a_node_that_is_down(operation, is_planned):
    findings = unplanned_failures([NodeDown(100, "n2")], [operation])

    expected = [] if is_planned else [("node-went-down", "invalid", {"nodes": "n2"})]
    assert [(finding.code, finding.severity, finding.params) for finding in findings] == expected
