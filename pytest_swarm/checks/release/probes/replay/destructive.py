"""Applies the words for danger to recorded requests. Only `explorer/gate.py` protects a real site. Pure."""

from __future__ import annotations

from pytest_swarm.stack.client.messages import Request
from swarm_loadgen.crawl.danger import is_dangerous_operation
from swarm_loadgen.crawl.words import DESTRUCTIVE, operation_words


def operation_of(request: Request) -> str:
    method = f"{request.method} {request.header('x-http-method-override')}"
    return operation_words(method, request.target, request.body.decode("latin-1"))


def is_destructive(request: Request) -> bool:
    return bool(DESTRUCTIVE.search(operation_of(request)))


def is_dangerous_request(request: Request) -> bool:
    return is_dangerous_operation(operation_of(request), is_write=request.is_write)


def deleted_path(request: Request) -> str:
    """Return the path of what a destructive request removes, such as `/notes/7` for `POST /notes/7/delete`."""
    path = request.path.rstrip("/")
    return path if request.method == "DELETE" else path.rpartition("/")[0]
