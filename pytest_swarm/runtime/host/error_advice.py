"""Finds what to do about an error, from its message. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping

# In both tables: a pattern in the message, and the advice for it. The first match wins.
_FOR_MACHINE = {
    r"no space left on device|disk quota exceeded": (
        "free some disk space, for example with swarm-rollout clean or docker system prune"
    ),
    r"too many open files": "raise the limit, for example with ulimit -n 4096",
    r"toomanyrequests": "wait, or log in to the registry (docker login)",
    r"pull access denied|unauthorized: |requested access to the resource is denied": (
        "log in to the registry (docker login), or build the image yourself under that name"
    ),
    r'(?-i:Get|Head) "?https?://\S+/v2/|failed to resolve (reference|source metadata)': (
        "the engine needs that registry: correct its proxy or mirror, or import the image with docker load"
    ),
    r"could not fetch the packages: .*connection broken by": "set PIP_INDEX_URL to a reachable index, or HTTPS_PROXY",
    r"failed to fetch http": "give this machine access to that mirror, or its Docker Engine access to a registry",
    r"^(page )?not found$": "the server is not a Docker Engine: correct DOCKER_HOST, or choose another context",
    r"Docker Engine did not respond": "check whether its machine is overloaded (uptime), then try again",
    r"connection to the Docker Engine broke": "check that it is running (systemctl status docker), then try again",
}
_FOR_REFUSAL = {
    r"does not have a leader|context deadline exceeded|lost leader": (
        "without a quorum, restore the managers or heal their faults first; during an election, try again"
    ),
    r"not a swarm manager": "send the request to a manager node",
    r"does not have a previous spec": "update the service before you roll it back",
    r"port .* is already in use": "publish another port, or remove that service first",
    r"name conflicts|already exists": "choose another name, or remove the existing object first",
    r"out of sequence": "another client has changed the object: read it again, and repeat the change",
    r"no such image": "check the image's name; a local cluster has only the images of its services and of swarm_images",
}
_FOR_STATUS = {
    401: "check the credentials",
    404: "check the name, and that the object was not removed",
    409: "check the object's state, or wait until it changes",
    503: "check that the node is a working member of the swarm",
}


def machine_advice(text: str) -> str:
    """Return advice for an error that the local environment caused, or "" for any other error."""
    return _first_match(_FOR_MACHINE, text)


def refusal_advice(explanation: str, status: int) -> str:
    """Return advice for any error response of an engine."""
    known = machine_advice(explanation) or _first_match(_FOR_REFUSAL, explanation) or _FOR_STATUS.get(status)
    if known:
        return known
    return "correct the request's settings" if status < 500 else "check the request's settings, and the engine's log"


def _first_match(table: Mapping[str, str], text: str) -> str:
    return next((advice for pattern, advice in table.items() if re.search(pattern, text, re.IGNORECASE)), "")
