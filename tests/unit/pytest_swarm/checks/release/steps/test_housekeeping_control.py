"""Deleted rows are housekeeping only if the application serves the same afterwards. The real crawler reads it."""

import contextlib
import itertools
from types import SimpleNamespace as Fake

import pytest

from pytest_swarm.analysis.audits.release.schema import VanishedRows
from pytest_swarm.analysis.audits.release.sweeps import SweepAudit
from pytest_swarm.checks.release.steps.housekeeping import step
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.stack.client.versions import CopyFailed
from tests.unit.pytest_swarm.checks.release.scripted_twins import ScriptedTwins, links_to

WIPE = VanishedRows(service="db", database="shop", table="sessions", before=50, after=0)


class RestartingTwins(ScriptedTwins):
    """Each start of the servers runs `site.on_start`."""

    @contextlib.contextmanager
    def running(self, state, on_stores):
        with super().running(state) as twin:
            yield twin._replace(
                site=Fake(data=Fake(migrate=self.site.migrate, migrate_again=lambda: None, running_tasks=list))
            )

    def restart(self, twin, state):
        self.site.on_start(self.requests[-1].data)
        return Fake(address="restarted")


@pytest.fixture
def control(monkeypatch):
    monkeypatch.setattr(step, "_AGEING_SECONDS", 0)

    def run(app, on_start, twin_failure="", loss=WIPE, migrate=None):
        times = itertools.count(1)
        site = Fake(patch=monkeypatch, app=app, on_start=on_start, data={"notes": [], "starts": 0})
        site.advance = lambda *_: next(times)
        site.twin_failure = lambda *_: twin_failure
        site.parts = ()
        site.migrate = migrate
        site.read_logs = site.write_line = lambda *_: None
        twins = RestartingTwins(site)
        twins.prepare()
        watch = Fake(housekeeping=[], of_users=[], deletions=lambda: [loss], housekeeping_in=lambda _: ["rows"])
        cluster = Fake(progress=Progress(None), limit_factor=1, confidential=set())
        stack = Fake(schema=Fake(watch=watch), cluster=cluster, why_untested=lambda _: None)
        stack.release = Fake(added={}, changes={})
        stack.load = Fake(workload=Fake(crawl=True))
        swept = Fake(stack=stack, stage=None, twins=twins, probes=Fake(tasks=Fake(files=None)), end_load=lambda: None)
        housekeeping = step.HousekeepingStep(swept)
        housekeeping.run()
        return watch.housekeeping, housekeeping.amend(SweepAudit()).limits

    return run


def notes(request):
    """Each user who signs in writes a note."""
    own = request.data["notes"]
    if request.path == "/" and request.data is not request.twin.data:
        own.append(f"/notes/{request.twin.users}")
    return links_to(*own[-1:]) if request.path == "/" else "A note" if request.path in own else 404


def test_rows_that_no_page_misses_are_housekeeping(control):
    assert control(notes, on_start=lambda data: None) == (["rows"], ())


def test_a_page_that_differs_at_each_start_does_not_speak_against_that(control):
    def app(request):
        return f"Started {'again ' * request.data['starts']}" if request.path == "/status" else links_to("/status")

    def count(data):
        data["starts"] += 1

    assert control(app, on_start=count) == (["rows"], ())


def test_a_stack_that_loses_its_users_data_at_each_start_is_not_excused(control):
    excused, (note,) = control(notes, on_start=lambda data: data["notes"].clear())

    assert excused == []
    assert "then lacks its users' data" in note


@pytest.mark.parametrize(("app", "twin_failure"), [(lambda _: 500, ""), (notes, "the disk is full")])
def test_nothing_is_excused_without_a_working_twin(control, app, twin_failure):
    excused, (note,) = control(app, on_start=lambda data: None, twin_failure=twin_failure)

    assert excused == []
    assert note.startswith("whether the old version deletes the lost rows too is unknown")


def test_a_few_lost_rows_stay_a_loss_if_the_release_fails_in_the_twin(control):
    def migrate():
        raise CopyFailed("the migration exited with status 1")

    one_row = VanishedRows(service="db", database="shop", table="notes", before=50, after=49)

    _, limits = control(notes, on_start=lambda data: None, loss=one_row, migrate=migrate)

    assert limits == ("whether users deleted the lost rows is unknown: the migration exited with status 1",)
