"""Maps errors to HTTP responses: the only place that knows status codes.

In Docker a cluster error passes through two layers, gRPC and HTTP, and its message shows both. The HTTP statuses follow
moby's `daemon/server/httpstatus`, and the gRPC codes follow swarmkit's `manager/controlapi`.
"""

from http import HTTPStatus

from orchestrator.model import errors


class RequestError(Exception):
    """The HTTP layer itself rejects the request."""

    status = HTTPStatus.BAD_REQUEST


class BadRequest(RequestError):
    """The request is malformed."""


class ObjectNotFound(RequestError):
    """No object has that id or name."""

    status = HTTPStatus.NOT_FOUND


class Conflict(RequestError):
    """The requested change is already in place."""

    status = HTTPStatus.CONFLICT


class NotAllowed(RequestError):
    """The request is forbidden."""

    status = HTTPStatus.FORBIDDEN


class EngineResponseError(RequestError):
    """The local engine rejected a forwarded request. The error has the engine's message and status."""

    def __init__(self, status: HTTPStatus, message: str) -> None:
        super().__init__(message)
        self.status = status


class Unauthorized(RequestError):
    """The client's credentials are missing or wrong."""

    status = HTTPStatus.UNAUTHORIZED


class NotAvailable(RequestError):
    """This node is not in a state to serve the request."""

    status = HTTPStatus.SERVICE_UNAVAILABLE


# Ordered from the most specific class to the most general. The first match wins.
_STATUS_BY_ERROR: tuple[tuple[type[errors.ClusterError], str, HTTPStatus], ...] = (
    (errors.NoLeader, "Unknown", HTTPStatus.INTERNAL_SERVER_ERROR),
    (errors.LostLeadership, "Unknown", HTTPStatus.INTERNAL_SERVER_ERROR),
    (errors.BadConstraint, "Unknown", HTTPStatus.INTERNAL_SERVER_ERROR),
    (errors.InvalidArgument, "InvalidArgument", HTTPStatus.BAD_REQUEST),
    (errors.JoinRefused, "InvalidArgument", HTTPStatus.BAD_REQUEST),
    (errors.NotFound, "NotFound", HTTPStatus.NOT_FOUND),
    (errors.AlreadyExists, "AlreadyExists", HTTPStatus.CONFLICT),
    (errors.OutOfSequence, "Unknown", HTTPStatus.INTERNAL_SERVER_ERROR),
    (errors.FailedPrecondition, "FailedPrecondition", HTTPStatus.BAD_REQUEST),
    (errors.Forbidden, "PermissionDenied", HTTPStatus.FORBIDDEN),
    (errors.NotSupported, "Unimplemented", HTTPStatus.NOT_IMPLEMENTED),
)


def status_and_message(error: errors.ClusterError | RequestError) -> tuple[HTTPStatus, str]:
    """The HTTP status and message for an error."""
    if isinstance(error, RequestError):
        return error.status, str(error)
    for kind, code, status in _STATUS_BY_ERROR:
        if isinstance(error, kind):
            return status, f"rpc error: code = {code} desc = {error}"
    if isinstance(error, errors.Unavailable):
        return HTTPStatus.SERVICE_UNAVAILABLE, str(error)
    return HTTPStatus.INTERNAL_SERVER_ERROR, f"rpc error: code = Unknown desc = {error}"
