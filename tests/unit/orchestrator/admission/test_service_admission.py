"""Service admission against the current cluster state."""

from orchestrator.admission.service_admission import admit_service
from orchestrator.model.service import PortConfig
from orchestrator.state.actions import AllocateService, UpdateService
from tests.support.builders import Scene, make_spec


def test_port_released_by_an_update_is_free_immediately() -> None:
    """The port is free once the batch is applied, before the allocator has processed the service again."""
    scene = Scene()
    shop = scene.create(make_spec("shop", ports=(PortConfig(80, 8080),)))
    scene.apply(AllocateService(shop.id, shop.spec.ports))
    moved = make_spec("shop", ports=(PortConfig(80, 8081),))
    scene.apply(UpdateService(shop.id, scene.state.service(shop.id).version, moved))

    admit_service(scene.state, make_spec("other", ports=(PortConfig(80, 8080),)))
