"""`pre_start` steps and jobs either run as one-shot services or are named in a note."""

from __future__ import annotations

from pathlib import Path

from pytest_swarm.cluster.compose.compose_files import Merged
from pytest_swarm.cluster.compose.hooks import with_one_shots
from pytest_swarm.cluster.compose.plan import StackPlan, plan_stack
from pytest_swarm.cluster.compose.translation import COMPLETED, Body, awaited_services, translate
from pytest_swarm.stack.members import planned_members
from pytest_swarm.stack.release_plan import ReleaseRequest, new_images


def plan(**model: Body) -> StackPlan:
    expanded, notes = with_one_shots(model)
    configuration, ignored = translate(expanded, {})
    depends_on = {name: body.get("depends_on") or {} for name, body in expanded["services"].items()}
    merged = Merged(
        configuration,
        project="shop",
        notes=(*notes, *ignored),
        depends_on=depends_on,
        awaited=awaited_services(expanded),
    )
    return plan_stack("shop", merged, "ingress")


def test_steps_run_in_order_between_the_dependencies_and_the_service(tmp_path: Path) -> None:
    web = {
        "build": {"context": str(tmp_path)},
        "user": "app",
        "ports": [{"target": 80}],
        "environment": {"A": "1", "B": "1"},
        "networks": {"default": {"aliases": ["www"]}},
        "depends_on": {"db": {"condition": "service_healthy"}},
        "pre_start": [{"command": ["migrate"], "environment": {"B": "2"}}, {"image": "tools:1", "per_replica": True}],
    }

    found = plan(services={"web": web, "db": {"image": "db:1"}})

    first, second = steps = ["web-pre-start-1", "web-pre-start-2"]
    bodies = found.configuration["services"]
    assert found.one_shots == set(steps)
    assert [list(found.depends_on[name]) for name in (*steps, "web")] == [["db"], ["db", first], ["db", *steps]]
    assert [(bodies[name]["image"], bodies[name].get("user")) for name in steps] == [
        ("shop-web:latest", "app"),
        ("tools:1", None),
    ]
    assert (bodies[first]["environment"], bodies[first]["networks"]) == ({"A": "1", "B": "2"}, {"default": {}})
    assert "ports" not in bodies[first]
    assert f"a swarm ignores per_replica ({second})" in found.notes
    assert list(new_images(ReleaseRequest(updates={"web": "shop:2"}), planned_members(found))) == ["web", first]


def test_a_job_runs_only_if_it_is_awaited_and_no_section_vanishes() -> None:
    web = {"image": "shop:1", "depends_on": {"seed": {"condition": COMPLETED}}}

    found = plan(services={"web": web}, jobs={"seed": {"image": "a"}, "backup": {"image": "a"}}, models={"llm": {}})

    assert found.one_shots == {"seed"}
    assert found.notes[0].startswith("these jobs do not run: backup;")
    assert "a swarm ignores models (llm)" in found.notes
