"""Our API returns every field that Docker 26.1.5 returned in a recorded session, with the same value.

`recorded_objects.json` has enough objects of each kind to cover every field in the session, and every combination of
fields in a status. Go clients do not check for the absence of fields that Docker always sends.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest

from orchestrator.api.convert.network import network_to_summary
from orchestrator.api.convert.node import node_to_wire
from orchestrator.api.convert.service import service_to_wire
from orchestrator.api.convert.swarm import cluster_to_wire
from orchestrator.api.convert.task import task_to_wire
from orchestrator.api.handlers.files import config_to_wire, secret_to_wire
from tests.unit.orchestrator.api import recorded_reader as read

RECORDED: dict[str, list[Any]] = json.loads(Path(__file__).with_name("recorded_objects.json").read_text())
# Go encodes a certificate's ASCII name as a PrintableString, as X.509 allows; other libraries use a UTF8String.
OURS = {".TLSInfo.CertIssuerSubject"}


def _task(item: Any) -> object:
    networks = {each["Network"]["ID"]: each["Network"] for each in item.get("NetworksAttachments", ())}
    known = {network_id: read.attached_network(network) for network_id, network in networks.items()}
    return task_to_wire(read.task(item), SimpleNamespace(networks=known, network=known.__getitem__))  # type: ignore[arg-type]


def _node(item: Any) -> object:
    leads = item.get("ManagerStatus", {}).get("Leader", False)
    return node_to_wire(read.node(item), item["ID"] if leads else None)


ROUND_TRIPS: dict[str, Callable[[Any], object]] = {
    "services": lambda item: service_to_wire(read.service(item)),
    "tasks": _task,
    "networks": lambda item: network_to_summary(read.network(item)),
    "nodes": _node,
    "swarm": lambda item: cluster_to_wire(read.cluster(item), with_tokens=True),
    "secrets": lambda item: secret_to_wire(read.secret(item)),
    "configs": lambda item: config_to_wire(read.config(item)),
}


def differences(recorded: Any, ours: Any, path: str = "") -> Iterator[str]:
    """Yield the paths at which our value is missing or differs from the recording."""
    if isinstance(recorded, dict) and isinstance(ours, dict):
        for key, value in recorded.items():
            if key in ours:
                yield from differences(value, ours[key], f"{path}.{key}")
            else:
                yield f"{path}.{key} is missing: {value}"
    elif isinstance(recorded, list) and isinstance(ours, list) and len(recorded) == len(ours):
        for value, other in zip(recorded, ours, strict=True):
            yield from differences(value, other, f"{path}[]")
    elif _comparable(recorded) != _comparable(ours) and path not in OURS:
        yield f"{path} is {ours} instead of {recorded}"


def _comparable(value: Any) -> Any:
    """The value with timestamps truncated to seconds, because the model stores them as floats."""
    return re.sub(r"(:\d\d)\.\d+Z$", r"\1", value) if isinstance(value, str) else value


@pytest.mark.parametrize("kind", ROUND_TRIPS)
def test_nothing_that_docker_sends_is_missing(kind: str) -> None:
    assert RECORDED[kind]
    for item in RECORDED[kind]:
        ours = json.loads(msgspec.json.encode(ROUND_TRIPS[kind](item)))
        assert list(differences(item, ours)) == []
