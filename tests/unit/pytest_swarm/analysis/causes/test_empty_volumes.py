"""A volume is blamed only if its copies differ, and the responses look like missing data."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.blame import blame_for_missing_files, blames_of
from pytest_swarm.analysis.causes.service_facts import TaskFacts
from pytest_swarm.analysis.volumes import EmptyVolume, VolumeCopy, empty_volumes
from tests.support.advice import advice_for_cause
from tests.unit.pytest_swarm.analysis.causes.scenes import NEW, OLD, Cases, loss_in
from tests.unit.pytest_swarm.analysis.losses import TWO

VOLUME = EmptyVolume("data", "n2", "n1", ("new",))
SERVED_BEFORE = [(1.0, "", "answered")]
SERVED_LATER = [*SERVED_BEFORE, (70.0, "", "answered")]
TWO_VERSIONS = {"old": TaskFacts(version=1), "new": TaskFacts(version=2)}
CASES = Cases(empty_volumes=(VOLUME,), stops={"old": TaskFacts(), "new": TaskFacts()}, at=60.0)
CASES.add(
    "moved",
    {"outcome": 500, "replicas": 1, "tasks": [OLD, NEW], "others": SERVED_BEFORE},
    Cause.EMPTY_VOLUME,
    same_files={"empty_volumes": ()},
    before_the_move={"at": 21.0},
    recovered={"others": SERVED_LATER},
    refused={"outcome": "refused", "stage": "connect"},
    proxy={"is_proxy": True},
    new_version={"stops": TWO_VERSIONS},
    new_database={"stops": TWO_VERSIONS, "harm_of_second_task": "is a database", "cause": Cause.EMPTY_VOLUME},
)
CASES.add(
    "replicas",
    {"outcome": 404, "others": SERVED_LATER},
    Cause.EMPTY_VOLUME,
    server_error={"outcome": 500, "others": SERVED_BEFORE},
    route_removed={"others": SERVED_BEFORE},
    version_skew={"skew": Cause.VERSIONS_CLASH},
)


@pytest.mark.parametrize(("settings", "cause", "is_shown"), CASES.values(), ids=CASES)
def test_the_volume_is_blamed_unless_something_refutes_it(settings, cause, is_shown):
    (blame,) = blames_of([loss_in(settings).run], {})

    assert (cause in [blame.cause, *(rival.cause for rival in blame.rivals.values())]) == is_shown


@pytest.mark.parametrize(
    ("settings", "is_blamed"),
    [({}, True), ({"others": []}, False), ({"outcome": 403}, False), ({"empty_volumes": (VOLUME,)}, False)],
    ids=["some replicas", "no replica", "another status", "a volume that the change created"],
)
def test_a_file_that_only_some_replicas_have_is_missing_before_the_change_too(settings, is_blamed):
    loss = loss_in({"at": 5.0, "outcome": 404, "empty_volumes": (replace(VOLUME, tasks=("other",)),)} | settings)

    assert bool(blame_for_missing_files([loss.entry], [loss.run])) == is_blamed


@pytest.mark.parametrize(("old", "new", "found"), [("a", "b", [VOLUME]), (None, "b", [VOLUME]), ("a", "a", [])])
def test_the_later_copy_is_the_empty_one_if_its_files_differ(old, new, found):
    copies = [VolumeCopy("n2", ("new",), 26.0, new), VolumeCopy("n1", ("old",), 0.0, old)]

    assert list(empty_volumes("data", copies, is_shared=False)) == found


@pytest.mark.parametrize(("is_shared", "remedy"), [(False, "Pin web to one node"), (True, "local only in the test")])
def test_a_remote_volume_needs_the_constraint_only_in_the_test(is_shared, remedy):
    facts = replace(TWO, empty_volumes=(replace(VOLUME, is_shared=is_shared),))

    advice, _ = advice_for_cause(Cause.EMPTY_VOLUME, facts, 1.0)

    assert "volume data: on n2, web lacks the files that it has on n1" in advice
    assert remedy in advice
