"""Watches a Redis server through its probe."""

from __future__ import annotations

import posixpath
from collections.abc import Iterable

from pytest_swarm.checks.release.observers.jobs.brokers import redis_settings
from pytest_swarm.checks.release.observers.jobs.brokers.broker_probe import BrokerProbe
from pytest_swarm.checks.release.observers.jobs.brokers.probe.redis_commands import queue_name
from pytest_swarm.checks.release.observers.jobs.brokers.states import QueueState
from pytest_swarm.cluster.node import Node
from pytest_swarm.stack.database.container_access import Container, read_errors

MODULES = (
    "redis_client",
    "redis_commands",
    "redis_keys",
    "redis_claims",
    "redis_model",
    "redis_fates",
    "redis_streams",
    "redis_jobs",
    "redis_monitor",
)
_MAX_FILE_BYTES = 256 << 10  # the sample redis.conf has 100 KiB
_MAX_KNOWN = 500

KnownKeys = dict[tuple[int, str], str]
"""The kind of each key that was consumed, by database and key."""


class RedisWatch:
    """Watches the queues and jobs of one Redis container. The methods raise what `read_errors` lists.

    `known` outlasts the watch: without its consumer, nothing shows that a sorted set is a queue.
    """

    def __init__(
        self, container: Container, title: str, node: Node, neighbours: Iterable[Container], known: KnownKeys
    ) -> None:
        self._container = container
        self._title = title
        self._neighbours = neighbours
        self._known = known
        self.probe = BrokerProbe(container, node, MODULES)
        self.passwords: list[str] = []

    def start(self) -> None:
        self.probe.start(self._plan())

    def begin_period(self) -> None:
        self.probe.request({"known": [(*key, kind) for key, kind in self._known.items()]})

    def read(self, *, is_final: bool = False) -> list[tuple[str, QueueState]]:
        report = self.probe.request({})
        for database, key, kind, state in report.queues:
            if state.is_consumed and len(self._known) < _MAX_KNOWN:
                self._known[database, key] = kind
        return [(queue_name(database, key), state) for database, key, _, state in report.queues]

    def _plan(self) -> dict[str, object]:
        config = self._container.details["Config"]
        words = [*(config.get("Entrypoint") or ()), *(config.get("Cmd") or ())]
        variables = self._container.variables
        paths = redis_settings.files_named(words, variables)
        folder = config.get("WorkingDir") or "/"
        files = [self._container.read_text(posixpath.join(folder, path), _MAX_FILE_BYTES) for path in paths]
        host, port = redis_settings.address(self._title, words, files)
        logins = redis_settings.logins(words, variables, files, map(_variables, self._neighbours))
        self.passwords = [login[-1] for login in logins]
        return {"host": host, "port": port, "logins": logins}


def _variables(container: Container) -> dict[str, str]:
    """Return the container's environment variables, or an empty dict if it is gone."""
    try:
        return container.variables
    except read_errors():
        return {}
