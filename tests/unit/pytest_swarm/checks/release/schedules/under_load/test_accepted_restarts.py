"""What an accepted restart causes in the logs and the jobs neither fails a release nor warns."""

import pytest

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.task_lifetimes import Transition

REFUSED = "ConnectionRefusedError: [Errno 111] Connection refused"
ACCEPTED = "lost=0,jobs_failed=0,downtime.web=10s"


def release_with_a_restart(stack, budget, line, *, in_sweeps=False):
    """While web has no task, the worker logs the line and fails a job."""

    def restart():
        web = site.services["web"]
        web.transitions.append(Transition(0.0, "1", 1, "n1", "running", "running"))
        web.transitions.append(Transition(site.advance(2), "1", 1, "n1", "shutdown", "shutdown"))
        site.log = lambda state: [("worker", line)] if state is State.UPDATE or in_sweeps else []
        site.write_logs(State.UPDATE)
        site.enqueue(State.NEW, ["failed"])
        web.transitions.append(Transition(site.advance(1), "2", 1, "n1", "running", "running"))

    site = stack()
    return site.release(budget, in_update=restart)


def test_connection_errors_and_their_jobs_are_set_apart(stack):
    site = release_with_a_restart(stack, ACCEPTED, REFUSED)

    assert (site.audit.suspects, site.audit.problems) == ((), ())
    assert (site.audit.jobs.failed, site.audit.jobs.accepted) == (0, 1)


@pytest.mark.parametrize(
    ("budget", "line"),
    [("lost=0", REFUSED), ("lost=0,downtime.worker=10s", REFUSED), (ACCEPTED, "KeyError: 'address'")],
    ids=["not accepted", "another service", "another exception"],
)
def test_anything_else_is_still_reported(stack, budget, line):
    site = release_with_a_restart(stack, budget, line)

    assert [cell.example.text for cell in site.audit.suspects] == [line]
    assert site.audit.jobs.failed == 1


def test_connection_errors_that_go_on_fail_the_release(stack):
    site = release_with_a_restart(stack, ACCEPTED, REFUSED, in_sweeps=True)

    assert "errors_logged" in [verdict.key for verdict in site.result.broken]
