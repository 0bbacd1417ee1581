"""A fault excuses only the outages that several replicas could not have prevented."""

import math

import pytest

from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.checks.faults.expected_losses import LossEvidence, expected_losses
from pytest_swarm.checks.faults.redundancy import PlacedService, node_outages
from pytest_swarm.cluster.services.pins import confinement_of
from tests.unit.pytest_swarm.checks.faults.test_expected_losses import fault, request, task

PIN = "the constraint node.hostname == n4"
KILL = fault("n4", kills=True)
DRAIN = Operation.of(OperationKind.DRAIN, 10, 10, subject="n4")
AWAITED_DRAIN = Operation.of(OperationKind.DRAIN, 10, 30, subject="n4")


def replaced(*nodes, stopped=12.0, successor="n4"):
    old = [task(f"old{slot}", node, 0, stopped, slot=slot) for slot, node in enumerate(nodes)]
    return [*old, task("new", successor, 30)]


@pytest.mark.parametrize(
    ("service", "operation", "outage"),
    [
        (PlacedService("web", 2, PIN, replaced("n4", "n4")), KILL, (PIN, 33)),
        (PlacedService("web", 2, PIN, replaced("n4", "n4")), fault("n4"), (PIN, 33)),
        (PlacedService("web", 2, PIN, replaced("n4", "n4")), AWAITED_DRAIN, (PIN, 33)),
        (PlacedService("web", 2, PIN, replaced("n4", "n4")[:2]), KILL, (PIN, 50)),
        (PlacedService("web", 2, PIN, replaced("n4", "n4", stopped=math.inf)[:2]), KILL, (PIN, 23)),
        (PlacedService("db", 1, PIN, replaced("n4")), DRAIN, (PIN, 33)),
        (PlacedService("db", 1, "the constraint node.role == worker", replaced("n4", successor="n3")), DRAIN, ("", 33)),
        (PlacedService("db", 1, PIN, replaced("n4", stopped=10)), DRAIN, (PIN, 33)),
        (PlacedService("db", 1, PIN, replaced("n4", stopped=15)), DRAIN, (PIN, 33)),
        (PlacedService("web", 2, PIN, replaced("n4", "n4", stopped=29)), fault("n4"), (PIN, 33)),
        (PlacedService("web", 2, PIN, replaced("n4", "n4", stopped=30)), fault("n4"), None),
        (PlacedService("db", 1, PIN, replaced("n4", stopped=16)), DRAIN, None),
        (PlacedService("db", 1, PIN, replaced("n4")), KILL, None),
        (PlacedService("db", 1, PIN, replaced("n4")), AWAITED_DRAIN, None),
        (PlacedService("web", 2, "", replaced("n4", "n4")), KILL, None),
        (PlacedService("web", 2, PIN, replaced("n3", "n4")), KILL, None),
        (PlacedService("web", 2, PIN, replaced("n4", "n4")), fault("n3", kills=True), None),
        (PlacedService("web", 2, PIN, replaced("n4", "n4", stopped=math.inf)[:2]), fault("n4"), None),
        (PlacedService("web", 2, PIN, replaced("n4", "n4", stopped=31)), fault("n4"), None),
    ],
)
def test_which_outages_were_avoidable(service, operation, outage):
    found = [(each.confined_by, each.until) for each in node_outages(service, [operation], 50)]

    assert found == ([outage] if outage else [])


@pytest.mark.parametrize(("node", "reason"), [("n1", None), ("n4", "entry-node")])
def test_an_avoidable_outage_excuses_only_the_requests_to_its_node(node, reason):
    lost = request(15, node=node)
    evidence = LossEvidence(
        entries=[lost],
        operations=[KILL],
        node_names={"n1.address": "n1", "n4.address": "n4"},
        tasks=replaced("n4", "n4"),
        allowed_outages=[(10, 30)],
        own_faults=[],
        avoidable_outages=[(10, 33)],
    )

    assert expected_losses(evidence).get(lost.record.request_id) == reason


@pytest.mark.parametrize(
    ("constraint", "volume", "text"),
    [
        ("node.hostname == n4", None, PIN),
        ("node.hostname == n4", "data", "the volume data"),
        ("node.labels.stands-in-for-db1 == true", None, "the constraint on the host db1"),
        ("node.labels.stands-in-for-the-machine-with-uploads == true", "uploads", "the volume uploads"),
        ("node.role == worker", "data", "the constraint node.role == worker"),
        (None, "data", ""),
    ],
)
def test_what_confines_a_service_is_named_as_its_user_wrote_it(constraint, volume, text):
    mounts = [{"Type": "volume", "Source": volume}] if volume else []
    template = {"Placement": {"Constraints": [constraint] if constraint else []}, "ContainerSpec": {"Mounts": mounts}}

    assert confinement_of({"TaskTemplate": template}) == text
