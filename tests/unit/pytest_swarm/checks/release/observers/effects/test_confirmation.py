"""Workers that rightly skip rows pass, and lost or repeated effects fail, for each of several seeds."""

import pytest

from pytest_swarm.analysis.audits.release.jobs import DOUBLED, DROPPED, MISSING
from pytest_swarm.analysis.audits.release.observations import Judgment
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.observers.effects.confirmation import Confirmation
from pytest_swarm.stack.client.versions import CopyFailed
from tests.unit.pytest_swarm.checks.release.observers.effects.simulated_release import SimulatedRelease, one_invoice

SEEDS = range(2)


def skips(share):
    """The effects are counted only if the control's first rows have all got theirs."""
    return lambda release: int(len(release.orders) < 10 or release.random.random() >= share)


def skips_every(number):
    return lambda release: int(len(release.orders) % number > 0)


def once_per_customer(release):
    """The share of known customers grows with the data."""
    return skips(min(len(release.orders) / 150, 0.95))(release)


def merges_neighbours(release):
    """Two waiting jobs of one customer get one invoice."""
    has_backlog = release.backlog is not None or release.state is State.WORKER_STOP
    return skips(release.position / 30 if has_backlog else 0)(release)


def batches_of(size):
    return lambda release: int(len(release.orders) % size == 0)


def one_batch_per_poll(release):
    return int(not release.backlog and release.position % 2 == 0)


def loses(state, positions, otherwise=one_invoice):
    return lambda release: 0 if release.state is state and release.position in positions else otherwise(release)


def in_both(worker, **options):
    return {"old": worker, "new": worker, **options}


def redelivered(release):
    return 45 * (release.state is State.WORKER_STOP and release.position < 3)


def new_servers_ask_for_half(release):
    return skips(0.5 * release.state.versions.is_web_new)(release)


CORRECT = {
    "every 60th is free": in_both(skips_every(60)),
    "rare skips": in_both(skips(1 / 60)),
    "a filter": in_both(skips(0.1)),
    "a filter behind a backlog": in_both(skips(0.1), job_seconds=1),
    "rare skips and redeliveries": in_both(skips(1 / 40), delay=redelivered),
    "deduplication": in_both(once_per_customer),
    "deduplication in a backlog": in_both(merges_neighbours),
    "new batches": {"new": batches_of(5)},
    "new batches by time": {"new": one_batch_per_poll},
    "fewer skips": {"old": skips(0.15)},
    "fewer jobs": in_both(new_servers_ask_for_half),
    "rare repetitions": in_both(lambda release: 1 + (release.random.random() < 0.03)),
}
FAULTY = {
    "half": ({"new": skips_every(2)}, State.NEW, DROPPED),
    "a random third": ({"new": skips(1 / 3)}, State.NEW, DROPPED),
    "a tenth": ({"new": skips_every(10)}, State.NEW, DROPPED),
    "half instead of a few": ({"old": skips(1 / 30), "new": skips(0.5)}, State.NEW, DROPPED),
    "twice": ({"new": lambda _: 2}, State.NEW, DOUBLED),
    "one job at each stop": ({"new": loses(State.WORKER_STOP, [0])}, State.WORKER_STOP, MISSING),
    "a stop beside rare skips": (
        in_both(loses(State.WORKER_STOP, range(7), skips(1 / 30))),
        State.WORKER_STOP,
        MISSING,
    ),
    "a mix": ({"old": loses(State.OLD_WORKERS, range(99))}, State.OLD_WORKERS, MISSING),
    "a mix behind a backlog": ({"new": loses(State.OLD_WEB, range(99)), "job_seconds": 1}, State.OLD_WEB, MISSING),
    "the update": ({"old": loses(State.UPDATE, range(4))}, State.UPDATE, MISSING),
    "the migration": ({"old": lambda release: int(release.state is State.OLD)}, State.MIGRATED, MISSING),
}


@pytest.mark.integration
@pytest.mark.parametrize("name", CORRECT)
def test_a_correct_release_passes(monkeypatch, name):
    releases = (SimulatedRelease(monkeypatch, seed, **CORRECT[name]).run() for seed in SEEDS)

    assert [release.failed for release in releases if release.failed or release.count.lost] == []


@pytest.mark.integration
@pytest.mark.parametrize("name", FAULTY)
def test_a_fault_fails_in_its_state(monkeypatch, name):
    workers, *cell = FAULTY[name]

    for seed in SEEDS:
        assert tuple(cell) in SimulatedRelease(monkeypatch, seed, **workers).run().failed


def test_nothing_is_repeated_without_a_missing_effect(monkeypatch):
    release = SimulatedRelease(monkeypatch, 0).run()

    assert (release.effects.rounds, release.warns) == ([], False)


def test_a_skip_that_the_old_version_has_too_is_no_warning(monkeypatch):
    assert not SimulatedRelease(monkeypatch, 0, **in_both(skips_every(60))).run().warns


def test_a_single_loss_that_does_not_recur_only_warns(monkeypatch):
    release = SimulatedRelease(monkeypatch, 0, old=loses(State.UPDATE, [3])).run()

    assert (release.failed, release.warns) == (set(), True)


def test_nothing_fails_without_its_control(monkeypatch):
    release = SimulatedRelease(monkeypatch, 0, new=skips_every(2))
    set_up = release.set_up

    def without_old_workers(state):
        if state is State.OLD_WORKERS:
            raise CopyFailed("the copy exited")
        return set_up(state)

    release.set_up = without_old_workers
    with pytest.raises(CopyFailed):
        release.run()

    cells = Confirmation(release.effects, release.rates).cells()
    assert [cell.judgment for cell in cells if cell.symptom == DROPPED] == [Judgment.SUSPECT]


def test_effects_that_were_ahead_only_once_need_two_rounds(monkeypatch):
    release = SimulatedRelease(monkeypatch, 0, new=lambda each: 1 + (each.state is State.NEW and each.backlog is None))

    assert (release.run().failed, len(release.effects.rounds)) == (set(), 2)


def test_the_jobs_of_the_last_round_are_not_missing_because_their_worker_is_asleep(monkeypatch):
    def asleep_in_rounds(release):
        return 0 if release.backlog is None else 10

    release = SimulatedRelease(monkeypatch, 0, old=loses(State.UPDATE, [3]), delay=asleep_in_rounds).run()

    assert release.count.rows - release.count.done == 1
