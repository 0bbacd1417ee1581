"""Recognises a broker by its processes: an image may have any name, and may start its server from a script. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import NamedTuple

REDIS = "Redis"
RABBITMQ = "RabbitMQ"
_PROCESSES = {
    REDIS: r"(?:redis|valkey|keydb)-server (?!.*sentinel\b)",
    RABBITMQ: r"beam(?:\.smp)? .* -s rabbit boot|rabbitmq-server ",
    "Kafka": r"java .* kafka\.Kafka\b|kafka\.Kafka ",
    "Redpanda": r"redpanda ",
    "NATS": r"nats-server |nats-streaming",
    "NSQ": r"nsqd ",
    "ActiveMQ": r"java .*(?:activemq\.jar start|artemis\.boot\.Artemis run)",
    "Pulsar": r"java .*\.Pulsar(?:Standalone|Broker)Starter\b",
    "Beanstalkd": r"beanstalkd ",
    "Gearman": r"gearmand ",
    "LavinMQ": r"lavinmq ",
    "Dragonfly": r"dragonfly ",
}
"""Each pattern matches the start of a process's name, followed by its command line."""


class BrokerProcess(NamedTuple):
    product: str
    title: str
    """The process's command line."""


def broker_among(processes: Iterable[tuple[str, str]]) -> BrokerProcess | None:
    """Return the broker among a container's processes, which are pairs of a name and a command line."""
    for name, title in processes:
        for product, pattern in _PROCESSES.items():
            if re.match(pattern, f"{name} {title}"):
                return BrokerProcess(product, title)
    return None
