"""APIs with many operations on one path: their routes, their ids and their errors."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from typing import Any
from urllib.parse import quote, unquote

import pytest

from pytest_swarm.analysis.audits.release.replay import Outcome
from pytest_swarm.analysis.responses.differences import ResponseBaseline, difference
from pytest_swarm.checks.release.probes.replay.comparison import judge, record_of
from pytest_swarm.checks.release.probes.replay.steps import steps_of
from pytest_swarm.stack.client.messages import Request, Response
from swarm_loadgen.masking import Mask
from tests.unit.pytest_swarm.checks.release.probes.replay.visits import Client, Visit, reply

GOOD, BAD = {"result": {"data": {"n": 1}}}, {"error": {"message": "no column total", "code": -32603}}


def post(document: Any) -> Request:
    return Request("POST", "/api", body=json.dumps(document).encode())


def lines(*documents: Any) -> Response:
    body = "".join(json.dumps(each) + "\n" for each in documents)
    return Response(200, headers=(("Content-Type", "application/json"),), body=body.encode())


def persisted(letter: str) -> dict[str, Any]:
    return {"extensions": {"persistedQuery": {"sha256Hash": f"{letter}1" * 32}}}


@pytest.mark.parametrize(
    ("document", "route", "is_write"),
    [
        ({"query": "# cart\nfragment F on A { a { b } } query Cart($a: A = {b: 1}) { ...F }"}, "/api Cart", False),
        ({"query": 'fragment F on A { a(b: "}") } mutation Pay { ...F }'}, "/api Pay", True),
        ({"query": "query A { a } query B { b }", "operationName": "B"}, "/api B", False),
        ({"query": "query A { a } mutation B { b }", "operationName": "B"}, "/api B", True),
        ({"query": "query A { a } mutation B { b }"}, "/api", True),
        ([{"query": "{ a }"}, {"query": "{ b }"}], "/api a,b", False),
        ([{"query": "{ a }"}, {"query": "mutation { b }"}], "/api a,b", True),
        ([{"query": "{ a }"}, persisted("a")], "/api a,*", True),
        ({"operationName": "Cart", **persisted("a")}, "/api Cart", True),
        ({"jsonrpc": "2.0", "id": 1, "method": "cart.get"}, "/api cart.get", True),
        ({"action": "archive", "text": "private"}, "/api action=archive", True),
        ({"method": "card"}, "/api", True),
    ],
)
def test_an_operation_is_a_route(document: Any, route: str, is_write: bool) -> None:
    (step,), _ = steps_of([(post(document), Response(200))])

    assert (step.route, step.is_write) == (route, is_write)


@pytest.mark.parametrize(
    ("common", "rare"),
    [
        (post(persisted("a")), post(persisted("b"))),
        (Request("GET", "/api?operationName=Me"), Request("GET", "/api?operationName=Invoice")),
        (post({"kind": "me"}), post({"kind": "invoice", "year": 2020})),
    ],
)
def test_a_rare_operation_is_not_dropped(common: Request, rare: Request) -> None:
    steps, _ = steps_of([(each, Response(200)) for each in [*[common] * 150, rare]])

    assert steps[-1].request is rare


def graphql(id_: int) -> Response:
    return reply({"data": {"placeOrder": {"id": id_}}})


MUTATION = ("/graphql", {"operationName": "Create", "query": "mutation Create { placeOrder { id } }"})
QUERY = "query Show($id: ID) { order(id: $id) { item } }"
TRPC = ("/trpc/order.place?batch=1", {"0": {"json": {}}})


@pytest.mark.parametrize(
    ("create", "created", "read"),
    [
        (MUTATION, graphql, ("/graphql", {"query": QUERY, "variables": {"id": 700}})),
        (MUTATION, graphql, ("/graphql", {"query": '{ order(id: "700") { item } }'})),
        (MUTATION, graphql, (f"/graphql?query={quote(QUERY)}&variables=" + quote('{"id":700}'),)),
        (
            TRPC,
            lambda id_: reply([{"result": {"data": {"json": {"id": id_}}}}]),
            ("/trpc/user.me,order.byId?batch=1&input=" + quote('{"1":{"json":{"id":700}}}'),),
        ),
        (
            TRPC,
            lambda id_: lines({"json": {"0": [[0], [None, 0, 0]]}}, {"json": [2, 0, [[{"id": id_}]]]}),
            ("/trpc/order.byId?input=700",),
        ),
        (
            ("/rpc", {"jsonrpc": "2.0", "id": 1, "method": "place_order"}),
            lambda id_: reply({"jsonrpc": "2.0", "id": 1, "result": {"id": id_}}),
            ("/rpc", {"jsonrpc": "2.0", "id": 2, "method": "get_order", "params": [700]}),
        ),
    ],
)
def test_a_call_reads_the_row_of_its_own_pass(create: Any, created: Callable[[int], Response], read: Any) -> None:
    writers: list[int] = []

    def application(version: int, request: Request) -> Response:
        text = unquote(request.target) + request.body.decode()
        if "place" in text:
            writers.append(version)
            return created(699 + len(writers))
        is_readable = writers[int(re.findall(r"7\d\d", text)[0]) - 700] == 1
        return reply({"data": {"item": "tea"}}, 200 if is_readable else 500)

    def visit(client: Client) -> None:
        client(*create)
        client(*read)

    recorded = Visit(application, visit)

    assert (recorded.excluded, recorded.findings(1, 1)) == ({}, {})
    assert [each.response.status for each in recorded.attempts(2, 1)] == [200, 500]


@pytest.mark.parametrize(
    ("before", "now", "has_failed"),
    [
        (reply([GOOD, GOOD]), reply([GOOD, BAD], 207), True),
        (reply([GOOD, GOOD]), reply([GOOD, {"jsonrpc": "2.0", "id": 2, **BAD}]), True),
        (lines({"0": [[0]]}, [0, 0, [[GOOD]]]), lines({"0": [[0]]}, [0, 0, [[BAD]]]), True),
        (lines({}, {"json": [0, 0, [[GOOD]]]}), lines({}, {"json": [0, 0, [[BAD]]]}), True),
        (reply([GOOD, BAD], 207), reply([GOOD, BAD], 207), False),
        (reply([GOOD, GOOD]), reply([GOOD, GOOD], 207), False),
        (reply([{"job": "a"}]), reply([{"job": "a"}, {"job": "b", **BAD}]), False),
    ],
)
def test_a_new_error_in_a_batch_fails(before: Response, now: Response, has_failed: bool) -> None:
    judgement = judge(now, [record_of(before, Mask())], Mask(), is_write=False)

    assert (judgement.outcome is Outcome.FAILED, judgement.message) == (has_failed, "no column total" * has_failed)


def test_a_partly_failed_batch_is_a_lost_request() -> None:
    baseline = ResponseBaseline([record_of(reply([GOOD, GOOD]), Mask())])

    found = difference(record_of(reply([GOOD, BAD], 207), Mask()), baseline)

    assert found
    assert found.error
