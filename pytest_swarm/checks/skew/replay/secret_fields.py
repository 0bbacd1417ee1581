"""Finds the passwords and tokens in the query and the body of a request, by their names. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator

from pytest_swarm.checks.skew.replay.fields import fields_of
from pytest_swarm.runtime.secret_values import secret_values
from pytest_swarm.stack.client.messages import Request
from swarm_loadgen.ids import is_token
from swarm_loadgen.masking import MAX_BODY_BYTES, is_secret_name
from swarm_loadgen.sent_secrets import named_values, parameters_of

_SECRET_IF_RANDOM = re.compile(r"code|ticket|refresh|access|assertion|sig|.*(?:signature|verifier)", re.IGNORECASE)


def secret_fields(request: Request) -> Iterator[str]:
    text = request.body[:MAX_BODY_BYTES].decode(errors="replace")
    named = [(field.name, field.value) for field in fields_of(request) if not field.is_in_path]
    named += named_values(text)
    for name, value in named:
        if is_secret_name(name) or (_SECRET_IF_RANDOM.fullmatch(name) and is_token(value)):
            yield value
        else:  # it may be a URL with credentials
            yield from secret_values([("", value), *parameters_of(value)])
