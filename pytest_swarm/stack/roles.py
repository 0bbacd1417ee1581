"""Tells a stack's application from its stores, proxies and tools, and chooses where commands and requests go. Pure."""

from __future__ import annotations

import dataclasses
import posixpath
from collections.abc import Collection, Mapping, Sequence

from pytest_swarm.analysis.tool_services import is_tool
from pytest_swarm.cluster.compose.translation import BadStack, Body, word_set
from pytest_swarm.runtime.messages import Message
from pytest_swarm.stack.accessories import is_store
from pytest_swarm.stack.release_plan import (
    Member,
    ReleaseRequest,
    are_related,
    dependencies_of,
    have_one_build,
    main_service,
    repository_of,
)

_PROXIES = word_set("caddy envoy haproxy nginx openresty traefik varnish varnishd")


@dataclasses.dataclass(frozen=True)
class Roles:
    members: Mapping[str, Member]
    own: frozenset[str]
    """The services that build or mount the project's code, without its stores."""
    stores: frozenset[str]
    proxies: frozenset[str]
    tools: frozenset[str]

    @property
    def applications(self) -> list[str]:
        """The long-running services with the project's code. Any service may be one if the project builds none."""
        lasting = [name for name, member in self.members.items() if not member.is_one_shot and member.replicas != 0]
        plain = [name for name in lasting if name not in self.stores | self.tools]
        return _preferring(plain or lasting, set(plain) - self.proxies, self.own)

    def command_service(self) -> str:
        """Return the service in which a migration runs. Raises BadStack if several programs could be meant."""
        with_store = [name for name in self.members if self.stores.intersection(self.members[name].depends_on)]
        candidates = _preferring(self.applications, self._servers(), with_store)
        chosen = self.likeliest(candidates)
        if not self.with_same_image(chosen).issuperset(candidates):
            template = "the commands could run in {names}: choose one with {use.service:{chosen!r}}"
            raise BadStack(Message(template, names=" or ".join(candidates), chosen=chosen))
        return chosen

    def main(self, request: ReleaseRequest, changed: Collection[str], through: str) -> str:
        """As `main_service`, but a store or a tool only if it is named, or nothing else changes. Raises BadStack."""
        lasting = [name for name, member in self.members.items() if not member.is_one_shot]
        candidates = [name for name in changed if name in lasting] or lasting
        plain = {*lasting} - self.stores - self.tools
        return main_service(request, self.members, _preferring(candidates, {*plain, through}), through)

    def behind(self, entrance: str, preferred: str = "") -> str:
        """Return the application that serves the requests which the entrance receives."""
        if entrance in (preferred, *self.applications):
            return entrance
        direct = self.members[entrance].depends_on
        indirect = dependencies_of([entrance], self.members)
        return preferred or self.likeliest(_preferring(self.applications, indirect, direct))

    def server_for(self, service: str) -> str:
        """Return the service, or for a worker the server that shares its image."""
        siblings = [name for name in self.applications if name in self.with_same_image(service)]
        return _preferring([service, *siblings], self._servers())[0]

    def _servers(self) -> set[str]:
        publishing = {name for name, member in self.members.items() if member.publishes}
        return publishing.union(*(self.members[proxy].depends_on for proxy in self.proxies))

    def likeliest(self, names: Sequence[str]) -> str:
        return main_service(ReleaseRequest(), self.members, names, "")

    def with_same_image(self, service: str) -> set[str]:
        own = self.members[service]
        return {name for name, other in self.members.items() if other.image == own.image or have_one_build(own, other)}


def roles_of(
    members: Mapping[str, Member], bodies: Mapping[str, Body], images: Mapping[str, Body], own: Collection[str]
) -> Roles:
    """`images` has the configuration of each service's image, if known: a project may build its database or proxy."""
    stores = set[str]()
    proxies = set()
    tools = set[str]()
    awaited = {name for member in members.values() for name in member.depends_on}
    for name, body in bodies.items():
        image = images.get(name, {})
        ports = body.get("ports") or [{"target": port} for port in exposed_by(image)]
        programs = _programs(body, image)
        if is_store({**body, "ports": ports}):
            # A job or a sidecar may use a store's image for its client programs.
            needed = [members[other] for other in dependencies_of([name], members)]
            has_server = any(are_related(members[name], other) for other in needed)
            is_client = members[name].is_one_shot or (has_server and name not in awaited)
            (tools if is_client else stores).add(name)
        elif is_tool(name, members[name].image, programs):
            tools.add(name)
        elif _PROXIES & programs:
            proxies.add(name)
    return Roles(members, frozenset(own) - stores, frozenset(stores), frozenset(proxies), frozenset(tools))


def exposed_by(image: Body) -> list[int]:
    ports = (port.removesuffix("/tcp") for port in image.get("ExposedPorts") or ())
    return [int(port) for port in ports if port.isdecimal()]


def _programs(body: Body, image: Body) -> set[str]:
    """Return the name of the image, and the words of the command."""
    words = [repository_of(body["image"]), *(body.get("entrypoint") or image.get("Entrypoint") or ())]
    words += body.get("command") or image.get("Cmd") or ()
    return {posixpath.basename(word) for word in words}


def _preferring(names: Sequence[str], *preferences: Collection[str]) -> list[str]:
    """Narrow the names down by each preference that leaves any."""
    for preferred in preferences:
        names = [name for name in names if name in preferred] or names
    return list(names)
