"""The steps of a release under a load, whichever method takes them."""

import contextlib
import types
from unittest import mock

import pytest

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.release import ReleaseAudit, SameCode, combined
from pytest_swarm.cluster.faults.fault import Fault, Kind
from pytest_swarm.stack import under_load
from pytest_swarm.stack.release import MigrationFailed
from pytest_swarm.stack.stack import Stack
from tests.unit.pytest_swarm.memory_swarm import MemorySwarm


class FakeLoad:
    is_open_ended = True
    has_passed = False

    def __init__(self, swarm, service):
        self.swarm = swarm
        self.service = service
        self.seen = []
        self.releases = {}
        self.swept = []

    def complete_baseline(self):
        pass

    def add_release(self, audit):
        self.releases[audit] = None

    def on_state(self, release, state):
        self.swept.append((state, *(operation.name for operation in self.swarm.operations)))
        return self.has_passed

    def accepts_downtime(self, service):
        return False

    def codes(self):
        return [finding.code for finding in combined([audit() for audit in self.releases]).findings()]

    @contextlib.contextmanager
    def observing(self, what):
        earlier = len(self.swarm.operations)
        yield
        self.seen.append((what, *(operation.name for operation in self.swarm.operations[earlier:])))

    def during_state(self, state):
        return self.observing(f"locks and rows of the {state}" if state.is_step else "table use")


@pytest.fixture
def stack(monkeypatch):
    monkeypatch.setattr(under_load, "AFTER_SECONDS", 0.2)
    with MemorySwarm() as swarm:
        yield Stack(
            "shop", {"web": swarm.add("web"), "migrate": swarm.add("migrate", restart="none", state="complete")}
        )


@pytest.fixture
def running(stack):
    swarm = stack["web"].cluster
    swarm.running_loads.append(FakeLoad(swarm, stack["web"]))
    return swarm.running_loads[0]


@pytest.mark.parametrize("is_stepwise", [False, True])
def test_the_migration_is_watched_and_each_version_serves_alone(stack, running, is_stepwise):
    running.swarm.api.next_states = ["complete"]
    if is_stepwise:
        release = stack.prepare_release("shop:2")
        release.migrate()
        release.update()
    else:
        release = stack.release("shop:2")
    release.rollback()

    migration, update, rollback = running.swarm.operations
    assert running.seen == [("locks and rows of the migration", "migration"), ("table use",)]
    assert min(update.started - migration.finished, rollback.started - update.finished) > 0.19
    assert running.codes() == []
    assert [entry for entry in running.swept if entry[0] != "old" or len(entry) == 1] == [
        ("old",),
        ("migrated", "migration"),
        ("new", "migration", "update"),
        ("rolled-back", "migration", "update", "rollback"),
    ]


@pytest.mark.parametrize("has_other_passed", [False, True])
def test_the_pause_ends_when_the_sweeps_of_all_loads_have_passed(stack, running, monkeypatch, has_other_passed):
    other = FakeLoad(running.swarm, running.service)
    running.swarm.running_loads.append(other)
    running.has_passed = True
    other.has_passed = has_other_passed
    running.swarm.api.next_states = ["complete"]
    pauses = []
    monkeypatch.setattr(under_load, "time", types.SimpleNamespace(monotonic=lambda: 1.0, sleep=pauses.append))

    stack.release("shop:2")

    assert bool(pauses) is not has_other_passed


def test_a_fault_during_the_update_begins_after_its_submission_and_ends_before_its_sweep(stack, running):
    swarm = running.swarm
    seen = []

    def inject():
        seen.append((stack["web"].inspect()["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"], len(swarm.operations)))
        return Fault(mock.Mock(), Kind.KILLED, "n1 killed", [], lambda: seen.append(running.swept[-1]))

    stack.release(update={"web": "shop:2"}, during=inject)

    assert seen == [("shop:2", 0), ("old",)]
    assert running.swept[-1] == ("new", "update")


def test_a_fault_that_would_never_be_injected_is_refused(stack, running):
    stack["web"].cluster.api.next_states = ["complete"]

    with pytest.raises(ValueError, match="during= needs a release that updates a service"):
        stack.release(update={"migrate": "shop:2"}, during=print)
    with pytest.raises(ValueError, match="during"):
        stack.release("shop:2", during="kill_leader")


def test_a_hold_that_one_replica_cannot_split_is_reported(stack, running):
    stack.release(update={"web": "shop:2"}, hold=0.01)

    assert "nothing-held" in running.codes()


def test_without_a_load_such_a_hold_is_a_warning(stack):
    stack["web"].cluster.api.next_states = ["complete"]

    with pytest.warns(UserWarning, match="hold mixed no versions of web"):
        stack.release("shop:2", hold=0.01)


def test_a_skipped_migration_reaches_the_load_until_a_later_release_runs_it(stack, running):
    stack.release(update={"web": "shop:2"})

    assert running.seen == [("locks and rows of the update", "update")]
    assert running.codes() == ["migration-not-run"]

    running.swarm.api.next_states = ["complete"]
    stack.release(update={"migrate": "shop:2"})

    assert running.codes() == []


def test_a_load_with_a_fixed_end_gets_no_pause_and_says_so(stack, running):
    running.is_open_ended = False
    running.swarm.api.next_states = ["complete"]

    stack.release("shop:2")

    assert "alone" not in str(running.swarm.progress.durations.steps)
    assert running.codes() == ["no-pause"]


def test_a_failed_migration_is_in_the_audit(stack, running):
    running.swarm.api.next_states = ["failed"]

    with pytest.raises(MigrationFailed):
        stack.release("shop:2")

    assert [bool(run.failure) for audit in running.releases for run in audit().migrations] == [True]


@pytest.mark.parametrize(("mount", "codes"), [("/code", ["code-hidden"]), ("", [])])
def test_a_mount_that_hides_the_new_code_leaves_a_load_unproven(mount, codes):
    audits = Audits(release=ReleaseAudit(same_code=(SameCode("web", mount),)))

    assert [doubt.code for doubt in audits.doubts()] == codes
