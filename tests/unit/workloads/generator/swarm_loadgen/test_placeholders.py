"""Reports contain no values that are specific to one person or one request."""

from __future__ import annotations

import pytest

from swarm_loadgen.ids import path_without_ids
from swarm_loadgen.masking import redact_text


@pytest.mark.parametrize(
    ("path", "common"),
    [
        ("/orders/17/items", "/orders/*/items"),
        ("/u/0b6d1f0e-7a55-4a4e-9d0f-3f1f0a3c9e11", "/u/*"),
        ("/reset/MTIzNDU2Nzg5MDEyMzQ1Ng==", "/reset/*"),
        ("/people/ann@shop.example", "/people/*"),
        ("/api/v2/static/app.2f9c01ab.js", "/api/v2/static/app.2f9c01ab.js"),
        ("/", "/"),
    ],
)
def test_paths_have_no_ids(path: str, common: str) -> None:
    assert path_without_ids(path) == common


@pytest.mark.parametrize(
    ("text", "left"),
    [
        ("no account for ann.lee@shop.example", "no account for *"),
        (
            "cannot connect: host=db user=shop password=geheim dbname=x",
            "cannot connect: host=db user=shop password=* dbname=x",
        ),
        ("cannot reach shop:geheim@db:5432/x", "cannot reach shop:*"),
        ("bad token eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiIxMjM0NTY3ODkwIn0.abc", "bad token *"),
        ('{"api_key": "a b", "x": 1}', '{"api_key": *, "x": 1}'),
        ("Authorization: Bearer abc", "Authorization: Bearer *"),
        ("no card 4111 1111 1111 1111", "no card *"),
        ("call 2025 550 123 at 2026-01-02 10:00:00", "call * at 2026-01-02 10:00:00"),
        ("failed: salt=abc user[password]=x author=ann", "failed: salt=* user[password]=* author=ann"),
        ("key sk_live_4eC39HqLyjWD1ar2 is revoked", "key * is revoked"),
        ("no such column: customer_address_line_2", "no such column: customer_address_line_2"),
        ("500 Internal Server Error", "500 Internal Server Error"),
    ],
)
def test_texts_have_no_secrets(text: str, left: str) -> None:
    assert redact_text(text) == left
