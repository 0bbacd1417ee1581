"""The shape that is extracted from a response, so that responses before and after a deploy can be compared."""

from __future__ import annotations

import gzip
import json
import time

import pytest

from swarm_loadgen.record import ClientRecord, Shape
from tests.unit.workloads.generator.swarm_loadgen.deploys import shape_of

PAGE = b"<html><TITLE lang=en> Log&nbsp;in \n &amp; go</title><input name=x type='password'></html>"


def test_a_page_has_a_title_and_may_prompt_for_a_login() -> None:
    shape = shape_of("text/html; charset=utf-8", "", "", PAGE)

    assert shape.title_hash == shape_of("text/html", "", "", b"<title>Log in & go</title>").title_hash
    assert shape == Shape("text/html", title_hash=shape.title_hash, asks_to_log_in=True, elements=("input",))


def test_titles_are_compared_without_their_numbers() -> None:
    titles = (b"3 orders", b"14 orders", b"3 notes")
    few, many, other = (shape_of("text/html", "", "", b"<title>%s</title>" % title) for title in titles)

    assert few == many != other


def test_a_compressed_page_is_read_too() -> None:
    assert shape_of("text/html", "gzip", "", gzip.compress(PAGE)) == shape_of("text/html", "", "", PAGE)


def test_a_php_fatal_error_becomes_the_title() -> None:
    body = b"<title>Shop</title><br />\n<b>Fatal error</b>:  Uncaught PDOException: refused in /var/www/html/db.php"

    assert shape_of("text/html", "", "", body).title == "Fatal error"


def test_json_keys_are_read_without_their_values() -> None:
    document = {"items": [{"id": 1, "owner": {"name": "x"}}, {"id": 2, "sold": True}], "next": None}

    shape = shape_of("application/hal+json", "", "", json.dumps(document).encode())

    assert shape.keys == ("items", "items[].id", "items[].owner", "items[].owner.name", "items[].sold", "next")
    assert shape.types == "lnos--"


@pytest.mark.parametrize(
    ("document", "failure"),
    [
        ({"success": False, "reason": "x"}, '"success": false'),
        ({"status": "error"}, '"status": "error"'),
        ({"success": True, "status": "ok", "ok": 0}, ""),
        ([False], ""),
    ],
)
def test_json_may_report_a_failure(document: object, failure: str) -> None:
    assert shape_of("application/json", "", "", json.dumps(document).encode()).failure == failure


def test_an_empty_value_may_be_of_any_type() -> None:
    document = [{"a": [], "b": None, "c": 1, "d": 0}, {"a": {"x": 1}, "b": "x", "c": "1", "d": 1.5}]

    shape = shape_of("application/json", "", "", json.dumps(document).encode())

    assert dict(zip(shape.keys or (), shape.types, strict=True)) == {
        "[].a": "o",
        "[].a.x": "n",
        "[].b": "s",
        "[].c": "-",
        "[].d": "n",
    }


@pytest.mark.parametrize("body", [b"{", json.dumps({f"k{each}": 1 for each in range(500)}).encode(), b"[" * 100_000])
def test_data_and_invalid_json_have_no_keys(body: bytes) -> None:
    assert shape_of("application/json", "", "", body).keys is None


@pytest.mark.parametrize(
    ("body", "words"),
    [
        (b"no such column: name\nmore", "no such column: name"),
        (b"<html><style>a {}</style><h1>Oops</h1><p>x", "Oops"),
        (b"Traceback (most recent call last):\n  File x\nKeyError: 'name'\n", "KeyError: 'name'"),
        (b"failed for https://me:secret@db/x?token=1", "failed for https://db/x"),
        (b"", ""),
    ],
)
def test_a_failed_response_is_quoted(body: bytes, words: str) -> None:
    assert shape_of("text/plain", "", "", body, is_good=False).first_words == words


@pytest.mark.parametrize(
    ("body", "words"),
    [
        ({"user": "Ann", "error": {"code": 7, "message": "no such column: name"}}, "no such column: name"),
        ({"errors": [{"message": "no such field"}]}, "no such field"),
        ({"user": "Ann"}, ""),
    ],
)
def test_only_the_error_of_a_failed_json_response_is_quoted(body: object, words: str) -> None:
    assert shape_of("application/json", "", "", json.dumps(body).encode(), is_good=False).first_words == words


@pytest.mark.parametrize(
    ("document", "keys"),
    [
        ({"ann@shop.example": 1, "2026-12-24": 2, "@type": 3, "_id": 4}, ("*", "@type", "_id")),
        ({name: {"age": 1} for name in ("ann", "bob", "cas", "dan")}, ("*", "*.age")),
        ({"id": 1, "error": None, "errors": []}, ("id",)),
    ],
    ids=["no names", "a table", "no error"],
)
def test_keys_that_are_data_are_not_kept(document: object, keys: tuple[str, ...]) -> None:
    assert shape_of("application/json", "", "", json.dumps(document).encode()).keys == keys


def test_a_redirect_is_recorded_without_its_query_and_its_ids() -> None:
    assert shape_of("", "", "/login/17?next=secret", b"").location == "/login/*"


def test_a_record_keeps_the_shape() -> None:
    shape = Shape(media_type="application/json", keys=("id", "name"), replaced_cookies=("session",))
    record = ClientRecord("load1-1", "n1:80", 0.0, 0.0, shape=shape)

    read = ClientRecord.from_json(json.loads(json.dumps(record.to_json())))

    assert read == record
    assert "shape" not in ClientRecord("load1-1", "n1:80", 0.0, 0.0).to_json()


@pytest.mark.parametrize("part", ["x", "-", "<script", "<title", "<input type"])
def test_a_long_single_line_response_does_not_block_the_load(part: str) -> None:
    began = time.process_time()

    shape_of("text/html", "", "", (part * 65536)[:65536].encode(), is_good=False)

    assert time.process_time() - began < 2
