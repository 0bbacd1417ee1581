"""When the tasks of a node count as moved, and what a drain records."""

from types import SimpleNamespace

import pytest

from pytest_swarm.cluster.services.evacuation import evacuated
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done
from tests.unit.pytest_swarm.memory_swarm import MemorySwarm, set_state

NO_NODE = "no suitable node (scheduling constraints not satisfied on 3 nodes)"


def task(service, node, state="running", desired="running", error=""):
    return {"ServiceID": service, "NodeID": node, "DesiredState": desired, "Status": {"State": state, "Err": error}}


LEFT = [task("web", "n", desired="shutdown"), task("db", "n", "shutdown", "shutdown")]
PINNED = task("db", "", "pending", error=NO_NODE)


@pytest.mark.parametrize(
    ("tasks", "stranded"),
    [
        pytest.param([task("web", "n")], None, id="the managers have not noticed"),
        pytest.param([*LEFT, task("web", "m", "ready", "ready")], None, id="in the restart delay"),
        pytest.param([*LEFT, task("web", "m"), task("db", "m")], set(), id="moved"),
        pytest.param([*LEFT, task("mail", "m", "starting")], set(), id="another node's service"),
        pytest.param([*LEFT, PINNED, task("web", "", "new")], None, id="not scheduled yet"),
        pytest.param([*LEFT, PINNED, task("web", "m", "starting")], {"db"}, id="its healthcheck may need db"),
    ],
)
def test_tasks_have_moved_when_they_run_or_no_node_fits(tasks, stranded):
    result = evacuated(tasks, "n")

    assert (result.value if isinstance(result, Done) else None) == stranded


@pytest.fixture
def place():
    """A swarm whose service db can run only on the node n."""

    def set_availability(name, availability, timeout):
        if availability == "drain":
            set_state(place.api.all_tasks[0], "shutdown")
            place.api.all_tasks.append(place.api.all_tasks[0] | PINNED | {"ID": "pending"})
        else:
            place.api.all_tasks.pop()
            place.api.replace_tasks("db", "running")
        return name

    with MemorySwarm() as place:
        place.nodes = [SimpleNamespace(name="n", is_down=True)]
        place.node_ids = lambda: {"n": "n"}
        place._set_availability = set_availability
        place.add("db")
        yield place


def test_a_drain_that_reactivates_its_node_records_what_had_to_stay(place):
    drain = place.drain("n", reactivate=True)

    assert (drain.name, drain.stranded) == ("drain n", ("db",))
    assert (place.operations, place.operations_in_progress) == ([drain], [])


def test_a_failed_drain_is_recorded(place):
    with pytest.raises(DeadlineExceeded):
        place.drain("n", timeout=0.05)

    assert [(drain.name, drain.has_failed) for drain in place.operations] == [("failed drain n", True)]
    assert place.operations_in_progress == []
