"""The specifications and packet rules of a private copy of a stack's request path. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from pytest_swarm.cluster.service_spec import Spec

COPY_LABEL = "pytest-swarm.replay-copy"
NFT_TABLE = "swarm_replay"
_MAX_NAME_LENGTH = 63
_GRACE_NANOSECONDS = 2_000_000_000

ApiObject = Mapping[str, Any]


def copy_spec(spec: Spec, suffix: str, node_id: str, labels: Mapping[str, str], ports: Mapping[int, int]) -> Spec:
    """Return a service with one task of `spec` that nothing discovers: it has no aliases, and no labels for proxies.

    It runs on the node of a real task, to share that task's volumes, and is not restarted. `ports` are published there.
    """
    template = spec["TaskTemplate"]
    container = {
        **template["ContainerSpec"],
        "Labels": {},
        "Healthcheck": {"Test": ["NONE"]},
        "StopGracePeriod": _GRACE_NANOSECONDS,
    }
    networks = template.get("Networks") or spec.get("Networks") or ()
    return {
        "Name": f"{spec['Name'][: _MAX_NAME_LENGTH - len(suffix) - 1]}-{suffix}",
        "Labels": {**labels, COPY_LABEL: spec["Name"]},
        "TaskTemplate": {
            "ContainerSpec": container,
            "Resources": {"Limits": (template.get("Resources") or {}).get("Limits") or {}},
            "RestartPolicy": {"Condition": "none"},
            "Placement": {"Constraints": [f"node.id=={node_id}"]},
            "Networks": [{"Target": each["Target"]} for each in networks],
        },
        "Mode": {"Replicated": {"Replicas": 1}},
        "EndpointSpec": {
            "Mode": "dnsrr",
            "Ports": [
                {"Protocol": "tcp", "PublishedPort": published, "TargetPort": target, "PublishMode": "host"}
                for published, target in ports.items()
            ],
        },
    }


def has_writable_volume(spec: Spec) -> bool:
    mounts = spec["TaskTemplate"]["ContainerSpec"].get("Mounts") or ()
    return any(each.get("Type") != "tmpfs" and not each.get("ReadOnly") for each in mounts)


def redirections(service: ApiObject, tasks: Sequence[ApiObject], copy_task: ApiObject) -> dict[str, str]:
    """Map each address of a service (virtual IPs and tasks) to the copy's address on the same network."""
    copies = dict(_addresses(copy_task))
    virtual = [
        (each["NetworkID"], each.get("Addr", "")) for each in service.get("Endpoint", {}).get("VirtualIPs") or ()
    ]
    real = [*virtual, *(each for task in tasks for each in _addresses(task))]
    return {address.partition("/")[0]: copies[network] for network, address in real if address and network in copies}


def _addresses(task: ApiObject) -> Iterable[tuple[str, str]]:
    for attachment in task.get("NetworksAttachments") or ():
        found = (each.partition("/")[0] for each in attachment.get("Addresses") or ())
        yield from ((attachment["Network"]["ID"], each) for each in found if ":" not in each)


def nft_script(redirected: Mapping[str, str]) -> str:
    """Return rules for a copy's network namespace that send its connections to the other copies.

    They act on addresses, so it does not matter how a proxy finds its upstreams: by DNS, virtual IP or Docker's API.
    """
    rules = "".join(f"ip daddr {real} meta l4proto tcp counter dnat to {copy}; " for real, copy in redirected.items())
    table = f"table ip {NFT_TABLE}"
    return f"add {table}; delete {table}; {table} {{ chain out {{ type nat hook output priority -110; {rules}}}; }}"


def reached_addresses(nft_listing: str) -> set[str]:
    """Return the copies' addresses to which the rules have redirected a connection."""
    return set(re.findall(r"counter packets [1-9]\d* bytes \d+ dnat to ([\d.]+)", nft_listing))
