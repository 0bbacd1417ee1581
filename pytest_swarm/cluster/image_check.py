"""Verifies that the tasks of a converged service run the content that the test has named."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator

from pytest_swarm.cluster.access import Goal, ServiceAccess
from pytest_swarm.cluster.images.content import Content, Contents
from pytest_swarm.cluster.services.conditions import is_running
from pytest_swarm.cluster.services.service_spec import image_of, version_of_tasks
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.runtime.errors import ExpectedError, InvalidRun, is_expected
from pytest_swarm.runtime.nested import lookup

__tracebackhide__ = is_expected


class WrongImage(InvalidRun, ExpectedError):
    """A task runs other content than the intended one."""


class ImageCheck:
    """`contents_of` returns what a tag in the nodes stands for."""

    def __init__(self, contents_of: Callable[[str], Contents]) -> None:
        self._contents_of = contents_of
        self._intended: dict[tuple[str, str], Contents] = {}
        """What each version of a service was meant to run, which a rollback must restore."""

    def verify(self, goal: Goal) -> None:
        """Raises WrongImage."""
        service = goal.service
        spec = service._submit(service.inspect)["Spec"]
        image = image_of(spec)
        version = service.id, version_of_tasks(spec["TaskTemplate"])
        earlier = self._intended.get(version) if goal.is_rollback else None
        intended = goal.contents or earlier or self._contents_of(image)
        self._intended[version] = intended
        running = _running_contents(service) if intended else ()
        if wrong := sorted({node for node, content in running if not any(map(content.matches, intended))}):
            raise WrongImage(
                f"the run is invalid, because {service.name} does not run the intended content of {image} on "
                f"{', '.join(wrong)}: give each version its own tag; unless the test retags it in a node, report a bug"
            )


def _running_contents(service: ServiceAccess) -> Iterator[tuple[str, Content]]:
    """Yield the node and the image of each task's container, as that node's engine reports it."""
    node_ids = service._submit(service.cluster.node_ids)
    nodes = {node_ids.get(node.name): node for node in service.cluster.nodes if not node.is_down}
    for task in filter(is_running, service._submit(service.tasks)):
        container = lookup(task, "Status.ContainerStatus.ContainerID")
        if container and (node := nodes.get(task["NodeID"])):
            api = node.client.api
            with contextlib.suppress(*api_errors()):  # a fault has just ended the task or the engine
                yield node.name, Content.of(api.inspect_image(api.inspect_container(container)["Image"]))
