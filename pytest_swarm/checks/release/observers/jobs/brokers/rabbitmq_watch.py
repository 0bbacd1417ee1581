"""Samples the queues of RabbitMQ with `rabbitmqctl`, in its container. A probe follows its jobs."""

from __future__ import annotations

import math
import time

from pytest_swarm.checks.release.observers.jobs.brokers.broker_probe import BrokerProbe
from pytest_swarm.checks.release.observers.jobs.brokers.rabbitmq_samples import QUERY, Sample, sample_of, states_of
from pytest_swarm.checks.release.observers.jobs.brokers.states import QueueState
from pytest_swarm.cluster.node import Node
from pytest_swarm.stack.database.container_access import Container, Unreadable

SAMPLE_SECONDS = 3.0
"""The pause between two samples, each of which costs the broker's node about a second of CPU."""
_RUN_SECONDS = 25
_PORT = 5672


class RabbitWatch:
    """Watches the queues and jobs of one RabbitMQ container. The methods raise what `read_errors` lists."""

    def __init__(self, container: Container, node: Node) -> None:
        self._container = container
        self._samples: list[Sample] = []
        self._states: list[tuple[str, QueueState]] = []
        self._sampled_at = -math.inf
        self.passwords: list[str] = []
        self.probe = BrokerProbe(container, node, ("amqp_frames", "amqp_jobs", "amqp_capture"))

    def start(self) -> None:
        self.probe.start({"port": _PORT})

    def begin_period(self) -> None:
        self._samples = []
        self.probe.request({"queues": [name for name, _ in self.read(is_final=True)]})

    def read(self, *, is_final: bool = False) -> list[tuple[str, QueueState]]:
        if is_final or time.monotonic() - self._sampled_at >= SAMPLE_SECONDS:
            self._states = []  # after a failure, the earlier sample is too old
            try:
                self._samples.append(self._sample())
            finally:
                self._sampled_at = time.monotonic()
            self._states = states_of(self._samples)
        return self._states

    def _sample(self) -> Sample:
        if (sample := sample_of(evaluate(self._container, QUERY))) is None:
            raise Unreadable("the output of rabbitmqctl was cut off")
        return sample


def evaluate(broker: Container, program: str) -> str:
    """Run Erlang expressions in the broker, and return their output. Raises what `read_errors` lists."""
    output = broker.run(["timeout", str(_RUN_SECONDS), "rabbitmqctl", "eval", program])
    if output.status:
        lines = f"{output.errors}\n{output.text}".strip().splitlines() or ["no output"]
        reason = next((line for line in lines if line.startswith("Error")), lines[0])
        raise Unreadable(f"rabbitmqctl failed: {reason}")
    return output.text
