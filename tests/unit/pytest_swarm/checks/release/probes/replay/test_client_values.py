"""Each pass generates its own keys, ids and names, and leaves those of existing rows alone."""

from __future__ import annotations

import secrets
from typing import Any

import pytest

from pytest_swarm.stack.client.messages import Request, Response
from tests.unit.pytest_swarm.checks.release.probes.replay.visits import Client, Visit, reply, to

PROJECT = "7c9e6679-7425-40de-944b-e07fc1f90ae7"
NOTE = "f47ac10b-58cc-4372-a567-0e02b2c3d479"


@pytest.mark.parametrize(
    ("document", "headers"),
    [({}, {"Idempotency_Key": "k-1"}), ({}, {"PayPal_Request_Id": NOTE}), ({"idempotencyKey": "pay-once"}, {})],
)
def test_an_idempotency_key_is_renewed_once_in_a_pass(document: dict[str, str], headers: dict[str, str]) -> None:
    keys: list[str] = []

    def application(version: int, request: Request) -> Response:
        keys.append(f"{request.headers}{request.body!r}")
        return reply({}, 500 if version == 2 and keys.count(keys[-1]) == 1 else 200)

    recorded = Visit(application, lambda client: [client("/pay", document, **headers) for _ in range(2)])

    assert keys[::2] == keys[1::2]
    assert len(set(keys)) == len(keys) // 2
    assert recorded.failed(2, 2) == ["POST /pay"]


@pytest.mark.parametrize(
    ("target", "document"), [("/notes", {"id": NOTE, "project_id": PROJECT}), (f"/notes/{NOTE}", {"text": "a"})]
)
def test_a_uuid_is_renewed_unless_it_names_an_existing_row(target: str, document: dict[str, str]) -> None:
    notes: dict[str, int] = {}

    def application(version: int, request: Request) -> Response:
        sent, last = request.json() or {}, request.path.rpartition("/")[2]
        if request.method == "GET":
            return reply({}, 404 if last not in notes else 500 if notes[last] > version else 200)
        if sent.get("project_id", PROJECT) != PROJECT:
            return reply({}, 404)
        notes.setdefault(sent.get("id", last), version)
        return reply({})

    def visit(client: Client) -> None:
        client("/stars", {"project_id": PROJECT} if "id" not in document else {})
        client(target, document)
        client(f"/notes/{NOTE}")

    recorded = Visit(application, visit)

    assert (recorded.excluded, recorded.failed(2, 1)) == ({}, ["GET /notes/*"])


@pytest.mark.parametrize(
    ("path", "user"),
    [
        ("/signup", {"email": "bob@example.com", "password": "otter"}),
        ("/users", {"name": "bob"}),
        ("/login", {"user": "user-3f9a2c"}),
    ],
)
def test_a_user_is_created_afresh_so_that_a_missed_row_is_found(path: str, user: dict[str, str]) -> None:
    users: set[str] = set()
    sessions: dict[str, str] = {}

    def application(version: int, request: Request) -> Response:
        if request.method == "POST":
            users.add(name := next(iter(request.json().values())))
            sessions[cookie := f"sid={secrets.token_hex()}"] = name
            return reply({}, cookie=cookie)
        is_missed = request.path == "/profile" and version == 2 and sessions[request.header("cookie")] not in migrated
        return reply({}, 500 if is_missed else 200)

    def visit(client: Client) -> None:
        cookie = client(path, user).header("set-cookie")
        client("/", Cookie=cookie)
        client("/profile", Cookie=cookie)

    recorded = Visit(application, visit)
    migrated = set(users)

    assert recorded.failed(1, 2) == ["GET /profile"]


@pytest.mark.parametrize(
    ("path", "method", "document"),
    [
        ("/sessions", "POST", {"username": "ann", "password": "otter"}),
        ("/account", "PUT", {"username": "ann"}),
        ("/invitations", "POST", {"email": "ann@python.org"}),
        ("/orders", "POST", {"sku": "TEA"}),
    ],
)
def test_other_values_are_never_changed(path: str, method: str, document: dict[str, str]) -> None:
    sent: list[Any] = []

    def application(_: int, request: Request) -> Response:
        sent.append(request.json())
        return reply({}, 201 if method == "POST" else 200)

    Visit(application, lambda client: client(path, document, method)).attempts(2, 2)

    assert sent == [document] * len(sent)


def test_a_slug_follows_its_renewed_name() -> None:
    writers: dict[str, int] = {}

    def application(version: int, request: Request) -> Response:
        if request.method == "GET":
            return reply({}, 500 if writers[request.path] > version else 200)
        writers.setdefault(path := "/teas/" + request.json()["title"].lower().replace(" ", "-"), version)
        return to(path)

    recorded = Visit(application, lambda client: client(client("/teas", {"title": "Oolong Tea"}).redirect))

    assert (recorded.excluded, recorded.failed(2, 1)) == ({}, ["GET /teas/oolong-tea"])
