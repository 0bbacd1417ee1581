"""Which of the requests that are sent during a migration count as lost, and why."""

import threading

import pytest

from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.load_settings.routes import RouteSettings
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.checks.release.schedules.side_by_side import migration_load
from pytest_swarm.checks.release.schedules.side_by_side.migration_load import MigrationLoad, causes_of
from pytest_swarm.runtime import clock
from pytest_swarm.stack.client.messages import Response

ROUTES = [RouteSettings(path=path, name=path) for path in ("/orders", "/broken")]


@pytest.fixture
def migrate(monkeypatch):
    """Return the load of a migration during which one request for /orders gets a status. /broken always fails."""
    monkeypatch.setattr(migration_load, "_INTERVAL_SECONDS", 0.001)

    def run(status):
        statuses = iter([200, status])
        is_done = threading.Event()

        def send(request):
            own = next(statuses, None) if request.path == "/orders" else 500
            if own is None:
                is_done.set()
            return Response(200 if own is None else own, "", clock.now(), clock.now())

        load = MigrationLoad(send, ROUTES)
        started = clock.now()
        with load.running():
            assert is_done.wait(30)
        return load, [Operation.of(OperationKind.MIGRATION, started, clock.now())]

    return run


@pytest.mark.parametrize(("status", "lost"), [(200, 0), (401, 0), (500, 1), (0, 1)])
def test_only_an_outage_of_a_route_that_has_worked_is_a_loss(migrate, status, lost):
    load, operations = migrate(status)

    assert load.ledger(operations).lost == lost


def test_without_a_migration_step_the_requests_are_only_measured(migrate):
    load, _ = migrate(500)

    assert (load.ledger([]).lost, load.latencies().lost) == (0, 1)


@pytest.mark.parametrize(("status", "cause"), [(500, Cause.OLD_VERSION_MIGRATED), (503, Cause.DURING_MIGRATION)])
def test_a_loss_has_the_cause_of_the_same_failure_in_a_combination(migrate, status, cause):
    load, operations = migrate(status)

    (found,) = causes_of(load.ledger(operations), {("GET", "/orders", 500): Cause.OLD_VERSION_MIGRATED})

    assert found.cause is cause
