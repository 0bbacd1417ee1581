"""Sends requests to one manager's socket with docker-py, and maps the responses to history outcomes.

Every request has a timeout. A response is a fail only if it proves that nothing changed. Any other error is an info,
including every "no leader" error, whose text is the same before and after a proposal was made.
"""

from collections.abc import Iterator, Mapping
from http import HTTPStatus
from pathlib import Path
from typing import Any

import docker
import requests

from pytest_swarm.runtime.host.transport import ClosingAdapter
from tests.consistency.history import Action, FailureReason, Outcome
from tests.consistency.workload import Request, Response

LABEL = "value"
UNSET = "unset"
"""The value of a node that has no such label."""
API = "/v1.45"
TIMEOUT = 5.0
"""The request timeout, in seconds."""
REPLICAS_MAX = 4
_NOTE_LENGTH = 120
_TASK = {
    "ContainerSpec": {"Image": "docker-swarm-test:1"},
    # Unschedulable on purpose: the test checks the managers' state, not what the nodes run.
    "Placement": {"Constraints": ["node.labels.consistency==nowhere"]},
}


class DockerClient:
    """A client of one manager. Call `close` after use."""

    def __init__(self, socket: Path) -> None:
        # An explicit version skips version negotiation, so the constructor sends no request.
        self._api = docker.APIClient(base_url=f"unix://{socket}", version=API.removeprefix("/v"))
        self._api.get_adapter(self._api.base_url).close()
        self._api.mount(self._api.base_url, ClosingAdapter(f"http+unix://{socket}", timeout=TIMEOUT))

    def close(self) -> None:
        self._api.close()

    def send(self, request: Request) -> Response:
        """Send the request with a timeout of `TIMEOUT` seconds. Cluster failures become outcomes, not exceptions."""
        try:
            response = self._send_http(request)
            text = response.text
        except (requests.RequestException, OSError) as error:
            return _connection_failure(request, error)
        if response.ok:
            return _read(request, response.json()) if request.action is Action.READ else Response(Outcome.OK)
        return _error_response(request, response.status_code, text)

    def list(self, path: str, filters: str = "{}") -> list[dict[str, Any]]:
        """The result of `GET path`. Raises OSError, which includes the errors of `requests`."""
        response = self._api.get(f"{self._api.base_url}{API}{path}", params={"filters": filters}, timeout=TIMEOUT)
        response.raise_for_status()
        listed: list[dict[str, Any]] = response.json()
        return listed

    def state(self) -> tuple[int, str]:
        """The manager's applied index and state digest. Raises OSError."""
        response = self._api.get(f"{self._api.base_url}/debug/swarm", timeout=TIMEOUT)
        response.raise_for_status()
        consensus = response.json()["consensus"]
        return consensus["state_index"], consensus["state_digest"]

    def _send_http(self, request: Request) -> requests.Response:
        collection = f"{self._api.base_url}{API}/{request.kind.name}s"
        item = f"{collection}/{request.name}"
        response: requests.Response
        if request.action is Action.READ:
            response = self._api.get(item, timeout=TIMEOUT)
        elif request.action is Action.REMOVE:
            response = self._api.delete(item, timeout=TIMEOUT)
        elif request.action is Action.CREATE:
            response = self._api.post(f"{collection}/create", json=_body(request), timeout=TIMEOUT)
        else:
            version = {"version": request.version}
            response = self._api.post(f"{item}/update", params=version, json=_body(request), timeout=TIMEOUT)
        return response


def replicas_for(value: str) -> int:
    """The replica count of a service with this value, so that updates also scale the service."""
    return int(value.rpartition(".")[2]) % REPLICAS_MAX


def _body(request: Request) -> Mapping[str, Any]:
    value = request.value or ""
    body = {"Name": request.name, "Labels": {LABEL: value}}
    special: dict[str, dict[str, Any]] = {
        "config": {"Data": "Y29udGVudA=="},
        "secret": {"Data": "Y29udGVudA=="},
        "network": {"Driver": "overlay"},
        "node": {"Role": "worker", "Availability": "active"},
        "service": {"TaskTemplate": _TASK},
    }
    body |= special[request.kind.name]
    if request.kind.name == "service":
        body["Mode"] = {"Replicated": {"Replicas": replicas_for(value)}}
    return body


def _read(request: Request, item: Mapping[str, Any]) -> Response:
    spec = item.get("Spec", item)
    value = (spec.get("Labels") or {}).get(LABEL, UNSET)
    if request.kind.name == "service":
        replicas = spec["Mode"]["Replicated"]["Replicas"]
        if replicas != replicas_for(value):
            value = f"{value} with {replicas} replicas"
    return Response(Outcome.OK, value=value, version=item["Version"]["Index"] if "Version" in item else None)


def _error_response(request: Request, status: int, text: str) -> Response:
    note = f"{status} {' '.join(text.split())}"[:_NOTE_LENGTH]
    if status == HTTPStatus.NOT_FOUND:
        if request.action is Action.READ:
            return Response(Outcome.OK, note=note)
        return Response(Outcome.FAIL, reason=FailureReason.ABSENT, note=note)
    if status == HTTPStatus.CONFLICT:
        return Response(Outcome.FAIL, reason=FailureReason.EXISTS, note=note)
    if "update out of sequence" in text:
        return Response(Outcome.FAIL, reason=FailureReason.STALE, note=note)
    if status < HTTPStatus.INTERNAL_SERVER_ERROR or request.action is Action.READ:
        return Response(Outcome.FAIL, reason=FailureReason.NOT_SERVED, note=note)
    return Response(Outcome.INFO, note=note)


def _connection_failure(request: Request, error: BaseException) -> Response:
    note = " ".join(str(error).split())[:_NOTE_LENGTH]
    connection_refused = any(isinstance(cause, ConnectionRefusedError | FileNotFoundError) for cause in _causes(error))
    if request.action is Action.READ or connection_refused:
        return Response(Outcome.FAIL, reason=FailureReason.NOT_SERVED, note=note)
    return Response(Outcome.INFO, note=note)


def _causes(error: BaseException | None) -> Iterator[BaseException]:
    while error is not None:
        yield error
        error = error.__cause__ or error.__context__
