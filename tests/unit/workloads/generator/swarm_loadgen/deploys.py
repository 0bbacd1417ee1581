"""Simulates a deploy without a network: responses are assessed as by the load, and judged as by the ledger."""

from __future__ import annotations

import dataclasses
import http.client
import json
from collections.abc import Sequence

from pytest_swarm.analysis.ledger import Ledger, balance
from pytest_swarm.analysis.phases import Operation, split_into_phases
from swarm_loadgen.assessment import Response, assess, assess_head
from swarm_loadgen.content import Body
from swarm_loadgen.masking import Mask
from swarm_loadgen.record import ClientRecord, Shape
from swarm_loadgen.request import Request
from swarm_loadgen.shapes import describe

COUNT = 20
"""Responses before the deploy, and after it."""


@dataclasses.dataclass(frozen=True)
class Reply:
    body: bytes = b""
    headers: Sequence[str] = ("Content-Type: text/html",)
    status: int = 200
    replaced_cookies: tuple[str, ...] = ()


def page(text: str, *headers: str, status: int = 200) -> Reply:
    return Reply(text.encode(), (*headers, "Content-Type: text/html"), status)


def document(value: object, *headers: str, status: int = 200) -> Reply:
    return Reply(json.dumps(value).encode(), (*headers, "Content-Type: application/json"), status)


def message_of(lines: Sequence[str]) -> http.client.HTTPMessage:
    headers = http.client.HTTPMessage()
    for line in lines:
        name, _, value = line.partition(": ")
        headers[name] = value
    return headers


def shape_of(media_type: str, encoding: str, location: str, body: bytes, *, is_good: bool = True) -> Shape:
    return describe(Body(body, media_type, encoding), location, is_good=is_good, mask=Mask()).shape


def record_of(
    reply: Reply, *, path: str = "/", method: str = "GET", sent: Sequence[str] = (), contains: str = "", until: str = ""
) -> ClientRecord:
    """Return the record of a request to https://shop.example, as the ledger reads it."""
    own = {"Host": "shop.example", **dict(message_of(sent).items())}
    mask = Mask.of_request(own, None, path)
    request = Request("https", frozenset(range(200, 400)), own, contains=contains, until=until, mask=mask)
    headers = message_of(reply.headers)
    record = ClientRecord("", "n1:443", 0.0, 0.0, method=method, path=path.partition("?")[0], status=reply.status)
    assess_head(record, headers, mask)
    response = Response(method, path, own, reply.status, headers, reply.body)
    assess(record, dataclasses.replace(response, replaced_cookies=reply.replaced_cookies, had_cookies=True), request)
    return ClientRecord.from_json(json.loads(json.dumps(record.to_json())))


def deploy(
    before: Reply | Sequence[Reply],
    after: Reply | Sequence[Reply],
    *,
    path: str = "/",
    method: str = "GET",
    sent: Sequence[str] = (),
) -> Ledger:
    """Return the ledger of a deploy. Several replies take turns."""
    records: list[ClientRecord] = []
    for replies in (before, after):
        each = [replies] if isinstance(replies, Reply) else replies
        distinct = [record_of(reply, path=path, method=method, sent=sent) for reply in each]
        records += [distinct[number % len(distinct)] for number in range(COUNT)]
    records = [
        dataclasses.replace(record, request_id=f"r{number:03}", scheduled=number, finished=number)
        for number, record in enumerate(records)
    ]
    phases = split_into_phases(0.0, 2.0 * COUNT, [Operation("update", COUNT - 0.5, COUNT - 0.25)])
    return balance(records, [], phases, len(records))
