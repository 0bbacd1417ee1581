"""Finds the values that a response issues to its client: cookies, tokens, and the ids of what it created. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any, NamedTuple
from urllib.parse import parse_qsl, unquote, urljoin, urlsplit

from pytest_swarm.checks.release.probes.replay.fields import fields_of
from pytest_swarm.stack.client.messages import Request, Response
from swarm_loadgen.browser_rules import parse_cookies
from swarm_loadgen.crawl.words import words
from swarm_loadgen.ids import is_id
from swarm_loadgen.markup import Tag, tags_of

MIN_DISTINCT_LENGTH = 8
"""The length from which a value is recognised anywhere. A shorter one, such as the id 7, needs its resource's name."""
_MAX_VALUES = 1000  # a list may have a form, with its own token, in each row
_MAX_DEPTH = 6
_TOKEN_NAME = re.compile(
    r"[cx]srf|token|nonce|session|secret|jwt|^__\w+state|^access$|^refresh$|api_?key", re.IGNORECASE
)
_ID_NAME = re.compile(r"(?:^|_)(?:id|pk|uuid|guid|key|code|slug|number|version)$|[a-z](?:Id|ID)$|^$")
_ID_SUFFIX = re.compile(r"[_-]?(?:ids?|pk|uuid)$")
_VERBS = frozenset({"add", "create", "new"})
_NOT_NOUNS = _VERBS | {"insert", "upsert", "update", "save", "one", "mutation", "payload"}
_ENVELOPES = ("data", "result", "json")
_PROCEDURE = re.compile(r"(?<=[/,])(?:[A-Za-z]+\.)+(?!(?:json|php|html?|aspx?|xml|jsp|do)$)[A-Za-z]+$|(?<=/trpc/).+")
_SLUG_SOURCE = re.compile(r"name|title|slug", re.IGNORECASE)
_SCRIPT_TOKEN = re.compile(r"""([cx]srf[\w-]{0,20}|token)["']?\s*[:=]\s*["']([^"'\s]{8,2000})["']""", re.IGNORECASE)


class Issued(NamedTuple):
    """A value that a response issues. `place` identifies the same value in another response to the same step."""

    place: tuple[str, ...]
    value: str
    resource: str = ""
    """What an id refers to, such as `order`; empty for cookies and tokens."""
    form: tuple[str, str] = ("", "")
    """The method and the target of the form that has this token."""


def issued_by(request: Request, response: Response) -> list[Issued]:
    """Return the issued values. Only a write issues ids, because the ids in a list depend on the current data."""
    found = [*_in_headers(request, response)]
    if (document := response.document) is not None:
        procedure = procedure_of(request)
        resource = _noun(procedure) if procedure else _resource_of(request.path)
        found += _in_json(document, (), resource if request.is_write else "", is_call=bool(procedure))
    elif page := response.html:
        found += _in_page(page, request.target)
    usable = (issued for issued in found if len(issued.value) >= (1 if issued.resource else MIN_DISTINCT_LENGTH))
    return list({(issued.place, issued.value): issued for issued in usable}.values())[:_MAX_VALUES]


def resource_name(name: str) -> str:
    """Reduce `orders`, `order_id` and `orderIds` to `order`."""
    word = _ID_SUFFIX.sub("", name.lower()).replace("-", "_")
    return re.sub(r"(?:ies|e?s|e|y)$", "", word)


def procedure_of(request: Request) -> str:
    """Return the name of the remote procedure that a request calls, such as `createOrder` or `order.create`."""
    return request.operation or next(iter(_PROCEDURE.findall(request.path)), "")


def _noun(procedure: str) -> str:
    """Reduce `placeOrder`, `insert_orders_one` and `order.place` to `order`."""
    names = [word for word in words(procedure.rpartition(".")[0] or procedure).split() if word not in _NOT_NOUNS]
    return (resource_name(names[-1]) if names else "") or "/"


def _resource_of(path: str) -> str:
    names = [name for name in path.split("/") if name and name.lower() not in _VERBS and not name.isdecimal()]
    return (resource_name(names[-1]) if names else "") or "/"


def _in_headers(request: Request, response: Response) -> Iterator[Issued]:
    for name, value in response.headers:
        name = name.lower()
        if name == "set-cookie":
            for cookie, content in parse_cookies(value.partition(";")[0]).items():
                yield Issued(("cookie", cookie), content.strip('"'))
        elif name in ("etag", "authorization") or _TOKEN_NAME.search(name):
            yield Issued(("header", name), value.removeprefix("Bearer "))
        elif name == "location":
            yield from _in_location(value, request)


def _in_location(location: str, request: Request) -> Iterator[Issued]:
    try:
        parts = urlsplit(location)
    except ValueError:
        return
    yield from (Issued(("query", name), value) for name, value in parse_qsl(parts.query) if "/" not in value)
    segments = [unquote(segment) for segment in parts.path.split("/")] if request.is_write else []
    fields = (field for field in fields_of(request) if not field.is_in_path)
    slugs = {words(field.value) for field in fields if _SLUG_SOURCE.search(field.name)}
    slugs -= {"", *map(words, request.path.split("/"))}
    kind = ""  # unlike its position, the name before an id survives a new prefix
    for index, segment in enumerate(segments):
        # An id may be a part: `17-green-tea`, `B17`.
        if any(map(is_id, (segment, *re.split("[-_.A-Z]", segment)))) or words(segment) in slugs:
            yield Issued(("location", kind), segment, _resource_of("/".join(segments[:index])))
        else:
            kind = segment


def _in_json(value: Any, place: tuple[str, ...], resource: str, *, is_call: bool) -> Iterator[Issued]:
    """Yield the tokens and ids in a JSON value, or only the tokens if `resource` is empty."""
    name = place[-1] if place else ""
    if isinstance(value, dict) and len(place) < _MAX_DEPTH:
        for key, member in value.items():
            if key != "id" or "jsonrpc" not in value:
                yield from _in_json(member, (*place, key), resource, is_call=is_call)
    elif isinstance(value, list) and resource and len(place) < _MAX_DEPTH:
        is_batch = is_call and set(place) <= {"json"}
        only_item = value if len(value) == 1 else []
        for item in _flat(value, _MAX_DEPTH) if is_batch else only_item:
            yield from _in_json(item, place, resource, is_call=is_call)
    elif isinstance(value, str) and _TOKEN_NAME.search(name):
        yield Issued(("json", *place), value)
    elif resource and type(value) in (str, int) and _ID_NAME.search(name):
        # `order_id` names its resource; a plain `id` belongs to the object around it, or else to the request's path.
        owners = [(_noun if is_call else resource_name)(parent) for parent in place[-2:-1] if parent not in _ENVELOPES]
        named = resource_name(name) if _ID_SUFFIX.search(name.lower()) else ""
        yield Issued(("json", *place), str(value), named or (owners and owners[0]) or resource)


def _flat(batch: list[Any], depth: int) -> Iterator[dict[str, Any]]:
    """Yield the objects in nested lists, as tRPC streams them."""
    for item in batch:
        if isinstance(item, dict):
            yield item
        elif isinstance(item, list) and depth:
            yield from _flat(item, depth - 1)


def _in_page(page: str, address: str) -> Iterator[Issued]:
    tags = [*tags_of(page)]
    forms = {tag.attributes.get("id"): tag for tag in tags if tag.name == "form"}
    form = None
    fields = []
    overrides = {}
    for tag in tags:
        form = tag if tag.name == "form" else form
        if name := tag.attributes.get("name") or tag.attributes.get("id"):
            owner = None if tag.name == "meta" else forms.get(tag.attributes.get("form", ""), form)
            value = tag.text if tag.name == "textarea" else tag.attributes.get("value") or tag.attributes.get("content")
            if value and name == "_method":
                overrides[owner] = value
            elif value and _TOKEN_NAME.search(name):
                fields.append((name, value, owner))
    for name, value, owner in fields:
        yield Issued(("field", name), value, form=_submission(owner, overrides.get(owner, ""), address))
    # Scripts also get tokens from attributes, such as `data-csrf` and `hx-headers`.
    texts = (" ".join([*(f'{name}="{value}"' for name, value in tag.attributes.items()), tag.text]) for tag in tags)
    yield from (Issued(("script", name), value) for name, value in _SCRIPT_TOKEN.findall("\n".join(texts)))


def _submission(form: Tag | None, override: str, address: str) -> tuple[str, str]:
    """Return the method and the target of a form, without the origin: that differs between recording and replay."""
    if form is None:
        return "", ""
    try:
        action = urlsplit(urljoin(address, form.attributes.get("action", "").strip()))
    except ValueError:
        return "", ""
    return (override or form.attributes.get("method", "get")).upper(), f"{action.path}?{action.query}"
