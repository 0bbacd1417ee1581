"""The user's own values and control characters are removed from the text that a server returns."""

import base64
import json

import pytest

from swarm_loadgen.masking import Mask, printable

BASIC = "Basic " + base64.b64encode(b"annabel:open sesame").decode()


@pytest.mark.parametrize(
    ("headers", "body", "path", "echo", "masked"),
    [
        ({"X-Key": "wombat_AbCdEfGhIjKl"}, None, "/", "bad key: wombat_AbCdEfGhIjKl.", "bad key: *."),
        ({"X-Key": "wombat_AbCdEfGhIjKl"}, None, "/", "bad key: wombat_AbCdEfG...", "bad key: *..."),
        ({"Authorization": "Token quiet-owl"}, None, "/", "quiet-owl has expired", "* has expired"),
        ({"Authorization": BASIC}, None, "/", "annabel with open sesame", "* with *"),
        ({"Cookie": "a=1; cart=green%20tea"}, None, "/", "no cart green tea for 1", "no cart * for 1"),
        ({}, b"pin=a%26b+c<d>", "/", "wrong: a&amp;b c&lt;d&gt;", "wrong: *"),
        (
            {},
            json.dumps({"name": ["Zoë Q"], "card": 41111}).encode(),
            "/",
            "name Zo\\u00eb Q card 41111",
            "name * card *",
        ),
        ({}, b"<login><word>two words</word></login>", "/", "got two words", "got *"),
        ({}, None, "/a?sig=x/y+z", "sig x%2Fy%2Bz", "sig *"),
        ({}, None, "/a?q=shop", "shop is shopping", "* is shopping"),
        ({"Accept": "text/html", "Host": "shop.example"}, None, "/", "text/html", "text/html"),
    ],
)
def test_what_was_sent_is_masked_where_it_comes_back(headers, body, path, echo, masked):
    assert Mask.of_request(headers, body, path)(echo) == masked


def test_a_mask_does_not_show_its_values():
    assert "wombat" not in repr(Mask.of(["wombat"]))


def test_text_stays_text():
    assert printable("\x1b[31mred\x1b[0m\x1b]0;title\x07 é\r\n\tnext") == "red é\n\tnext"
    assert printable("500 ##[add-mask]lost") == "500 ## [add-mask]lost"
    assert printable("a\x00\x07\r\x9b\u202e\ud83d\uffff") == "a" + "\ufffd" * 7
