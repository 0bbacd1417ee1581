"""Which processes are brokers."""

from __future__ import annotations

import pytest

from pytest_swarm.checks.release.observers.jobs.brokers.recognition import broker_among


@pytest.mark.parametrize(
    ("name", "title", "product"),
    [
        ("redis-server", "redis-server *:6379", "Redis"),
        ("valkey-server", "valkey-server *:6379", "Redis"),
        ("redis-server", "redis-server *:26379 [sentinel]", None),
        ("redis-cli", "redis-cli -h redis-server ping", None),
        ("beam.smp", "/usr/lib/erlang/bin/beam.smp -W w -- -noshell -s rabbit boot -boot start_sasl", "RabbitMQ"),
        ("beam.smp", "/app/erts/bin/beam.smp -- -s elixir start_cli", None),
        ("java", "java -Xmx1G kafka.Kafka /etc/server.properties", "Kafka"),
        ("java", "java -cp kafka-clients.jar shop.Main", None),
        ("nats-server", "/nats-server -js", "NATS"),
    ],
)
def test_a_broker_is_known_by_its_process(name: str, title: str, product: str | None) -> None:
    broker = broker_among([("sh", "sh -c redis-server"), (name, title)])
    assert (broker and broker.product) == product
