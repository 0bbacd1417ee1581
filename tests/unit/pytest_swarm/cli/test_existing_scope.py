"""Which services of an existing swarm a check changes, and which it restores."""

from __future__ import annotations

from unittest import mock

from pytest_swarm.cli.existing_service import _restore_all
from pytest_swarm.cluster.change_log import IMAGE, POLICY
from pytest_swarm.cluster.service_spec import pinned_image_of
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
