"""The query that samples the queues of RabbitMQ, and what the samples of a watch mean. Pure."""

from __future__ import annotations

import base64
import itertools
import re
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from pytest_swarm.checks.release.observers.jobs.brokers.states import QueueState

# `list_queues` reads one virtual host, and each run of `rabbitmqctl` starts an Erlang VM.
QUERY = """
[io:format("queue ~s ~s ~w ~w~n", [base64:encode(Host), base64:encode(Name), Get(messages_ready), Get(consumers)])
 || Host <- rabbit_vhost:list_names(),
    Queue <- rabbit_amqqueue:info_all(Host, [name, messages_ready, consumers, exclusive, auto_delete, type]),
    Get <- [fun(Key) -> proplists:get_value(Key, Queue) end],
    {resource, _, queue, Name} <- [Get(name)],
    Get(exclusive) =/= true, Get(auto_delete) =/= true, Get(type) =/= stream],
sampled.
"""
"""The query omits exclusive and auto-delete queues (replies and events), and streams (they keep delivered messages)."""
_QUEUE = re.compile(r"^queue (\S+) (\S+) (\d+) (\d+)$", re.MULTILINE)
_END = re.compile(r"^sampled$", re.MULTILINE)


class Depth(NamedTuple):
    ready: int
    consumers: int


Sample = Mapping[str, Depth]
"""The depth of each queue, by name."""


def sample_of(output: str) -> Sample | None:
    """Parse the output of `QUERY`; None if it is incomplete. A queue that is down has no numbers, and is omitted."""
    if not _END.search(output):
        return None
    return {_name(host, name): Depth(int(ready), int(count)) for host, name, ready, count in _QUEUE.findall(output)}


def states_of(samples: Sequence[Sample]) -> list[tuple[str, QueueState]]:
    """Return the state of each queue in the last sample."""
    return [(name, _state([sample.get(name, Depth(0, 0)) for sample in samples])) for name in samples[-1]]


def _state(depths: Sequence[Depth]) -> QueueState:
    waiting = depths[-1].ready
    # A client that polls with basic.get is not listed as a consumer.
    has_shrunk = any(later.ready < earlier.ready for earlier, later in itertools.pairwise(depths))
    return QueueState(
        waiting=waiting,
        has_grown=waiting > min(depth.ready for depth in depths),
        is_consumed=has_shrunk or any(depth.consumers for depth in depths),
    )


def _name(*encoded: str) -> str:
    host, name = (base64.b64decode(part).decode(errors="replace") for part in encoded)
    return name if host == "/" else f"{name} (vhost {host})"
