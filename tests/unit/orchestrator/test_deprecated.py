"""The scheduler functions that commit bcf1e54 exported still work."""

from orchestrator.control.scheduler.node_load import loads_of
from orchestrator.control.slots import new_task
from orchestrator.deprecated import admitted, explain, narrow_to_branch, rank, refused_by
from orchestrator.model.service import Placement
from tests.support.builders import Scene, make_node, make_running_task, make_spec


def test_the_steps_of_a_placement() -> None:
    scene = Scene([make_node(name, labels={"rack": name[0]}) for name in ("a1", "a2", "b1")])
    placement = Placement(constraints=("node.id!=b1",), spread=("node.labels.rack",))
    service = scene.create(make_spec("web", placement=placement))
    make_running_task(scene, service.id, "a1")
    task = new_task(service, 2, lambda: "web2")

    loads = loads_of(scene.state, scene.state.nodes.values())

    assert [load.node.id for load in admitted(loads, task)] == ["a1", "a2"]
    assert explain(loads[2:], task) == "no suitable node (scheduling constraints not satisfied on 1 node)"
    assert refused_by(loads[1], task) is None
    assert [load.node.id for load in narrow_to_branch(loads, task)] == ["b1"]
    assert min(loads[:2], key=lambda load: rank(load, task, scene.now)).node.id == "a2"
