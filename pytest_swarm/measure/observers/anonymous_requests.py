"""Requests paths from inside a task's network, without a session, as its healthcheck would."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence

import msgspec

from pytest_swarm.analysis.causes.healthchecks import AnonymousResponse
from pytest_swarm.cluster.inspection_errors import inspection_errors
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.conditions import ApiObject
from pytest_swarm.measure.observers.service_inspection import pid_of

PROGRAM = """
import http.client, json, sys, time
port, host, *paths = sys.argv[1:]
responses = []
for path in paths:
    began = time.monotonic()
    connection = http.client.HTTPConnection("127.0.0.1", int(port), timeout=2)
    try:
        connection.request("GET", path, headers={"Host": host})
        response = connection.getresponse()
        status, size = response.status, len(response.read(1_000_000))
    except (OSError, http.client.HTTPException):
        status, size = 0, 0
    connection.close()
    responses.append([path, status, size, time.monotonic() - began])
print(json.dumps(responses))
"""
_SECONDS = 20


def request_anonymously(
    cluster: Cluster, task: ApiObject, port: int, host: str, paths: Sequence[str]
) -> list[AnonymousResponse]:
    """Return nothing if the node cannot run the program. It follows no redirect."""
    with contextlib.suppress(*inspection_errors(), msgspec.DecodeError):
        enter = ["timeout", str(_SECONDS), "nsenter", "--net", "--target", str(pid_of(task))]
        output = cluster.node_of(task).run_command([*enter, "python3", "-ISc", PROGRAM, str(port), host, *paths])
        return msgspec.json.decode(output, type=list[AnonymousResponse])
    return []
