"""The HTTP application: its routes, middleware and common response headers."""

import logging
from collections.abc import Awaitable, Callable
from http import HTTPStatus

from aiohttp import web

from orchestrator.api.backend import ClusterBackend, EngineClient, Lifecycle
from orchestrator.api.context import (
    API_VERSION,
    CONTEXT,
    MIN_API_VERSION,
    Context,
    EngineNetworks,
    api_version,
    has_disconnected,
)
from orchestrator.api.errors import BadRequest, RequestError, status_and_message
from orchestrator.api.requests import message_response
from orchestrator.api.routes import add_routes
from orchestrator.model.errors import ClusterError
from orchestrator.model.limits import MAX_API_BODY_BYTES

Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]

_logger = logging.getLogger(__name__)
_LOGGED_CHARACTERS = 500


def create_app(
    lifecycle: Lifecycle,
    cluster: Callable[[], ClusterBackend | None],
    engine: EngineClient,
    *,
    can_forward: bool = True,
) -> web.Application:
    """Create the Docker Engine API application for swarm mode.

    `cluster` returns the cluster while this node is a running manager, else None. `can_forward` is False for the
    instance that serves other managers, so that a request is forwarded at most once.
    """
    application = web.Application(
        middlewares=[error_middleware, version_middleware], client_max_size=MAX_API_BODY_BYTES
    )
    application[CONTEXT] = Context(lifecycle, cluster, engine, EngineNetworks(engine), can_forward)
    application.on_response_prepare.append(_add_headers)
    add_routes(application)
    return application


@web.middleware
async def error_middleware(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Convert errors to Docker's JSON. An unexpected exception yields a one-line response and a logged traceback."""
    try:
        return await handler(request)
    except (ClusterError, RequestError) as error:
        status, message = status_and_message(error)
        # The message is escaped and truncated, because it may echo request data that is long or resembles log lines.
        _logger.info(
            "request rejected: %r", message[:_LOGGED_CHARACTERS], extra={"method": request.method, "status": status}
        )
        return message_response(status, message)
    except web.RequestPayloadError:
        return message_response(HTTPStatus.BAD_REQUEST, "invalid request body: it does not match the request headers")
    except web.HTTPRequestEntityTooLarge:
        return message_response(HTTPStatus.REQUEST_ENTITY_TOO_LARGE, "request body too large")
    except web.HTTPException as error:
        if error.status in (HTTPStatus.NOT_FOUND, HTTPStatus.METHOD_NOT_ALLOWED):
            return message_response(HTTPStatus.NOT_FOUND, "page not found")
        return message_response(HTTPStatus(error.status), error.reason)
    except Exception as error:
        extra = {"method": request.method, "path": request.path}
        if isinstance(error, ConnectionError) and has_disconnected(request):
            _logger.debug("client disconnected", extra=extra)
        else:
            _logger.exception("request failed", extra=extra)
        return message_response(HTTPStatus.INTERNAL_SERVER_ERROR, "internal error: see the swarmd log")


@web.middleware
async def version_middleware(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Reject unsupported API versions."""
    version = api_version(request)
    if version > API_VERSION:
        raise BadRequest(
            f"client version {_text(version)} is too new. Maximum supported API version is {_text(API_VERSION)}"
        )
    if version < MIN_API_VERSION:
        raise BadRequest(
            f"client version {_text(version)} is too old. Minimum supported API version is {_text(MIN_API_VERSION)}, "
            "please upgrade your client to a newer version"
        )
    return await handler(request)


async def _add_headers(request: web.Request, response: web.StreamResponse) -> None:
    response.headers.setdefault("Api-Version", _text(API_VERSION))
    response.headers.setdefault("Docker-Experimental", "false")
    response.headers.setdefault("Ostype", "linux")
    response.headers["Server"] = "swarmd (linux)"
    if response.content_length is None and response.status != HTTPStatus.NO_CONTENT:
        # The node's proxy can keep a connection alive only if it knows the response's length.
        response.headers["Connection"] = "close"
        response.force_close()


def _text(version: tuple[int, int]) -> str:
    return f"{version[0]}.{version[1]}"
