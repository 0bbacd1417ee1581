"""The user's own values and control characters are removed from the text that a server returns."""

import base64
import html
import json
import random
import string
import urllib.parse
from datetime import UTC, datetime

import pytest

from pytest_swarm.checks.release.probes.replay.site_values import site_values
from swarm_loadgen.masking import Mask, is_secret_name, printable, redact_text, request_values, without_runner_commands
from swarm_loadgen.server_text import safe_location, safe_text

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
def test_a_sent_value_is_masked_when_it_is_echoed(headers, body, path, echo, masked):
    assert Mask.of_request(headers, body, path)(echo) == masked


def test_a_mask_does_not_show_its_values():
    assert "wombat" not in repr(Mask.of(["wombat"]))


def test_text_stays_text():
    assert printable("\x1b[31mred\x1b[0m\x1b]0;title\x07 é\r\n\tnext") == "red é\n\tnext"
    assert printable("500 ##[add-mask]lost") == "500 ## [add-mask]lost"
    assert printable("a\x00\x07\r\x9b\u202e\ud83d\uffff") == "a" + "\ufffd" * 7


@pytest.mark.parametrize("before", ["", "  ", "\t\u00a0", "a\n", "a\r", "a\r\n ", "a\x85", "a\u2028", "a\x0c "])
def test_no_line_begins_with_a_command_of_the_runner(before):
    assert without_runner_commands(f"{before}::add-mask::x") == f"{before}: :add-mask::x"


def test_other_colons_stay():
    text = "::1 refused\ntest_a.py::test_b std::string"

    assert printable(text) == text
    assert printable("\x1b[0m::error::x") == ": :error::x"


SECRET_NAMES = """salt HASH_SALT dsn SENTRY_DSN apiKey APIKEY X-Api-Key key PGPASSWORD MYSQL_PWD DBPASS --requirepass
user[password] password1 passphrase SECRET_KEY_BASE csrfmiddlewaretoken X-XSRF-TOKEN Authorization masterauth Cookie
AWS_ACCESS_KEY_ID credentials PRIVATE_PEM JSESSIONID connect.sid _wpnonce otp COSMOS_PRIMARY_KEY AUTHCODE PASSHASH
ENCRYPTION_KEYRING MAINTENANCE_BYPASS SSL_PKEY AUTHOR_PASSWORD SECRETARN"""
ORDINARY_NAMES = """author authority keyword keyboard passenger secretary tokenizer shipping sort_key primaryKey
DB_PASSWORD_FILE KEY_PATH token_type POSTGRES_HOST_AUTH_METHOD SESSION_DRIVER KeyError TokenExpiredError title"""


def test_one_list_decides_which_names_are_secret():
    assert [name for name in SECRET_NAMES.split() if not is_secret_name(name)] == []
    assert [name for name in ORDINARY_NAMES.split() if is_secret_name(name)] == []


@pytest.mark.parametrize(
    ("header", "value", "text", "masked"),
    [
        ("Next-Url", "/billing/invoices", "GET /billing/invoices", "GET /billing/invoices"),
        ("Referer", "https://shop.example/", "302 to https://shop.example/", "302 to https://shop.example/"),
        ("Referer", "https://shop.example/find?q=gout#to=anna", "/find gout anna", "/find * *"),
        ("HX-Current-URL", "/reset/9f8e7d6c5b4a", "/reset/ rejects 9f8e7d6c5b4a", "/reset/ rejects *"),
        ("X-Secret", "/plain/words", "got /plain/words", "got *"),
        ("X-Secret-Path", "/plain/words", "got /plain/words", "got *"),
        ("X-Signature", "/b7Rt/Ws2e/Kd4", "got /b7Rt/Ws2e/Kd4, /b7Rt/Ws2e/Kd...", "got *, *..."),
        ("X-Callback", "https://shop.example/quiet-owl", "POST https://shop.example/quiet-owl/send", "POST */send"),
        ("X-Upstream", "https://ann:otter@db/", "got https://ann:otter@db/", "got *"),
        ("X-Inertia", "true", "expected true", "expected true"),
    ],
)
def test_a_header_that_repeats_a_location_is_no_secret(header, value, text, masked):
    assert Mask.of_request({header: value}, None, "/")(text) == masked


@pytest.mark.parametrize("value", ["wombatwalks", "quiet_owl", "/hooks/quiet-owl", "/quiet-owl/"])
def test_a_long_secret_is_masked_inside_a_longer_name_or_path(value):
    for request in (
        ({"Cookie": f"sid={value}"}, None, "/"),
        ({"Authorization": f"Bearer {value}"}, None, "/"),
        ({}, f"password={value}".encode(), "/"),
    ):
        assert Mask.of_request(*request)(f"no sess_{value}x") in ("no sess_*x", "no sess_*/x")


def test_a_directory_that_was_sent_does_not_hide_the_pages_in_it():
    mask = Mask.of_request({}, b"redirect_to=%2Fwp-admin%2F", "/")
    assert mask("302 to /wp-admin/upgrade.php") == "302 to /wp-admin/upgrade.php"


def test_secrets_made_of_words_are_redacted():
    assert redact_text("pass: otter, rk_test_wombatwalk_9876, quiet_owl_sleeps_2031") == "pass: *, *, *"


def test_tokens_with_a_common_start_are_each_masked_whole():
    assert Mask.of(["same-long-start-wombat-walks", "same-long-start-otter"])("got same-long-start-otter") == "got *"


def test_a_date_of_birth_is_masked_although_timestamps_are_not():
    mask = Mask.of(["1990-05-17"])
    assert mask("born 1990-05-17 00:00:00, or 1990-05-17") == "born * 00:00:00, or *"


def test_what_a_page_offered_first_belongs_to_the_site_unless_it_looks_private():
    page = """<a href="/p?sort=total&amp;tab=My+work&amp;t=9f8e7d6c5b4a">Alice</a>
    <input name="app" value="Shop &amp; Co"><input name="mail" value="ann@shop.example"><input value="gout">"""
    sent = ["total", "My work", "9f8e7d6c5b4a", "Alice", "Shop & Co", "ann%40shop.example", "gout"]
    assert site_values([(["gout"], page), (sent, "")]) == {"total", "My work", "Shop & Co"}


WORDS = ("order", "customer", "project", "invoice", "total", "name", "status", "account", "settings", "admin")
ALPHABETS = (string.ascii_letters + string.digits, "0123456789abcdef", string.digits, "bcdfgxz", "aZ9/+=-_. &<'\"é")
ECHOES = ("{}", "bad value '{}'.", "Key (x)=({}) exists", "/find/{}?page=2", "20:06:37 {} 20:06:38", "\x1b[1m{}\x1b[0m")
ENCODINGS = (str, urllib.parse.quote_plus, html.escape, lambda value: json.dumps(value)[1:-1])
TIME_FORMATS = (
    *("[%Y-%m-%d %H:%M:%S.%f]", "%Y-%m-%dT%H:%M:%SZ", "%Y-%m-%d %H:%M:%S,503 +0000", "%Y/%m/%d %H:%M:%S"),
    *("%b %d %H:%M:%S", "[%d/%b/%Y:%H:%M:%S +0000]", "[%a %b %d %H:%M:%S.%f %Y]", "%a, %d %b %Y %H:%M:%S GMT"),
)


def requests_with(value: str) -> list[tuple[dict[str, str], bytes | None, str]]:
    encoded = urllib.parse.quote(value, safe="")
    return [
        ({"X-Custom": value}, None, "/"),
        ({"Authorization": f"Bearer {value}"}, None, "/"),
        ({"Cookie": f"a=1; any={encoded}"}, None, "/"),
        ({"Referer": f"https://shop.example/find?q={encoded}"}, None, "/"),
        ({}, None, f"/find?q={encoded}"),
        ({}, f"a=1&note={encoded}".encode(), "/"),
        ({}, json.dumps({"user": {"notes": [value]}}).encode(), "/"),
    ]


@pytest.mark.integration
@pytest.mark.parametrize("seed", range(4))
def test_no_value_of_the_user_survives_an_echo(seed):
    rng = random.Random(seed)
    for _ in range(500):
        noise = "".join(rng.choices(rng.choice(ALPHABETS), k=rng.randint(6, 40)))
        value = rng.choice([f"q{noise}q", "".join(rng.sample(WORDS, 2)), " ".join(rng.sample(WORDS, 2)), "493817"])
        mask = Mask.of_request(*rng.choice(requests_with(value)))
        echo = rng.choice(ECHOES)
        assert mask.clean(echo.format(rng.choice(ENCODINGS)(value))) == printable(echo.format("*")), value


@pytest.mark.integration
@pytest.mark.parametrize("seed", range(4))
def test_titles_paths_timestamps_and_columns_survive(seed):
    rng = random.Random(seed)
    for _ in range(200):
        one, two, three, offered = rng.sample(WORDS, 4)
        now = datetime.fromtimestamp(rng.uniform(1.6e9, 2e9), UTC)
        headers = {"Referer": f"https://shop.example/{two}/", "Next-Url": f"/{two}/{three}", "Cookie": "sid=k3x9v2m7"}
        form = {"back": f"/{two}/", "role": one[:7], "day": f"{now:%Y-%m-%d}", "at": f"{now:%H:%M}", "year": now.year}
        sent = set(request_values(headers, urllib.parse.urlencode(form).encode(), f"/?sort={offered}"))
        mask = Mask.of(sent - site_values([((), f'<a href="?sort={offered}">'), (sent, "")]))
        for text in (
            f"{two.title()} - {three.title()} and {offered}",
            f"302 to https://shop.example/{two}/{three}.php",
            f"/go/pkg/mod/{two}@v1.25.0/{three}.go:12",
            f"{now.strftime(rng.choice(TIME_FORMATS))} KeyError: '{three}'",
            f"no such column: {two}.{one}_id, {three}_{one} or {offered}; missing key: {three}",
            f"migration {now:%Y%m%d%H%M%S}_add_{one} failed",
        ):
            assert redact_text(mask.clean(text)) == text


@pytest.mark.parametrize(
    "line", ['{"ts":1767115935.3115783}', '{"time": 1767115935311}', "1767115935.311 GET", "ts=1767115935"]
)
def test_a_unix_time_stays_readable_beside_a_phone_number(line: str) -> None:
    assert redact_text(f"{line}, phone=1767115935") == f"{line}, phone=*"


@pytest.mark.parametrize("fields", ["0/0/0/31/31 200 1532 - - ----", "0/0/-1/-1/2004 503 217 - - sC--"])
def test_the_status_in_a_line_of_haproxy_is_not_taken_for_a_phone_number(fields: str) -> None:
    line = f"public web/web2 {fields} 7/7/6/5/0 0/0"

    assert redact_text(f"{line} call 49/30 200 1532") == f"{line} call 49/*"


@pytest.mark.parametrize("fields", ['200 15320 "-" "-" 12 "web@swarm" "http://10.0.1.3:80" 3ms', "502 157 2004"])
def test_an_access_log_keeps_its_status(fields: str) -> None:
    line = f'"GET / HTTP/1.1" {fields}'

    assert redact_text(f"{line} call 200 15320") == f"{line} call *"


def test_settings_are_masked_in_messages_but_not_in_redirects() -> None:
    mask = Mask().with_settings(Mask.of(["shop.example"]))

    assert mask.redact("no shop.example") == safe_text("no shop.example", mask) == "no *"
    assert safe_location("https://shop.example/", mask) == "https://shop.example/"
