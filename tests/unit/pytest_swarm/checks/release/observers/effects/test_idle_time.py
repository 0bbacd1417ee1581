"""Rows count as unrequested only after the workers have had time for the last requests' jobs."""

from types import SimpleNamespace as Fake

from tests.unit.pytest_swarm.checks.release.observers.effects.simulated_release import SimulatedRelease


def test_the_jobs_of_a_sleeping_worker_are_not_those_of_a_scheduler(monkeypatch):
    release = SimulatedRelease(monkeypatch, seed=0, delay=lambda _: 5)
    release.effects._tables.activity = {"invoices": Fake(added=release.invoices)}
    release.order()
    scheduled = release.time + 25
    release.invoices.append(scheduled)

    assert release.effects.idle(30) == {"invoices": [scheduled]}
