"""Compares the digests of the managers' applied state."""

from collections.abc import Mapping

from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from tests.consistency.docker_client import DockerClient


def wait_digests(connections: Mapping[str, DockerClient], *, timeout: float = 60.0) -> dict[str, str]:
    """Return each manager's digest, by name, once all have the same applied index.

    The digests are equal if all managers applied the same batches from the start. Raises DeadlineExceeded if the
    indexes do not match within `timeout` seconds.
    """

    def attempt() -> Done[dict[str, str]] | NotYet:
        states = {}
        for name, connection in connections.items():
            try:
                states[name] = connection.state()
            except OSError as error:
                return NotYet(f"{name}: {error}")
        indexes = {name: index for name, (index, _) in states.items()}
        if len(set(indexes.values())) > 1:
            return NotYet(f"the applied indexes are {indexes}")
        return Done({name: digest for name, (_, digest) in states.items()})

    return wait_until(attempt, what="the managers to reach the same applied index", timeout=timeout)
