"""The overlay calls the engine only for changes, and a hung engine blocks nothing."""

import asyncio
from collections.abc import Mapping

import pytest

from orchestrator.model.network import AttachedNetwork, NetworkConfiguration
from orchestrator.network.overlay import overlay
from orchestrator.network.overlay.overlay import Devices, Overlay
from orchestrator.network.overlay.overlay_rules import Tunnel, TunnelChanges, bridge_name

pytestmark = pytest.mark.integration

FRONT = AttachedNetwork("front0000", "front", vni=4097, subnet="10.0.1.0/24", gateway="10.0.1.2")
BACK = AttachedNetwork("back00000", "back", vni=4098, subnet="10.0.2.0/24", gateway="10.0.2.2")


class Engine:
    """A fake engine that has networks, records its calls, and can hang."""

    def __init__(self) -> None:
        self.calls: list[str] = []
        self.bridges: dict[str, str] = {}
        self.hangs = False
        self.is_in_use = False
        self.deleted: set[str] = set()
        """Bridges that another program has deleted."""

    async def ensure(self, network: AttachedNetwork, bridge_name: str) -> bool:
        await self._record(f"ensure {network.name}")
        self.bridges[network.network_id] = bridge_name
        return True

    async def remove(self, network_id: str) -> None:
        await self._record("remove")
        if self.is_in_use:
            raise OSError("network has active endpoints")
        self.deleted.discard(self.bridges.pop(network_id))

    async def names(self) -> Mapping[str, str]:
        await self._record("names")
        return dict(self.bridges)

    async def _record(self, call: str) -> None:
        self.calls.append(call)
        if self.hangs:
            await asyncio.Event().wait()


class Kernel:
    """A fake kernel with the engine's bridges, and tunnels."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._tunnels: dict[str, Tunnel] = {}

    def observe(self) -> Devices:
        return Devices(frozenset(self._engine.bridges.values()) - self._engine.deleted, tuple(self._tunnels.values()))

    def change(self, changes: TunnelChanges) -> None:
        for name in changes.delete:
            del self._tunnels[name]
        self._tunnels |= {tunnel.name: tunnel for tunnel in changes.create}


@pytest.fixture
def engine(monkeypatch: pytest.MonkeyPatch) -> Engine:
    monkeypatch.setattr(overlay, "set_bridge_sysctls", lambda name: None)
    monkeypatch.setattr(overlay, "ENGINE_TIMEOUT_S", 0.05)
    return Engine()


def overlay_of(engine: Engine) -> Overlay:
    made = Overlay(engine)
    made._tunnels = Kernel(engine)
    return made


def configuration(revision: int, *networks: AttachedNetwork) -> NetworkConfiguration:
    return NetworkConfiguration(revision=revision, networks=networks)


def test_revision_without_network_changes_makes_no_engine_call(engine: Engine) -> None:
    async def scenario() -> None:
        networks = overlay_of(engine)
        assert await networks.apply(configuration(1, FRONT)) == frozenset()
        assert engine.calls == ["names", "ensure front"]
        engine.hangs = True
        assert await networks.apply(configuration(2, FRONT)) == frozenset()
        assert engine.calls == ["names", "ensure front"]

    asyncio.run(scenario())


def test_unneeded_network_is_removed(engine: Engine) -> None:
    async def scenario() -> None:
        networks = overlay_of(engine)
        await networks.apply(configuration(1, FRONT, BACK))
        await networks.apply(configuration(2, BACK))
        assert engine.bridges == {BACK.network_id: bridge_name(BACK.network_id)}

    asyncio.run(scenario())


def test_hung_engine_is_called_once_and_its_networks_are_retried_later(engine: Engine) -> None:
    async def scenario() -> None:
        networks = overlay_of(engine)
        engine.hangs = True
        assert await networks.apply(configuration(1, FRONT, BACK)) == {FRONT.network_id, BACK.network_id}
        assert engine.calls == ["names"]
        engine.hangs = False
        assert await networks.apply(configuration(1, FRONT, BACK)) == frozenset()
        assert set(engine.bridges) == {FRONT.network_id, BACK.network_id}

    asyncio.run(scenario())


def test_deleted_bridge_is_recreated_without_blocking_other_networks(engine: Engine) -> None:
    async def scenario() -> None:
        networks, desired = overlay_of(engine), configuration(1, FRONT, BACK)
        await networks.apply(desired)
        assert await networks.is_intact(desired)
        engine.deleted.add(bridge_name(FRONT.network_id))
        assert not await networks.is_intact(desired)
        engine.is_in_use = True
        assert await networks.apply(desired) == {FRONT.network_id}
        engine.is_in_use = False
        assert await networks.apply(desired) == frozenset()
        assert not engine.deleted

    asyncio.run(scenario())
