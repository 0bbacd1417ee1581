"""Containers: handled by the engine. Standalone containers on cluster networks also get the cluster's DNS server."""

from http import HTTPStatus

from aiohttp import web

from orchestrator.api import requests
from orchestrator.api.container_response_rules import engine_filters, network_ids, rewrite_container
from orchestrator.api.context import CONTEXT
from orchestrator.api.errors import BadRequest
from orchestrator.api.known_networks import wait_for_networks
from orchestrator.api.requests import json_response
from orchestrator.api.standalone_container_rules import (
    address_errors,
    ineffective_setting_warnings,
    mounts_resolv_conf,
    networks_joined,
    requested_networks,
    resolver_settings,
    with_dns_servers,
    with_network_names,
    with_resolv_conf,
)

TIMEOUT_S = 900.0
"""The engine may have to copy the image's files into a new volume, and wait for the volume plugin. Listing containers
with their sizes takes time proportional to the number of files."""


async def list_containers(request: web.Request) -> web.StreamResponse:
    """`GET /containers/json`: the engine's response, rewritten to use the cluster's network ids."""
    context = request.app[CONTEXT]
    query = dict(request.query)
    if "network" in query.get("filters", ""):
        query["filters"] = engine_filters(query["filters"], await context.engine_networks.refresh())
    listed = await context.engine.request("GET", request.rel_url.raw_path, query, None, TIMEOUT_S)
    bridged = await context.engine_networks.lookup(text for container in listed for text in network_ids(container))
    return json_response(
        [rewrite_container(container, bridged, context.engine.managed_mount_dirs) for container in listed]
    )


async def inspect(request: web.Request) -> web.StreamResponse:
    """`GET /containers/{id}/json`: the engine's response, rewritten as in `list_containers`."""
    context = request.app[CONTEXT]
    container = await context.engine.request("GET", request.rel_url.raw_path, dict(request.query), None, TIMEOUT_S)
    bridged = await context.engine_networks.lookup(network_ids(container))
    return json_response(rewrite_container(container, bridged, context.engine.managed_mount_dirs))


async def create(request: web.Request) -> web.StreamResponse:
    """`POST /containers/create`: forwarded to the engine, with a mounted resolv.conf on cluster networks."""
    context = request.app[CONTEXT]
    body = await requests.read_object(request)
    body = with_network_names(body, await wait_for_networks(request, requested_networks(body)))
    networks = networks_joined(body, context.lifecycle.network_configuration.networks)
    for problem in address_errors(body, networks):
        raise BadRequest(problem)
    warnings = ineffective_setting_warnings(body, networks) if networks else []
    if networks and not mounts_resolv_conf(body):
        body = with_resolv_conf(body, await context.engine.resolv_conf(resolver_settings(body, networks)))
    if networks:
        body = with_dns_servers(body, networks)
    response = await context.engine.request("POST", "/containers/create", dict(request.query), body, TIMEOUT_S)
    response["Warnings"] = [*(response.get("Warnings") or ()), *warnings]
    return json_response(response, HTTPStatus.CREATED)
