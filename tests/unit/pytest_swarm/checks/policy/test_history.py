"""What the checker reads from a service's JSON."""

import dataclasses

import pytest

from pytest_swarm.checks.policy.history import revision_of
from pytest_swarm.cluster.services.service_spec import version_of_tasks
from tests.unit.pytest_swarm.checks.policy.histories import POLICY, revision


def spec(image="web:2", parallelism=2, placement=None, **fields):
    return {
        "TaskTemplate": {"ContainerSpec": {"Image": image}, "Placement": placement},
        "Mode": {"Replicated": {"Replicas": 3}},
        "UpdateConfig": {"Parallelism": parallelism},
        "RollbackConfig": {"Parallelism": parallelism + 10},
        **fields,
    }


def read(own=None, is_swarmd=False, **fields):
    return revision_of({"Spec": own or spec(), **fields}, 5.0, 6.0, is_swarmd=is_swarmd)


def test_a_service_that_was_never_updated():
    found = read()

    assert (found.time, found.read, found.replicas, found.state) == (5.0, 6.0, 3, "")
    assert found.version == version_of_tasks(spec()["TaskTemplate"])
    assert (found.previous_spec, found.previous_version, found.previous_policies) == ("", "", ())


@pytest.mark.parametrize(("state", "parallelism"), [("updating", 2), ("rollback_started", 12), ("rollback_paused", 12)])
def test_the_state_chooses_the_policy(state, parallelism):
    found = read(UpdateStatus={"State": state})

    assert (found.state, found.policy.parallelism) == (state, parallelism)


def test_the_previous_specification_is_recognised_with_both_its_policies():
    earlier = spec("web:1", parallelism=4)

    found = read(PreviousSpec=earlier)

    assert (found.previous_spec, found.previous_version) == (read(earlier).spec, read(earlier).version)
    assert found.previous_spec != found.spec
    assert [policy.parallelism for policy in found.previous_policies] == [4, 14]


def test_a_request_is_a_new_specification_or_a_new_update():
    assert read(UpdateStatus={"State": "completed"}).request == read().request
    assert read(UpdateStatus={"StartedAt": "later"}).request != read().request
    assert read(spec(parallelism=3)).request != read().request


def test_the_surroundings_are_the_ports_and_the_placement():
    assert read(spec("web:3")).surroundings == read().surroundings
    assert read(spec(EndpointSpec={"Ports": [{"PublishedPort": 80}]})).surroundings != read().surroundings
    assert read(spec(placement={"Constraints": ["node.role==worker"]})).surroundings != read().surroundings


@pytest.mark.parametrize(
    ("is_swarmd", "labels", "is_allowed"),
    [(True, None, True), (True, {"swarm.early-start": "off"}, False), (False, {}, False)],
)
def test_swarmd_may_start_early_unless_a_label_forbids_it(is_swarmd, labels, is_allowed):
    assert read(spec(Labels=labels), is_swarmd).allows_early_start is is_allowed


UPDATE = dataclasses.replace(POLICY, parallelism=2)
ROLLBACK = dataclasses.replace(POLICY, parallelism=3)
SKIPS = {
    "an update": ({}, {}, (UPDATE,)),
    "another version": ({}, {"previous_version": "x"}, ()),
    "no change": ({}, {"spec": "2"}, ()),
    "one change": ({}, {"previous_spec": "2"}, ()),
    "after a rollback": ({"state": "rollback_started"}, {}, (UPDATE, ROLLBACK)),
    "before a rollback": ({}, {"state": "rollback_started"}, (UPDATE, ROLLBACK)),
    "back to the previous specification": ({}, {"previous_spec": "1"}, (UPDATE, ROLLBACK)),
}


@pytest.mark.parametrize(("of_earlier", "of_later", "policies"), SKIPS.values(), ids=SKIPS)
def test_the_policies_of_a_specification_that_came_and_went_between_two_polls(of_earlier, of_later, policies):
    earlier = dataclasses.replace(revision(10.0, "b"), previous_spec="1", spec="2", **of_earlier)
    skipped = {"previous_spec": "3", "previous_version": "b", "previous_policies": (UPDATE, ROLLBACK)}
    later = dataclasses.replace(revision(20.0, "c"), **{"spec": "4", **skipped, **of_later})

    assert later.skipped_policies(earlier, "b") == policies
