"""Allocates the published ports that users left unspecified."""

from collections.abc import Callable

from orchestrator.model.replacing import replace
from orchestrator.model.service import PortConfig, PublishMode, Service
from orchestrator.state.cluster_state import ClusterState
from orchestrator.state.ports import other_holders

DYNAMIC_PORTS = range(30000, 32768)
"""Where open ingress ports are taken from (swarmkit `allocator/portallocator.go`)."""


def allocated_ports(state: ClusterState, service: Service, given: set[str]) -> tuple[PortConfig, ...] | None:
    """The service's ports with numbers for those left open; numbers it had are kept. None: the range is full.

    Host-mode ports left open are the engine's to choose. `given` are keys of ports that others have got since the
    state; the service's own are added.
    """
    own = {port.key for port in service.spec.ports if _is_ingress(port) and port.published_port}

    def is_taken(port: PortConfig) -> bool:
        return (
            port.key in own
            or port.key in given
            or any(_is_ingress(held) for held, _ in other_holders(state, port, service.id))
        )

    had = {replace(port, published_port=0): port for port in service.ports}
    ports = []
    for port in service.spec.ports:
        chosen: PortConfig | None = port
        if _is_ingress(port) and not port.published_port:
            kept = had.pop(port, None)
            chosen = kept if kept and not is_taken(kept) else _first_free(port, is_taken)
        if chosen is None:
            return None
        if _is_ingress(chosen):
            own.add(chosen.key)
        ports.append(chosen)
    given |= own
    return tuple(ports)


def _first_free(port: PortConfig, is_taken: Callable[[PortConfig], bool]) -> PortConfig | None:
    numbered = (replace(port, published_port=number) for number in DYNAMIC_PORTS)
    return next((candidate for candidate in numbered if not is_taken(candidate)), None)


def _is_ingress(port: PortConfig) -> bool:
    return port.publish_mode is PublishMode.INGRESS
