"""Tokens and ids are found in a response, and paired with those of a replay."""

from __future__ import annotations

from collections.abc import Sequence

import pytest

from pytest_swarm.checks.release.probes.replay.bindings import Bindings
from pytest_swarm.checks.release.probes.replay.issued import Issued, issued_by
from pytest_swarm.stack.client.messages import Request, Response

TOKEN = "abc+defgh/12345"


def in_page(page: str, target: str = "/notes/") -> list[Issued]:
    return issued_by(
        Request("GET", target), Response(200, headers=(("Content-Type", "text/html"),), body=page.encode())
    )


def in_redirect(location: str) -> list[Issued]:
    return issued_by(Request("POST", "/notes"), Response(303, headers=(("Location", location),)))


def form(action: str, token: str, method: str = "post") -> str:
    fields = f"<input name=csrf value={token}><input name=_method value={method}>"
    return f"<form method=post action='{action}'>{fields}</form>"


def sent(bindings: Bindings, token: str) -> str:
    return bindings.render(Request("POST", "/", body=token.encode())).body.decode()


@pytest.mark.parametrize(
    "page",
    [
        f"<input type=hidden name=_csrf value={TOKEN}>",
        f'<input name="_csrf" data-name="x" value="{TOKEN}" data-value="something-else">',
        f"<INPUT x-if='a > b'\nVALUE = '{TOKEN}' NAME=_csrf>",
        f'<input style="{"a" * 5000}" name="_csrf" value="{TOKEN.replace("+", "&#43;")}">',
        f"<!-- <input name=_csrf value='commented-out'> --><meta content={TOKEN} name=csrf-token>",
        f"<input id=csrf value={TOKEN}>",
        f"<button name=nonce value={TOKEN}>Save</button>",
        f"<textarea hidden name=token>{TOKEN}</textarea>",
        f"<body data-csrf={TOKEN}>",
        f'<body hx-headers="{{&quot;X-CSRFToken&quot;: &quot;{TOKEN}&quot;}}">',
        f"<script>if (a<b) csrfToken = '{TOKEN}'</script>",
    ],
    ids=lambda page: page[:30],
)
def test_a_token_is_found_in_any_valid_markup(page: str) -> None:
    assert [each.value for each in in_page(page)] == [TOKEN]


@pytest.mark.parametrize(
    ("old", "new", "rows"),
    [
        ("7", "9", ["1", "7", "9"]),
        ("7", "9", ["9", "7", "1"]),
        ("7", "999", [*map(str, range(300)), "999"]),
        ("0a1b2c3d-77", "0a1b2c3d-99", ["1", "0a1b2c3d-77", "0a1b2c3d-99"]),
    ],
)
def test_a_token_is_paired_by_the_form_of_the_row_that_the_replay_created(
    old: str, new: str, rows: Sequence[str]
) -> None:
    bindings = Bindings()
    bindings.learn(in_redirect(f"/notes/{old}"), in_redirect(f"/notes/{new}"))

    recorded = "".join(form(f"http://127.0.0.1:1/notes/{each}/pin", f"recorded-{each}-") for each in ("1", old))
    replayed = "".join(form(f"{each}/pin", f"replayed-{each}-") for each in rows)
    bindings.learn(in_page(recorded), in_page(replayed))

    assert [sent(bindings, f"recorded-{each}-") for each in ("1", old)] == ["replayed-1-", f"replayed-{new}-"]


@pytest.mark.parametrize(
    "replayed",
    [
        form("/a", "other-token", "delete") + form("/a", "right-token", "patch"),
        form("/b", "other-token") + "<input form=f name=csrf value=right-token><form id=f method=patch action=/a>",
        form("/renamed", "right-token") + form("/b", "other-token"),
    ],
    ids=["by method", "by the attribute form", "by position"],
)
def test_a_token_is_paired_by_its_form_or_else_by_position(replayed: str) -> None:
    bindings = Bindings()

    bindings.learn(in_page(form("/a", "first-token", "patch")), in_page(replayed))

    assert sent(bindings, "first-token") == "right-token"


@pytest.mark.parametrize(
    ("location", "ids"),
    [
        ("/api/v2/notes/7", ["7"]),
        ("/oauth2/done", []),
        ("/notes/NOTE-12", ["NOTE-12"]),
        ("/seats/B17/k3j9xz2m", ["B17", "k3j9xz2m"]),
        ("/u/a%40b.test", ["a@b.test"]),
    ],
)
def test_only_the_ids_of_a_redirect_are_issued(location: str, ids: list[str]) -> None:
    assert [each.value for each in in_redirect(location)] == ids
