"""The jobs of all brokers stay apart, and a broker that was not watched throughout is reported."""

from types import SimpleNamespace as Fake
from unittest import mock

import pytest

from pytest_swarm.checks.release.observers.jobs.brokers import watch
from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import Fate, Job
from pytest_swarm.checks.release.observers.jobs.brokers.recognition import RABBITMQ, REDIS
from pytest_swarm.checks.release.observers.jobs.brokers.states import QueueName, QueueState
from pytest_swarm.checks.release.observers.jobs.brokers.watch import Brokers
from pytest_swarm.stack.database.container_access import Unreadable

API = object()
JOB = Job(1, 1, "mail", Fate.FINISHED, 1.0)
GROWING = QueueState(2, has_grown=True, is_consumed=False)


def container(service, product=None, number=1):
    broker = product and Fake(product=product, title="")
    return Fake(service=service, id=f"{service}.{number}", api=API, processes=lambda: broker)


def probe_of(own):
    return mock.Mock(container=own, jobs={1: JOB}, is_running=True, request=lambda _: Fake(is_full=False))


@pytest.fixture
def watching(monkeypatch):
    """Return a function that begins a period. Each broker has one job, and one queue."""
    watches = {}

    def watch_of(own, *_):
        watches[own.service] = mock.Mock(probe=probe_of(own), passwords=["correct-horse-battery"])
        watches[own.service].read.return_value = [("mail", GROWING)]
        return watches[own.service]

    def begin(*containers):
        monkeypatch.setattr(watch, "stack_containers", lambda *_: containers)
        brokers.begin_period()
        return brokers, watches

    monkeypatch.setattr(watch, "stack_services", lambda *_: [])
    monkeypatch.setattr(watch, "broker_among", lambda broker: broker)
    monkeypatch.setattr(watch, "RedisWatch", watch_of)
    monkeypatch.setattr(watch, "RabbitWatch", watch_of)
    tables = mock.Mock(problems={}, reached_limits=[], queues=list, refreshed=list)
    brokers = Brokers(Fake(nodes=[Fake(client=Fake(api=API))], confidential=set()), "shop", tables)
    return begin


def test_a_broker_is_watched_once_through_all_periods(watching):
    containers = container("web"), container("redis", REDIS), container("rabbit", RABBITMQ)
    watching(*containers)
    brokers, watches = watching(*containers)

    assert (brokers.services, set(brokers.pushing), brokers.problems) == ({"redis", "rabbit"}, {"rabbit"}, {})
    assert brokers.queues() == {QueueName(name, "mail"): GROWING for name in ("redis", "rabbit")}
    assert [each.begin_period.call_count for each in watches.values()] == [2, 2]


def test_a_restart_is_a_gap_and_leaves_each_job_its_own_number(watching):
    brokers, _ = watching(container("redis", REDIS))
    brokers.tables.refreshed = lambda: [probe_of(container("db"))]
    before = brokers.jobs()

    watching(container("redis", REDIS, number=2))

    after = brokers.jobs()
    assert set(before) < set(after)
    assert len({job.number for _, job in after}) == 3
    assert all(job.origin == job.number for _, job in after)
    assert "it has restarted" in brokers.problems["redis"]


def test_a_probe_that_has_ended_is_replaced(watching):
    brokers, watches = watching(container("redis", REDIS))
    watches["redis"].probe.is_running = False

    watching(container("redis", REDIS))

    assert watches["redis"].probe.is_running
    assert brokers.problems == {}


def test_an_unknown_broker_and_an_unreadable_table_are_gaps(watching):
    brokers, _ = watching(container("events", "Kafka"))
    brokers.tables.problems["db"] = "no permission"

    assert brokers.problems["events"].startswith("it runs Kafka")
    assert brokers.problems["db"] == "no permission"


def test_a_failed_read_stays_a_gap_without_the_password_and_spares_the_other_brokers(watching):
    brokers, watches = watching(container("first", REDIS), container("second", REDIS))
    watches["first"].read.side_effect = [Unreadable("refused correct-horse-battery"), Unreadable("timed out"), []]

    assert [list(brokers.queues()) for _ in range(3)] == [[QueueName("second", "mail")]] * 3
    assert brokers.problems["first"].startswith("refused")
    assert "horse" not in brokers.problems["first"]


def test_too_many_jobs_are_a_gap_and_a_reached_limit(watching):
    brokers, watches = watching(container("redis", REDIS))
    watches["redis"].probe.request = lambda _: Fake(is_full=True)

    brokers.jobs()

    assert list(brokers.problems) == ["redis"]
    assert brokers.reached_limits == ["redis has too many jobs; lower the load"]
