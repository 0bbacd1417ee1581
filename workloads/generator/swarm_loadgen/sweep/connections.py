"""Closes the connections of a sweep: an idle one would delay the drain of a task, or outlast the sweep's target."""

from __future__ import annotations

from locust.contrib.fasthttp import FastHttpSession
from requests import Session
from requests.adapters import HTTPAdapter


def close_connections(client: object) -> None:
    """The client keeps its cookies, and can connect again. Any other object is ignored."""
    if isinstance(client, FastHttpSession):
        client.client.clientpool.close()
    elif isinstance(client, Session):
        for adapter in client.adapters.values():
            if isinstance(adapter, HTTPAdapter):
                _close_pools(adapter)
        client.close()


def _close_pools(adapter: HTTPAdapter) -> None:
    """urllib3 leaves that to the garbage collector, so any response that a user has kept would prevent it."""
    pools = adapter.poolmanager.pools
    for key in pools.keys():  # noqa: SIM118 - the container refuses iteration
        pools[key].close()
