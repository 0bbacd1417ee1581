"""Shared handling of secret and config requests, which differ only in how the content is stored."""

import base64
import binascii
import re
from http import HTTPStatus

from aiohttp import web

from orchestrator.api import requests
from orchestrator.api.convert.units import cluster_object, labels
from orchestrator.api.errors import BadRequest
from orchestrator.api.list_filters import Filters
from orchestrator.api.wire import swarm as wire
from orchestrator.api.wire.common import Driver, JSONObject
from orchestrator.model.errors import InvalidArgument, NotSupported
from orchestrator.model.files import TEMPLATING_DRIVER, ConfigObject, FileKind, Secret
from orchestrator.model.labels import Labels

FILTERS = ("id", "label", "name", "names")


def matches(item: Secret | ConfigObject, filters: Filters) -> bool:
    """Whether the filters select the item. `names` match exactly, `name` and `id` match prefixes."""
    return (
        filters.exact("names", item.name)
        and filters.prefix("name", item.name)
        and filters.prefix("id", item.id)
        and filters.labels("label", item.labels)
    )


async def read_create_request(request: web.Request, kind: FileKind) -> tuple[wire.FileSpec, bytes]:
    """Read the spec and content of a new file. Raises `BadRequest`, and `NotSupported` for unsupported options."""
    spec = await requests.read_body(request, wire.FileSpec)
    if kind is FileKind.SECRET and spec.driver is not None:
        if not spec.driver.name:
            raise InvalidArgument("secret driver must have a name")
        raise NotSupported(
            f"secret driver '{spec.driver.name}' is not supported: only the built-in secret store is available"
        )
    _check_templating(spec, kind)
    return spec, payload_from_wire(spec)


async def read_new_labels(
    request: web.Request, item: Secret | ConfigObject, kind: FileKind, payload: bytes
) -> tuple[int, Labels]:
    """Read (version, labels) from an update of `item`, whose content is `payload`. Raises for any other change."""
    spec = await requests.read_body(request, wire.FileSpec)
    version = _version(request, kind)
    _check_templating(spec, kind)
    is_other_template = spec.templating is not None and templating_of(spec) != item.templating
    if spec.name != item.name or is_other_template or (spec.data and payload_from_wire(spec) != payload):
        raise InvalidArgument("only updates to Labels are allowed")
    return version, labels(spec.labels)


def payload_from_wire(spec: wire.FileSpec) -> bytes:
    """Decode the content. Raises `BadRequest` if it is not base64."""
    try:
        return base64.b64decode(spec.data.replace("\n", "").replace("\r", ""), validate=True)
    except (binascii.Error, ValueError) as error:
        raise BadRequest(f"invalid JSON: data is not base64-encoded: {error}") from error


def secret_to_wire(secret: Secret) -> JSONObject:
    """Convert a secret, without its content."""
    return _to_wire(secret, b"")


def config_to_wire(config: ConfigObject) -> JSONObject:
    """Convert a config, with its content."""
    return _to_wire(config, config.data)


def _to_wire(item: Secret | ConfigObject, data: bytes) -> JSONObject:
    spec = wire.FileSpec(
        name=item.name,
        labels=dict(item.labels),
        data=base64.b64encode(data).decode(),
        templating=Driver(name=item.templating) if item.templating else None,
    )
    return cluster_object(item, spec=spec)


def no_content_response() -> web.Response:
    """The response to a successful removal."""
    return web.Response(status=HTTPStatus.NO_CONTENT)


def templating_of(spec: wire.FileSpec) -> str:
    """The name of the requested templating driver; empty if there is none."""
    return spec.templating.name if spec.templating is not None else ""


def _check_templating(spec: wire.FileSpec, kind: FileKind) -> None:
    if spec.templating is not None and spec.templating.name not in ("", TEMPLATING_DRIVER):
        raise NotSupported(f"{kind} templating driver '{spec.templating.name}' is not supported")


def _version(request: web.Request, kind: FileKind) -> int:
    text = request.query.get("version", "")
    version = requests.uint64(text) if re.fullmatch("[0-9]+", text) else None
    if version is None:
        raise BadRequest(f"invalid {kind} version")
    return version
