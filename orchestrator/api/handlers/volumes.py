"""Volumes: handled by the engine. Cluster volumes are not supported."""

from http import HTTPStatus
from typing import NoReturn

from aiohttp import web

from orchestrator.api import requests
from orchestrator.api.context import CONTEXT, Context
from orchestrator.api.requests import json_response
from orchestrator.model.errors import NotSupported

TIMEOUT_S = 150.0
"""The engine's timeout for a volume plugin is two minutes."""


async def create(request: web.Request) -> web.StreamResponse:
    """`POST /volumes/create`: forwarded to the engine, except for a cluster volume."""
    context = request.app[CONTEXT]
    body = await requests.read_object(request)
    if any(key.lower() == "clustervolumespec" and value is not None for key, value in body.items()):
        _reject(context)
    response = await context.engine.request("POST", "/volumes/create", None, body, TIMEOUT_S)
    return json_response(response, HTTPStatus.CREATED)


async def update(request: web.Request) -> web.StreamResponse:
    """`PUT /volumes/{name}`: only for cluster volumes, as in Docker."""
    _reject(request.app[CONTEXT])


def _reject(context: Context) -> NoReturn:
    """Raise the not-a-manager error if it applies, otherwise the error for cluster volumes."""
    context.manager()
    raise NotSupported("cluster volumes are not supported: this swarm has no CSI plugins")
