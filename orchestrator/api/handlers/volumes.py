"""Volumes: handled by the engine. Cluster volumes are not supported."""

from http import HTTPStatus
from typing import NoReturn

from aiohttp import web

from orchestrator.api import requests
from orchestrator.api.context import CONTEXT, Context
from orchestrator.api.requests import json_response
from orchestrator.model.errors import NotSupported

DEADLINE_S = 150.0
"""The engine gives a volume plugin two minutes."""


async def create(request: web.Request) -> web.StreamResponse:
    """`POST /volumes/create`: the engine's answer, except for a cluster volume."""
    context = request.app[CONTEXT]
    body = await requests.read_object(request)
    if any(key.lower() == "clustervolumespec" and value is not None for key, value in body.items()):
        _refuse(context)
    answer = await context.engine.request("POST", "/volumes/create", None, body, DEADLINE_S)
    return json_response(answer, HTTPStatus.CREATED)


async def update(request: web.Request) -> web.StreamResponse:
    """`PUT /volumes/{name}`: only for cluster volumes, as in Docker."""
    _refuse(request.app[CONTEXT])


def _refuse(context: Context) -> NoReturn:
    """Raise the error for a node that is no manager, else the one for cluster volumes."""
    context.manager()
    raise NotSupported("cluster volumes are not supported: this swarm has no CSI plugins")
