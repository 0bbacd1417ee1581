"""Runs one task of each worker's new version beside the stack's own tasks."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping

from pytest_swarm.cluster.lifecycle.leftovers import STACK_LABELS
from pytest_swarm.cluster.logs.swarm_logs import LoggedService, keep_log
from pytest_swarm.cluster.services.conditions import OperationFailed
from pytest_swarm.cluster.services.service_copy import copy_spec
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.waiting import DeadlineExceeded
from pytest_swarm.stack.client.versions import START_SECONDS, CopyFailed
from pytest_swarm.stack.copies import node_of
from pytest_swarm.stack.release import ServiceChange


@contextlib.contextmanager
def new_workers(swarm: Swarm, changes: Mapping[str, ServiceChange]) -> Iterator[dict[str, str]]:
    """Yield the IDs of the copies, by the name of their service. Raises CopyFailed."""
    ids: dict[str, str] = {}
    try:
        try:
            for name, change in changes.items():
                spec = copy_spec(change.new_spec, "copy", node_of(change.service), STACK_LABELS, {})
                # A worker takes real jobs, so it keeps its healthcheck and its time to finish them.
                container = {**change.new_spec["TaskTemplate"]["ContainerSpec"], "Labels": {}}
                spec["TaskTemplate"]["ContainerSpec"] = container
                ids[name] = swarm.create_service(spec)
            for service_id in ids.values():
                swarm.service(service_id).wait_converged(timeout=START_SECONDS)
        except api_errors(OperationFailed, DeadlineExceeded) as error:
            raise CopyFailed(one_line(error)) from None
        yield ids
    finally:
        for name, service_id in ids.items():
            keep_log(swarm, LoggedService(service_id, changes[name].new_spec, "copy"))
            with contextlib.suppress(*api_errors(DeadlineExceeded)):  # one that remains is removed with the stack
                swarm.service(service_id).remove()
