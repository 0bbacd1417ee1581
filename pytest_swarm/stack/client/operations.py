"""Reads the envelopes of APIs that have many operations on one path: GraphQL, JSON-RPC and tRPC. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any, NamedTuple

_GRAPHQL_KEYS = frozenset({"query", "variables", "operationName", "extensions"})
_IGNORED = re.compile(r'"(?:[^"\\\n]|\\.)*"|#[^\n\r]*')
_BRACKET = re.compile(r"[{}()]")
_HEAD = re.compile(r"\s*(?:(query|mutation|fragment)\b\s*(\w*)[^{]*)?")
_FIRST_FIELD = re.compile(r"\s*(?:\.\.\.\s*)?(\w+)\b(?!\s*[=!])")
_RESULT_KEYS = frozenset({"error", "errors", "data", "result", "id", "jsonrpc", "extensions"})
_NAME = re.compile(r"[\w./:-]{1,64}", re.ASCII)
_MAX_DEPTH = 8


class Definition(NamedTuple):
    kind: str = ""
    name: str = ""


def graphql_operation(call: Any) -> Definition:
    """Return the type and the name of the operation in a GraphQL request; empty strings for anything else."""
    if not isinstance(call, dict) or not _GRAPHQL_KEYS.issuperset(call) or not isinstance(call.get("query"), str):
        return Definition()
    definitions = _definitions(_IGNORED.sub(" ", call["query"]))
    operations = [definition for definition in definitions if definition.kind != "fragment"] or [Definition()]
    chosen = next((operation for operation in operations if operation.name == call.get("operationName")), operations[0])
    # A mistake would send a write to a real site, so a query must not even mention a mutation.
    return Definition() if chosen.kind == "query" and re.search(r"\bmutation\b", call["query"]) else chosen


def operation_name(call: Any) -> str:
    """Return the name of a GraphQL operation, the hash of a persisted one without a name, or a JSON-RPC method."""
    if not isinstance(call, dict):
        return ""
    persisted = call.get("extensions")
    for key in ("persistedQuery", "sha256Hash"):
        persisted = persisted.get(key) if isinstance(persisted, dict) else None
    method = call.get("method") if "jsonrpc" in call or "params" in call else None
    names = (graphql_operation(call).name, call.get("operationName"), method, persisted, call.get("documentId"))
    return next((name for name in names if isinstance(name, str) and _NAME.fullmatch(name.removeprefix("sha256:"))), "")


def failed_calls(batch: Any, depth: int = _MAX_DEPTH) -> Iterator[Any]:
    """Yield the error of each call in a batch that has no result. tRPC nests its streamed results in lists."""
    if isinstance(batch, list) and depth:
        for call in batch:
            yield from failed_calls(call, depth - 1)
    elif isinstance(batch, dict) and "json" in batch and depth:
        yield from failed_calls(batch["json"], depth - 1)
    elif isinstance(batch, dict) and _RESULT_KEYS.issuperset(batch):
        error = batch.get("error") or batch.get("errors")
        data = batch.get("result") or batch.get("data")
        if isinstance(error, dict | list) and error and not (any(data.values()) if isinstance(data, dict) else data):
            yield error.get("json", error) if isinstance(error, dict) else error


def _definitions(document: str) -> Iterator[Definition]:
    """Yield the type and the name of each definition, up to the first that is not GraphQL."""
    depth = start = 0
    for bracket in _BRACKET.finditer(document):
        if bracket[0] == "{" and not depth:
            head = _HEAD.fullmatch(document[start : bracket.start()].partition("(")[0])
            field = _FIRST_FIELD.match(document, bracket.end())
            if not head or not field:
                return
            yield Definition(head[1] or "query", head[2] or field[1])
        depth += 1 if bracket[0] in "{(" else -1
        start = bracket.end() if bracket[0] == "}" and not depth else start
