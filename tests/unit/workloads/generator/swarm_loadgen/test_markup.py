"""Any page is parsed as a browser tokenizes it, in linear time."""

from __future__ import annotations

import time

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from swarm_loadgen.assets import find_assets
from swarm_loadgen.markup import tags_of
from swarm_loadgen.page_shape import has_password_field, session_controls, text_of, title_of

PIECES = ["<", ">", "</", "<!--", "<!doctype", "<a ", "<script>", "<title>", "</html>", "=", '"', "&", "\0", "\ud83d"]


@pytest.mark.integration
@settings(max_examples=60, deadline=None)
@given(st.lists(st.sampled_from(PIECES) | st.text(max_size=3)).map("".join))
def test_any_text_can_follow_a_tag(rest: str) -> None:
    images = [each.attributes for each in tags_of(f"<img src=a>{rest}") if each.name == "img"]

    assert images[0] == {"src": "a"}


@pytest.mark.parametrize("padding", range(8160, 8200, 4))
def test_a_tag_or_text_may_span_two_chunks(padding: int) -> None:
    page = f"<p>{'x' * padding}<img alt='a<b' src=é><!-- <img> --><script>a<b; '<img>'</script>"

    tags = [each for each in tags_of(page) if each.name in ("img", "script")]

    assert [(each.attributes, each.text) for each in tags] == [({"alt": "a<b", "src": "é"}, ""), ({}, "a<b; '<img>'")]


@pytest.mark.parametrize(
    "start",
    [
        "<b>" * 40_000 + "</i>" * 40_000,
        "<p>" + "".join(f"<b a={each}>" for each in range(3000)) + "<p>x" * 3000,
        f"<a {' '.join(f'a{each}' for each in range(60_000))}>",
        "&lt;" * 500_000,
    ],
    ids=["stray end tags", "unclosed formatting", "attributes", "references"],
)
def test_a_malformed_page_is_read_to_its_end_in_linear_time(start: str) -> None:
    began = time.process_time()

    assert sum(each.name == "img" for each in tags_of(f"{start}<img>")) == 1
    assert time.process_time() - began < 2


@pytest.mark.parametrize(
    ("page", "expected"),
    [
        ("<input x-show='a > b' TYPE = Password>", True),
        ("<input data-type=password>", False),
        ("<!-- <input type=password> --><script>'<input type=password>'</script>", False),
    ],
)
def test_only_a_real_password_field_counts(page: str, expected: bool) -> None:
    assert has_password_field(page) == expected


def test_only_real_session_controls_count() -> None:
    page = b"<!-- <a href=/login> --><script>'<a href=/login>'</script><a @click='() => a' href=/logout>"

    assert session_controls(page) == (False, True)


def test_text_keeps_its_character_references_for_the_mask() -> None:
    page = "<!-- <title>Old</title> --><title lang='>'>a&copy</title><style>b {}</style><p title='>'>c&amp;d"

    assert (title_of(page), text_of(page).split()) == ("a&copy", ["a&copy", "c&amp;d"])


@pytest.mark.parametrize(
    ("doctype", "expected"),
    [
        ("<!DOCTYPE HTML>", False),
        (f"<!-- {'licence ' * 200} --><!doctype html>", False),
        ('<!DOCTYPE html PUBLIC "-//W3C//DTD XHTML 1.0 Strict//EN">', False),
        ('<!DOCTYPE html PUBLIC "-//W3C//DTD HTML 4.01//EN" "strict.dtd">', False),
        ('<!DOCTYPE html PUBLIC "-//W3C//DTD HTML 4.01 Transitional//EN">', True),
        ("<!-- <!doctype html> -->", True),
    ],
    ids=["html5", "after a comment", "xhtml", "html4", "transitional", "in a comment"],
)
def test_the_doctype_decides_on_quirks_mode(doctype: str, expected: bool) -> None:
    (asset,) = find_assets(f"{doctype}<link rel=stylesheet href=a.css>", "http://shop.example/").assets

    assert asset.is_quirks_mode == expected
