"""Which services of an existing swarm a check changes, and which it restores."""

from __future__ import annotations

from unittest import mock

import pytest

from pytest_swarm.cli.release.existing_service import _restore_all, _services_in_scope
from pytest_swarm.cluster.compose.translation import BadStack
from pytest_swarm.cluster.services.change_log import IMAGE, POLICY
from pytest_swarm.cluster.services.service_spec import pinned_image_of
from pytest_swarm.stack.release_plan import ReleaseRequest
from tests.unit.pytest_swarm.memory_swarm import MemorySwarm


def test_restoring_does_not_run_the_old_migration_again() -> None:
    with MemorySwarm() as swarm:
        services, console = [swarm.add("migrate", restart="none", state="failed"), swarm.add("web")], mock.Mock()
        swarm.api.next_states = ["complete"]
        for service in services:
            service.update("shop:2")

        assert _restore_all(services, (IMAGE, *POLICY), console)

        assert [pinned_image_of(each.inspect()["Spec"]) for each in services] == ["shop:2", "shop:1"]
        assert "migrate has exited, so it keeps the new image" in str(console.notes.call_args_list)


def test_an_image_stays_within_one_stack() -> None:
    with MemorySwarm() as swarm:
        for name, stack in [("staging_web", "staging"), ("prod_web", "prod"), ("a", ""), ("b", "")]:
            swarm.add(name, stack=stack)

        def scope(stack: str, request: ReleaseRequest) -> list[str]:
            return list(_services_in_scope(swarm, mock.Mock(stack=stack, release=request)))

        assert scope("staging", ReleaseRequest(("shop:2",))) == ["staging_web"]
        assert scope("", ReleaseRequest(updates={"a": "shop:2"})) == ["a", "b"]
        with pytest.raises(BadStack, match="prod_web is not in the stack staging"):
            scope("staging", ReleaseRequest(("shop:2",), service="prod_web"))
        with pytest.raises(BadStack, match=r"several services without a stack \(a, b\)"):
            scope("", ReleaseRequest(("shop:2",), service="a"))
