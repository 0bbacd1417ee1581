"""An observer takes part in the sweeps through its entry in the list alone."""

import contextlib

import pytest

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.changed_code import ChangedCodeAudit
from pytest_swarm.analysis.audits.release.observations import (
    Aspect,
    Example,
    Judgment,
    Row,
    Subject,
    failure,
    standing,
)
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.checks.release.observers.observer import SweepObserver
from pytest_swarm.checks.release.schedules.under_load import sweeps

SUBJECT = Subject(Aspect.FILE, "web")


@pytest.fixture
def release_with(stack, monkeypatch):
    def release(observer):
        monkeypatch.setattr(sweeps, "OBSERVERS", (*sweeps.OBSERVERS, observer))
        return stack().release()

    return release


def test_it_surrounds_each_state_and_is_closed(release_with):
    events = []

    class Watcher(SweepObserver):
        @contextlib.contextmanager
        def during(self, scene):
            yield
            events.append((scene.state, scene.site.address))

        def close(self):
            events.append("closed")

    release_with(Watcher)

    on_stack = [(state, "") for state in (State.OLD, State.MIGRATED, State.NEW)]
    assert list(dict.fromkeys(events)) == [*on_stack, (State.OLD_WORKERS, ""), (State.OLD_WEB, "copy:80"), "closed"]


@pytest.mark.parametrize(("failures", "judgment"), [(1, Judgment.SUSPECT), (99, Judgment.FAILED)])
def test_the_tasks_are_repeated_until_its_failure_is_decided(release_with, failures, judgment):
    left = iter(range(failures))

    class Sampler(SweepObserver):
        def after_attempt(self, attempt):
            yield Row(attempt.state, SUBJECT, attempts=1)
            if attempt.state is State.MIGRATED and next(left, None) is not None:
                yield failure(attempt.state, SUBJECT, "open", Example("has more open files"))

    (cell,) = [cell for cell in release_with(Sampler).audit.cells if cell.subject == SUBJECT]

    assert (cell.state, cell.judgment, cell.is_open) == (State.MIGRATED, judgment, False)


def test_its_error_leaves_only_that_state_untested(release_with):
    class Broken(SweepObserver):
        def after_attempt(self, attempt):
            if attempt.state is State.MIGRATED:
                raise RuntimeError("the node is gone")
            return ()

    audit = release_with(Broken).audit

    assert audit.untested == {State.MIGRATED: "the node is gone"}
    assert State.NEW in audit.states


def test_its_own_audit_joins_those_of_the_run(release_with):
    own = ChangedCodeAudit(files=())

    class Auditor(SweepObserver):
        def audits(self):
            return Audits(changed_code=own)

    assert release_with(Auditor).collected.changed_code is own


def test_a_disturbed_sweep_stays_in_the_table_and_does_not_count(stack, monkeypatch):
    site = stack()

    class Disturber(SweepObserver):
        def after_attempt(self, attempt):
            if attempt.state is State.NEW:
                site.cluster.operations.append(Operation("drain n2", site.advance(), site.advance()))
            return ()

    monkeypatch.setattr(sweeps, "OBSERVERS", (*sweeps.OBSERVERS, Disturber))
    rows = site.release().rows

    def has_swept(rows):
        return any(row.state is State.NEW and row.subject.task for row in rows)

    assert (has_swept(rows), has_swept(standing(rows))) == (True, False)
