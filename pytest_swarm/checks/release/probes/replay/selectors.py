"""Finds the part of a request that selects an operation, as in `action=save`. Pure."""

from __future__ import annotations

import re

from pytest_swarm.checks.release.probes.replay.fields import fields_of
from pytest_swarm.stack.client.messages import Request
from swarm_loadgen.crawl.addresses import selectors

_BODY_NAME = re.compile(r"_?action|_method|op|cmd|intent")
"""The names of selectors in a body. They are fewer, because a body also has data, such as a payment's `method`."""


def route_operation(request: Request) -> str:
    """Return the procedure that a request calls, or the selectors in its body, as in `action=save`."""
    if request.operation:
        return request.operation
    fields = fields_of(Request(request.method, "", headers=request.headers, body=request.body))
    return selectors({field.name: field.value for field in reversed(fields)}, _BODY_NAME)
