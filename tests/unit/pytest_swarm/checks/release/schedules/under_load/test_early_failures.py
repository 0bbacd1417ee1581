"""A new route's failures on the old version are no losses."""

from pytest_swarm.analysis.audits.release.sweeps import EarlyFailure
from pytest_swarm.analysis.guards import Control, LoadOutput
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.checks.release.probes.locust.early_failures import without_early_failures
from swarm_loadgen.record import ClientRecord
from swarm_loadgen.user_file.reports import TaskError

OPERATIONS = [Operation("update", 10, 20), Operation("rollback", 30, 40)]
EARLY = [EarlyFailure(route="GET /new", status=404), EarlyFailure(route="GET /new", location="f.py:3")]


def failed(moment, path="/new", status=404):
    return ClientRecord("", "", moment, 0.0, path=path, request_class="http-error", status=status, finished=moment)


def test_they_count_only_while_the_new_version_serves_alone():
    counted = [failed(25), failed(15, status=502), failed(15, path="/other")]
    errors = tuple(TaskError(moment, "f.py:3", "", "KeyError", "", "", False) for moment in (15, 25, 35))
    output = LoadOutput([failed(5), failed(15), failed(35), *counted], 6, 0, Control.of([]), task_errors=errors)

    left = without_early_failures(output, EARLY, OPERATIONS)

    assert (left.records, left.requested, left.task_errors) == (counted, 3, errors[1:2])
