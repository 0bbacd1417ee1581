"""Allocates the published ports that users left unspecified."""

from collections.abc import Callable

from orchestrator.model.replacing import replace
from orchestrator.model.service import PortConfig, PublishMode, Service
from orchestrator.state.cluster_state import ClusterState
from orchestrator.state.ports import other_holders

DYNAMIC_PORTS = range(30000, 32768)
"""The range for ingress ports without a published port number (swarmkit `allocator/portallocator.go`)."""


def allocated_ports(state: ClusterState, service: Service, allocated: set[str]) -> tuple[PortConfig, ...] | None:
    """The service's ports with dynamic port numbers filled in, keeping existing ones; None if the range is exhausted.

    The engine chooses unspecified host-mode ports. `allocated` has the keys of the ports that were allocated earlier in
    this pass; this service's ports are added to it.
    """
    own = {port.key for port in service.spec.ports if _is_ingress(port) and port.published_port}

    def is_taken(port: PortConfig) -> bool:
        return (
            port.key in own
            or port.key in allocated
            or any(_is_ingress(reserved) for reserved, _ in other_holders(state, port, service.id))
        )

    existing = {replace(port, published_port=0): port for port in service.ports}
    ports = []
    for port in service.spec.ports:
        chosen: PortConfig | None = port
        if _is_ingress(port) and not port.published_port:
            kept = existing.pop(port, None)
            chosen = kept if kept and not is_taken(kept) else _first_free(port, is_taken)
        if chosen is None:
            return None
        if _is_ingress(chosen):
            own.add(chosen.key)
        ports.append(chosen)
    allocated |= own
    return tuple(ports)


def _first_free(port: PortConfig, is_taken: Callable[[PortConfig], bool]) -> PortConfig | None:
    numbered = (replace(port, published_port=number) for number in DYNAMIC_PORTS)
    return next((candidate for candidate in numbered if not is_taken(candidate)), None)


def _is_ingress(port: PortConfig) -> bool:
    return port.publish_mode is PublishMode.INGRESS
