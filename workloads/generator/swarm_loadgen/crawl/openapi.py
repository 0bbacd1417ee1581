"""Turns the GET operations of an OpenAPI document into addresses, with the ids that responses have had. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import Any
from urllib.parse import quote, urlencode

from swarm_loadgen.crawl.addresses import absolute, route_of, target_of
from swarm_loadgen.crawl.words import words

DOCUMENTS = (
    "openapi.json",
    "swagger.json",
    "schema/?format=json",
    "v3/api-docs",
    "swagger/v1/swagger.json",
    "api-json",
    "openapi/v1.json",
)
_WRAPPERS = ("", "data", "results", "items", "content")
_PARAMETER = re.compile(r"([\w-]*)/\{([^}]+)\}")
_LINK = re.compile(r'^(?:/|http)\S*$|(?<=\shref=")[^"]+')
"""A whole value, or a link in a fragment of a page. An attribute such as `:href` holds a script."""
_MAX_FOLDERS = 5
_MAX_ITEMS = 20
_MAX_DEPTH = 8
_CANDIDATES = 2


def is_document(content: object) -> bool:
    return bool(_object(content, "paths")) and isinstance(content, dict) and bool({"openapi", "swagger"} & {*content})


def folders_of(urls: Iterable[str]) -> list[str]:
    """Return the likely roots of an API with these URLs, which may have an index, and one of the `DOCUMENTS`."""
    folders = ["/", "/api/"]
    for url in urls:
        parts = route_of(url).split("/")[1:-1]
        folders += [f"/{'/'.join(parts[:count])}/" for count in (1, 2) if parts and "{id}" not in parts[:count]]
    return list(dict.fromkeys(folders))[:_MAX_FOLDERS]


class KnownValues:
    """The first values of each member of the latest JSON responses, such as `slug` and `order id`."""

    def __init__(self) -> None:
        self.values: dict[str, list[object]] = {}

    def learn(self, url: str, content: object) -> Iterator[str]:
        """Keep the values of a response, and yield those that may be links."""
        resource = route_of(url).replace("{id}", "").partition("?")[0]
        found: dict[str, dict[object, None]] = {}
        for owner, name, value in _members(content, resource, _MAX_DEPTH):
            for key in (words(name), f"{_noun(owner)} {words(name)}"):
                found.setdefault(key, {})[value] = None
            yield from (absolute(url, address) for address in _LINK.findall(str(value)))
        self.values |= {key: list(values)[:_CANDIDATES] for key, values in found.items()}

    def of(self, name: str, resource: str) -> list[object]:
        """Return the values for a parameter such as `order_id`, or for `id` after `/orders/`."""
        name = re.sub(r"\bpk$", "id", words(name))
        stem, _, last = name.rpartition(" ")
        keys = [f"{_noun(stem or resource)} {last}", *([name] if name != "id" else [])]
        return [value for key in keys for value in self.values.get(key, ())][:_CANDIDATES]


def reads(document: Any, url: str, known: KnownValues, *, guesses: bool) -> Iterator[tuple[str, str]]:
    """Yield URLs on the host of the document's `url`, with their routes. With `guesses`, an unknown parameter is 1."""
    origin = absolute(url, "/").rstrip("/")
    for path in _object(document, "paths"):
        item = _object(document["paths"], path)
        if "get" not in item or not path.startswith("/"):
            continue
        servers = _object(item, "get").get("servers") or item.get("servers") or document.get("servers")
        prefix = _prefix(_object(servers, 0), document, url)
        listed = (each.get("parameters") for each in (item, _object(item, "get")))
        parameters = [_resolved(document, each) for own in listed if isinstance(own, list) for each in own]
        required = {str(each.get("name")): each for each in parameters if each.get("required")}
        resources = {name: resource for resource, name in _PARAMETER.findall(path)}
        in_query = [name for name, each in required.items() if each.get("in") == "query"]
        choices = {}
        for name in (*resources, *in_query):
            values = [*known.of(name, resources.get(name, "")), *_examples(document, required.get(name, {}))]
            choices[name] = values or ([1] if guesses else [])
        for number in range(_CANDIDATES if all(choices.values()) else 0):
            chosen = {name: values[number % len(values)] for name, values in choices.items()}
            target = path
            for name in resources:
                target = target.replace(f"{{{name}}}", quote(str(chosen[name]), safe=""))
            query = urlencode({name: chosen[name] for name in in_query})
            yield f"{origin}{prefix}{target}?{query}".removesuffix("?"), prefix + _PARAMETER.sub(r"\1/{id}", path)


def _prefix(server: dict[str, Any], document: Any, url: str) -> str:
    """Return only the path of a server, because its host may be that of production."""
    address = str(server.get("url") or absolute(url, "/" + str(document.get("basePath") or "").lstrip("/")))
    for name in _object(server, "variables"):
        address = address.replace(f"{{{name}}}", str(_object(server["variables"], name).get("default", "")))
    return target_of(absolute(url, address)).rstrip("/")


def _examples(document: Any, parameter: dict[str, Any]) -> Iterator[object]:
    for holder in (parameter, _resolved(document, parameter.get("schema"))):
        named = [_resolved(document, each).get("value") for each in _object(holder, "examples").values()]
        listed = [
            each for name in ("examples", "enum") if isinstance(holder.get(name), list) for each in holder[name][:1]
        ]
        found = (holder.get("example"), *named, holder.get("default"), holder.get("const"), *listed)
        yield from (each for each in found if each is not None)


def _resolved(document: Any, part: object) -> dict[str, Any]:
    """Follow a reference within the document."""
    if not isinstance(part, dict) or "$ref" not in part:
        return part if isinstance(part, dict) else {}
    found: dict[str, Any] = document
    for name in str(part["$ref"]).split("/")[1:]:
        found = _object(found, name)
    return found


def _object(holder: Any, key: str | int) -> dict[str, Any]:
    """Return a member that is an object. A document may have anything in its place."""
    members = dict(enumerate(holder)) if isinstance(holder, list) else holder
    member = members.get(key) if isinstance(members, dict) else None
    return member if isinstance(member, dict) else {}


def _members(value: object, owner: str, depth: int) -> Iterator[tuple[str, str, str | int]]:
    """Yield each text and integer, with the name of its object and its own."""
    items = [("", item) for item in value[:_MAX_ITEMS]] if isinstance(value, list) else []
    for name, item in value.items() if isinstance(value, dict) else items:
        if isinstance(item, dict | list) and depth:
            yield from _members(item, owner if name in _WRAPPERS else name, depth - 1)
        elif item and isinstance(item, str | int):
            yield owner, name, item


def _noun(text: str) -> str:
    """Return the last word, in one form for its singular and its plural."""
    return re.sub(r"(ies|e?s|y|e)$", "", words(text).rpartition(" ")[2])
