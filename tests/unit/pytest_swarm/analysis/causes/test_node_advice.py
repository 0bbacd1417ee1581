"""The losses of a killed or a drained node name what it took away, with a fix that fits."""

import dataclasses
import math

import pytest

from pytest_swarm.analysis.causes.causes import Cause, find_causes
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.phases import Operation, split_into_phases
from pytest_swarm.analysis.task_lifetimes import TaskLifetime
from tests.unit.pytest_swarm.analysis.losses import NEW, OLD, OTHER, TWO, UPDATE
from tests.unit.pytest_swarm.books import record

WEB = dataclasses.replace(TWO, name="web", full_name="shop_web", replicas=1)
DRAIN = Operation("drain n2", 20.0, 40.0)


def killed(*stranded):
    return Operation("n2 killed", 20.0, 40.0, is_fault=True, killed=("n2",), stranded=stranded)


def causes_of(operations, facts, lives=(OLD, NEW), lost_at=(25.1,), served_at=(0.0, 60.0)):
    records = [record(number, at=at) for number, at in enumerate(served_at)]
    for number, at in enumerate(lost_at, 10):
        records.append(dataclasses.replace(record(number, "refused", at=at), stage="connect"))
    return find_causes(balance(records, [], split_into_phases(0.0, 61.0, operations), len(records)), lives, facts)


@pytest.mark.parametrize(
    ("facts", "fix"),
    [
        ({}, "Run a second replica of web, on another node."),
        ({"replicas": 2}, "Spread the replicas of web"),
        ({"harm_of_second_task": "is a database"}, "Do not just add replicas to web: it is a database."),
        ({"shares_data": True}, "Do not just add replicas to web: it keeps data in a volume of its node."),
    ],
)
def test_the_fix_for_a_dead_node_fits_the_service(facts, fix):
    (found,) = causes_of([killed("shop_beat", "shop_web")], dataclasses.replace(WEB, **facts))

    assert found.advice.startswith(f"The test killed n2, and no other node ran beat or web. {fix}")
    assert found.advice.count("beat") == 1


def test_with_replicas_elsewhere_none_are_recommended():
    (found,) = causes_of([killed()], dataclasses.replace(WEB, replicas=2), [OLD, OTHER])

    assert found.advice.startswith("The test killed n2. ")
    assert "replica" not in found.advice


def test_the_outage_of_a_dead_node_lasts_until_its_service_is_back():
    lives = [TaskLifetime(1, 0.0, 30.0), TaskLifetime(1, 44.0, math.inf)]

    found = causes_of([killed("shop_web")], WEB, lives, lost_at=(25.0, 42.0, 50.0), served_at=(0.0, 46.0, 60.0))

    assert [loss.record.scheduled for loss in found[0].losses] == [25.0, 42.0]
    assert [each.cause is Cause.NODE_DIED for each in found] == [True, False]


@pytest.mark.parametrize(
    ("operations", "fix"),
    [
        ([DRAIN], "Run a second replica of web"),
        ([Operation("update", 5.0, 10.0), DRAIN], "Run a second replica of web"),
        ([dataclasses.replace(DRAIN, stranded=("shop_web",))], "web can run only on n2"),
        ([Operation("drain n2", 5.0, 10.0), UPDATE], "Start the new task first"),
    ],
)
def test_only_the_gap_of_an_update_gets_an_update_order(operations, fix):
    (found,) = causes_of(operations, WEB)

    assert found.cause is Cause.ONE_REPLICA
    assert fix in found.advice
    assert ("start-first" in found.lines) is (UPDATE in operations)
