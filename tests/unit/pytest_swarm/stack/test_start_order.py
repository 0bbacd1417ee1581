"""The order in which the first deploy starts services and waits for them."""

from __future__ import annotations

from typing import Any

from pytest_swarm.stack.start_order import StartWait, is_optional, start_order


def on(*, required: bool = True, **conditions: str) -> dict[str, Any]:
    return {name: {"condition": f"service_{each}", "required": required} for name, each in conditions.items()}


def order(**depends_on: dict[str, Any]) -> list[str]:
    return [
        f"{step.service} is {'ready' if step.until_ready else 'started'}"
        if isinstance(step, StartWait)
        else "+".join(step)
        for step in start_order(depends_on, list(depends_on))
    ]


def test_each_service_starts_when_its_conditions_are_met() -> None:
    steps = order(web=on(setup="completed_successfully"), setup=on(db="healthy"), db={}, mail={})

    assert steps == ["db+mail", "db is ready", "setup", "setup is ready", "web", "mail is ready", "web is ready"]


def test_a_dependency_that_only_has_to_start_may_need_its_dependent_to_become_healthy() -> None:
    steps = order(api={}, edge=on(api="healthy"), seed=on(api="started"))

    assert steps[:5] == ["api", "api is started", "seed", "api is ready", "edge"]


def test_undefined_dependencies_and_cycles_block_nothing() -> None:
    assert order(web=on(gone="healthy")) == ["web", "web is ready"]
    assert order(a=on(b="healthy"), b=on(a="started")) == ["a+b", "a is ready", "b is ready"]


def test_a_service_is_optional_only_if_every_dependent_says_so() -> None:
    depends_on = {"web": on(db="healthy", cache="healthy", required=False), "worker": on(db="healthy")}

    assert [name for name in ("web", "db", "cache") if is_optional(name, depends_on)] == ["cache"]
