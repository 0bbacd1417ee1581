"""The order of the steps after the load, their two lanes, and the waits that a release test cannot share."""

import random
import threading

import pytest

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.observers.order import Asset, Ordered, in_order
from pytest_swarm.checks.release.observers.registry import OBSERVERS
from pytest_swarm.checks.release.schedules.under_load.lanes import Lanes
from pytest_swarm.checks.release.steps.registry import STEPS
from pytest_swarm.runtime.background import in_background
from pytest_swarm.runtime.waiting import NotYet, wait_until
from pytest_swarm.verdict.model import Safety
from tests.unit.pytest_swarm.checks.release.scripted_twins import links_to

SECONDS = 10


def step(run=lambda: None, judge=lambda: None, **declared):
    members = {"uses_only_twins": False, "prepare": lambda _: None, "run": lambda _: run(), "judge": lambda _: judge()}
    return type("Step", (Ordered,), members | declared)()


@pytest.mark.parametrize(
    ("members", "chain"),
    [
        (STEPS, "MixesStep WorkerStopsStep LateWritesStep RehearsalStep ExperimentsStep"),
        (STEPS, "WorkerStopsStep WitnessStep RehearsalStep"),
        (STEPS, "WorkerStopsStep Tracer RehearsalStep"),
        (STEPS, "MixesStep CrawlStep ShutdownStep"),
        (STEPS, "CrawlStep Tracer ExperimentsStep"),
        (OBSERVERS, "StackLogs BackgroundWork EffectsObserver"),
    ],
)
def test_the_order_follows_from_the_declarations_and_not_from_the_list(members, chain):
    for seed in range(20):
        names = [kind.__name__ for kind in in_order(random.Random(seed).sample(members, len(members)))]

        assert [name for name in names if name in chain.split()] == chain.split()


def test_members_that_spoil_each_others_needs_are_refused():
    both = {"needs": {Asset.LEDGER}, "disturbs": {Asset.LEDGER}}

    with pytest.raises(ValueError, match="wait for each other"):
        in_order([type(step(**both)), type(step(**both))])


def test_both_lanes_run_at_once_and_only_the_stacks_lane_judges():
    both_run = threading.Barrier(2, timeout=SECONDS)
    events = []
    on_twins = step(
        both_run.wait, lambda: events.append(threading.current_thread()), uses_only_twins=True, provides={Asset.CRAWLS}
    )
    last = step(lambda: events.append("last"), needs={Asset.CRAWLS}, disturbs={Asset.OBSERVERS})

    Lanes([step(both_run.wait), on_twins, last]).run(lambda: events.append("observers ended"))

    assert events == [threading.current_thread(), "observers ended", "last"]


def test_a_step_waits_for_the_other_lane_only_where_it_asks():
    has_begun = threading.Event()
    events = []

    def crawl():
        has_begun.set()
        lanes.wait_for(Asset.MIXES)
        events.append("crawl")

    mixes = step(lambda: events.append(has_begun.wait(SECONDS)), provides={Asset.MIXES})
    lanes = Lanes([mixes, step(crawl, uses_only_twins=True, awaits={Asset.MIXES})])
    lanes.run(list)

    assert events == [True, "crawl"]


def test_an_interruption_ends_the_waits_of_the_twins_and_lets_them_clean_up():
    events = []

    def start_twin():
        try:
            wait_until(lambda: NotYet("it is starting"), what="a twin", timeout=600, interval=0.001)
        finally:
            events.append("removed")

    def interrupt():
        raise KeyboardInterrupt

    crawl = step(lambda: in_background(start_twin, "twin").result(), uses_only_twins=True)
    later = step(lambda: events.append("began"), uses_only_twins=True)
    with pytest.raises(KeyboardInterrupt):
        Lanes([step(interrupt), crawl, later]).run(list)

    assert events == ["removed"]


def test_an_error_on_the_twins_is_not_lost():
    with pytest.raises(ZeroDivisionError):
        Lanes([step(), step(lambda: 1 / 0, uses_only_twins=True)]).run(list)


def test_the_twins_steps_stay_beside_the_measured_lane():
    assert [kind.__name__ for kind in STEPS if kind.uses_only_twins] == [
        "CrawlStep",
        "ShutdownStep",
        "HousekeepingStep",
    ]


@pytest.mark.parametrize(("fate", "seconds"), [("finished", 4.8), ("unknown", 13.2)])
def test_the_waits_from_the_baseline_to_the_last_mix_do_not_grow(stack, fate, seconds):
    """The clock is virtual, so the sum is the same on any machine. Raise it only for a wait that cannot be shared."""
    site = stack(baseline=4.0, jobs=lambda _: [fate], app=lambda _: links_to("/about")).release()

    assert site.rollout is not Safety.UNSAFE
    assert set(site.twins.started) == {State.OLD, State.MIGRATED, State.NEW}
    assert 4.0 < site.waited <= seconds
