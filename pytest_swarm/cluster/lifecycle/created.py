"""Removes the networks, secrets, configs, volumes and mounted files that a test has created for its services."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from pytest_swarm.cluster.lifecycle.leftovers import (
    STACK_LABELS,
    record_stack,
    remove_paths,
    remove_swarm_resources,
    remove_volumes,
)
from pytest_swarm.cluster.node import Node
from pytest_swarm.runtime.host.ownership import LABEL
from pytest_swarm.runtime.nested import lookup

_TEST_LABEL = f"{LABEL}.test"


class CreatedResources:
    """Labels what a test creates. What fixtures with a wider scope create lasts as long as the cluster's session."""

    def __init__(self, directory: Path, is_in_test: Callable[[], bool]) -> None:
        self._directory = directory
        self._is_in_test = is_in_test
        self._may_exist = False

    def labels(self) -> dict[str, str]:
        """Return the labels for a resource that is about to be created."""
        record_stack(self._directory, {})  # so that the next session on a reused cluster looks for it
        if not self._is_in_test():
            return dict(STACK_LABELS)
        self._may_exist = True
        return {**STACK_LABELS, _TEST_LABEL: "true"}

    def remove_unused(self, api: Any, nodes: Sequence[Node]) -> None:
        """Remove the tests' resources, unless a service or its rollback needs them. Raises DeadlineExceeded."""
        if not self._may_exist:
            return
        specs = [service.get(key) for service in api.services() for key in ("Spec", "PreviousSpec")]
        templates = [spec["TaskTemplate"] for spec in specs if spec]
        used = {name for template in templates for name in _used_by(template)}
        has_binds = any(mount["Type"] == "bind" for template in templates for mount in _mounts(template))

        def clear(node: Node) -> None:
            remove_volumes(node, _TEST_LABEL, used)
            if not has_binds:
                remove_paths(node)

        remove_swarm_resources(api, _TEST_LABEL, used)
        with ThreadPoolExecutor(len(nodes)) as pool:
            list(pool.map(clear, nodes))
        self._may_exist = bool(used)


def _used_by(template: Mapping[str, Any]) -> Iterator[str]:
    yield from (network["Target"] for network in template.get("Networks") or ())
    yield from (secret["SecretID"] for secret in lookup(template, "ContainerSpec.Secrets") or ())
    yield from (config["ConfigID"] for config in lookup(template, "ContainerSpec.Configs") or ())
    yield from (mount.get("Source", "") for mount in _mounts(template))


def _mounts(template: Mapping[str, Any]) -> Sequence[Mapping[str, Any]]:
    return lookup(template, "ContainerSpec.Mounts") or ()
