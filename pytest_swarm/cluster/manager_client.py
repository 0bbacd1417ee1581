"""A client whose requests go to a usable manager, and to the next one if that has been demoted."""

from __future__ import annotations

import re
from http import HTTPStatus
from typing import TYPE_CHECKING, Any

from requests import PreparedRequest, Response
from requests.adapters import BaseAdapter

from pytest_swarm.cluster.faults.faults import Faults
from pytest_swarm.cluster.faults.known_roles import IS_WORKER, NOT_A_MANAGER

if TYPE_CHECKING:
    import docker

_NEVER_REFUSED = re.compile(r"/v[\d.]+/(networks|events)\b")
"""A worker responds to these, but only with what it has itself."""


def connect_managers(faults: Faults) -> docker.DockerClient:
    """Return the client. It uses the connections of the nodes' own clients, so it needs no closing."""
    client = faults.usable_managers()[0]._connect()
    client.api.get_adapter(client.api.base_url).close()
    client.api.mount(client.api.base_url, ManagerAdapter(faults))
    return client


class ManagerAdapter(BaseAdapter):
    """Sends a request again only if a node refuses it for not being a manager, so it never takes effect twice."""

    def __init__(self, faults: Faults) -> None:
        super().__init__()
        self._faults = faults

    def send(self, request: PreparedRequest, *arguments: Any, **options: Any) -> Response:
        if _NEVER_REFUSED.match(request.path_url):
            self._skip_workers()
        tried = []
        untried = self._faults.usable_managers()
        while True:
            node = untried[0]
            api = node.client.api
            response: Response = api.get_adapter(api.base_url).send(request, *arguments, **options)
            if response.status_code != HTTPStatus.SERVICE_UNAVAILABLE or NOT_A_MANAGER not in response.text:
                return response
            if IS_WORKER in response.text:
                self._faults.roles.note_worker(node.name)
            tried.append(node)
            untried = [manager for manager in self._faults.usable_managers() if manager not in tried]
            if not untried:
                return response

    def _skip_workers(self) -> None:
        for _ in self._faults.cluster.nodes:
            node = self._faults.usable_managers()[0]
            api = node.client.api
            if api.get(f"{api.base_url}/_ping", timeout=api.timeout).headers.get("Swarm") != "active/worker":
                return
            self._faults.roles.note_worker(node.name)

    def close(self) -> None:
        """Do nothing: the connections belong to the nodes."""
