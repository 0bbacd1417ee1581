"""Finds the services that hold a published port."""

from collections.abc import Iterable, Iterator

from orchestrator.model.service import PortConfig, PublishMode, Service
from orchestrator.state.cluster_state import ClusterState


def other_holders(state: ClusterState, port: PortConfig, service_id: str) -> Iterator[tuple[PortConfig, Service]]:
    """(port, service) for every other service that publishes the same port."""
    for holder in state.services_on_port(port.key):
        if holder.id != service_id:
            yield from ((reserved, holder) for reserved in holder.reserved_ports if reserved.key == port.key)


def port_conflicts(
    state: ClusterState, requested: Iterable[PortConfig], service_id: str
) -> Iterator[tuple[PortConfig, Service]]:
    """(port, service) for every port of another service that conflicts with a requested port.

    Several services may publish one port in host mode: the scheduler keeps their tasks on different nodes.
    """
    for port in requested:
        if port.published_port:
            for reserved, holder in other_holders(state, port, service_id):
                if PublishMode.INGRESS in (port.publish_mode, reserved.publish_mode):
                    yield reserved, holder
