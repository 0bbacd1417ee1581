"""Sends the read for one write. Reads are not requests of the load, and are not recorded as such."""

from __future__ import annotations

import itertools
import re
from collections.abc import Mapping
from typing import NamedTuple

from swarm_loadgen.assessment import Response
from swarm_loadgen.clients import ClientFactory
from swarm_loadgen.deadline import Deadline
from swarm_loadgen.http_client import SingleShotClient
from swarm_loadgen.read_rules import is_conclusive
from swarm_loadgen.request import Request
from swarm_loadgen.targets import Targets

_ONLY_FOR_WRITES = re.compile(r"content-.*|idempotency-key|if-.*|cache-control", re.IGNORECASE)


class Reading(NamedTuple):
    """The response to a read. `status` is 0 if no complete one arrived."""

    status: int
    text: str
    detail: str
    is_conclusive: bool = False


class WriteReader:
    def __init__(self, clients: ClientFactory, targets: Targets, timeout: float) -> None:
        self._clients = clients
        self._targets = targets
        self._timeout = timeout
        self._numbers = itertools.count(1)
        self.refusal: int | None = None
        """The status of the latest write if it failed. A proxy without a route returns 404 for reads and writes."""

    def read(self, path: str, headers: Mapping[str, str]) -> Reading:
        """Never raises. Each read has its own connection, so that none keeps a stopping task busy."""
        client = self._clients.new_reader()
        # With no expected status, the response is not sampled for a fingerprint in place of one of the load.
        client.prepare_for(Request(expect=frozenset(), headers=headers))
        try:
            with Deadline(self._timeout):
                request_id = f"read-back-{next(self._numbers):06d}"
                record = client.send(request_id, *self._targets.next(), path=path, headers=headers)
            if record.stage != "done" or client.response is None:
                return Reading(0, "", record.request_class)
            status = client.response.status
            text = text_of(client.response)
        except Exception as error:  # noqa: BLE001 - a failed read only leaves its write unknown
            return Reading(0, "", type(error).__name__)
        finally:
            client.close()
        return Reading(status, text, f"status {status}", is_conclusive(status) and status != self.refusal)


def read_headers(client: SingleShotClient, request: Request, path: str) -> Mapping[str, str]:
    """Return the headers with which the client that sent a write reads it: its credentials, and its session."""
    headers = {name: value for name, value in request.headers.items() if not _ONLY_FOR_WRITES.fullmatch(name)}
    return {**client.with_cookies(headers, path), "Cache-Control": "no-cache"}


def text_of(response: Response) -> str:
    body = response.open_body()
    return body.text(body.content(is_required=True).data)
