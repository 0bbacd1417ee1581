"""Says what a stack's files already show about its load and its update."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping

from pytest_swarm.analysis.single_instances import STORE_PORTS, harm_of_second_task
from pytest_swarm.cluster.compose.capacity import starts_first
from pytest_swarm.cluster.compose.plan import StackPlan
from pytest_swarm.cluster.compose.traefik import is_routed
from pytest_swarm.cluster.compose.translation import BadStack, Body, note
from pytest_swarm.runtime.messages import Message
from pytest_swarm.stack.entrance_choice import choose_entrance, published_ports
from pytest_swarm.stack.roles import Roles, exposed_by

_STOPS_FIRST = "the only replica of {} stops before its replacement starts, so an update loses its requests"


def downtime_caveats(
    plan: StackPlan, roles: Roles, images: Mapping[str, Body], accepted: Collection[str] = ()
) -> list[str]:
    """Name the servers whose update leaves a gap that is not `accepted`. `images` has each known configuration."""
    upstreams = {name for proxy in roles.proxies for name in roles.members[proxy].depends_on}
    stateless = list[str]()
    others = list[str]()
    for name in roles.applications:
        body = plan.configuration["services"][name]
        exposed = {str(port).removesuffix("/tcp") for port in plan.all_services.get(name, {}).get("expose") or ()}
        is_exposed = body.get("ports") or (exposed and exposed.isdisjoint(map(str, STORE_PORTS)))
        serves = (is_exposed or is_routed(body) or name in upstreams) and name not in roles.stores
        if serves and roles.members[name].replicas == 1 and not starts_first(body) and name not in accepted:
            (stateless if _may_run_twice(body, images.get(name, {})) else others).append(name)
    remedy = ": add a healthcheck, and `order: start-first` below deploy.update_config"
    return note(_STOPS_FIRST + remedy, stateless, " and of ") + note(_STOPS_FIRST, others, " and of ")


def _may_run_twice(body: Body, image: Body) -> bool:
    """Only a running task shows whether it is the single writer of a volume."""
    if not (image or body.get("ports") or is_routed(body)):
        return False  # an image that is not built yet may be a store
    has_data = any(volume.get("source") and not volume.get("read_only") for volume in body.get("volumes") or ())
    ports = [*(port["target"] for port in body.get("ports") or ()), *exposed_by(image)]
    words = [
        *(body.get("entrypoint") or image.get("Entrypoint") or ()),
        *(body.get("command") or image.get("Cmd") or ()),
    ]
    return not (has_data or harm_of_second_task(body["image"], ports, words))


def entrance_caveats(plan: StackPlan, roles: Roles, preferred: str) -> Iterator[Message]:
    """Only the load knows whether these matter: it may name a port, or go through another stack."""
    bodies = plan.configuration["services"]
    ports = {name: published_ports(body, with_unnumbered=True) for name, body in bodies.items()}
    try:
        choose_entrance(roles, ports, (), preferred if preferred in bodies else "")
    except BadStack as error:
        yield Message("for a load that names no entrance, {problem}", problem=error.args[0])
