"""No record and no difference has a token that a response took from a store, wherever the response shows it."""

import random
import string

import pytest

from pytest_swarm.checks.release.probes.crawl.differences import changed_responses
from pytest_swarm.checks.release.probes.replay.comparison import judge, record_of
from pytest_swarm.checks.release.probes.replay.steps import route_of as replayed_route
from pytest_swarm.checks.release.probes.replay.values import Ownership, compare, values_of
from pytest_swarm.stack.client.asset_paths import shown
from pytest_swarm.stack.client.messages import Request, Response
from swarm_loadgen.crawl.addresses import route_of
from swarm_loadgen.masking import Mask
from swarm_loadgen.path_mask import PathMask
from swarm_loadgen.server_text import safe_detail
from swarm_loadgen.sweep.messages import Generated, Offer, Result
from tests.unit.pytest_swarm.books import record
from tests.unit.workloads.generator.swarm_loadgen import deploys

ALPHANUMERIC = string.ascii_letters + string.digits
ALPHABETS = {
    "URL-safe": (ALPHANUMERIC + "-_", 22),
    "Base32": (string.ascii_uppercase + "234567", 16),
    "Base36": (string.ascii_lowercase + string.digits, 20),
    "alphanumeric": (ALPHANUMERIC, 32),
    "letters": (string.ascii_letters, 24),
    "lowercase": (string.ascii_lowercase, 25),
    "hexadecimal": ("0123456789abcdef", 32),
    "Base64": (ALPHANUMERIC + "+/", 44),
    "bcrypt": (ALPHANUMERIC + "./", 53),
}
HTML = "text/html"
JSON = "application/json"
BODIES = [
    (HTML, "<title>Key %s</title><p>a</p>"),
    (HTML, "<title>Error with %s</title><p>a</p>"),
    (HTML, "<p>%s</p>"),
    (HTML, '<form><input type="hidden" name="x" value="%s"></form>'),
    (HTML, '<a id="%s" class="%s" href="/share/%s?k=%s" data-key="%s">a</a>'),
    (HTML, '<meta content="%s"/><script>start("%s")</script>'),
    ("text/plain", "no row has %s"),
    ("text/csv", "id,key\n1,%s"),
    ("application/xml", "<keys><key>%s</key></keys>"),
    (JSON, '{"hint": "%s", "all": ["%s"]}'),
    (JSON, '{"sessions": {"%s": {"age": "%s"}}}'),
    (JSON, '{"error": "Key (code)=(%s) already exists"}'),
]


@pytest.fixture(params=ALPHABETS)
def tokens(request):
    alphabet, length = ALPHABETS[request.param]
    draw = random.Random(request.param)
    return ["".join(draw.choices(alphabet, k=length)) for _ in range(8)]


def twins(old, new):
    read = Offer(0, 0, "/", "/"), [record(1)], True
    results = [Result(1, (), generated=[Generated(*read, body=body)]) for body in (old, new, old)]
    return changed_responses(*results, Mask())


def replay(media_type, old, new, status):
    headers = (("content-type", media_type),)
    before = Response(200, headers=headers, body=old.encode())
    after = Response(status, headers=headers, body=new.encode())
    values = compare(values_of(after, Ownership()), values_of(before, Ownership()), (), Mask())
    return judge(after, [record_of(before, Mask())], Mask(), is_write=False), values


@pytest.mark.integration
def test_no_body_is_quoted(tokens):
    for token in tokens:
        for media_type, template in BODIES:
            plain, secret = (template.replace("%s", value) for value in ("none", token))
            outputs = []
            for status in (200, 500):
                reply = deploys.Reply(secret.encode(), [f"Content-Type: {media_type}"], status)
                outputs.append(deploys.record_of(reply).to_json())
                outputs += [replay(media_type, plain, secret, status), replay(media_type, secret, plain, status)]
            differences = [twins(plain, secret), twins(secret, plain)]

            assert all(differences)
            assert token.lower() not in str([outputs, differences]).lower(), template


def test_no_header_or_link_is_quoted(tokens):
    for token in tokens:
        segment = token.replace("/", "_").replace(".", "-")
        path = f"/share/{segment}/{segment}.png"
        headers = [f"Location: {path}?k={segment}", f"Set-Cookie: sid={segment}"]
        reply = deploys.Reply(b"", headers, 302, replaced_cookies=(f"sid_{segment}",))
        outputs = [
            deploys.record_of(reply).to_json(),
            route_of(f"http://shop.example{path}?page={segment}"),
            replayed_route(Request("GET", f"{path}?page={segment}"), Mask()),
            PathMask()(path),
            shown(path, Mask()),
        ]

        assert segment not in str(outputs)


def test_a_message_keeps_only_its_words(tokens):
    for token in tokens:
        message = f"KeyError: no row has {token} in created_at"

        assert Mask().quote(message) == safe_detail(message, Mask())
        assert token[:8] not in Mask().quote(message)
        assert Mask().quote(message).startswith("KeyError: no row has ")


def test_a_long_name_stays_a_route_of_its_own():
    path = "/admin/shop/organizationmembership/"

    assert path in route_of(f"http://shop.example{path}")
    assert PathMask()(path) == path


def test_a_path_hides_a_code_of_short_groups():
    assert PathMask()("/redeem/a1b2c-3d4e5-f6a7b") == "/redeem/*"


def test_a_log_keeps_its_long_names_and_loses_a_token_without_digits():
    line = 'JdbcSQLSyntaxErrorException: relation "shop_organizationmembership" of InvalidDataAccessResource: '

    assert Mask().redact(f"{line}tokenQWERTYuiopASDFghjka") == f"{line}*"


def test_a_session_cookie_with_a_random_name_still_shows_a_sign_out():
    replaced = deploys.Reply(b"a", replaced_cookies=("ASPSESSIONIDQQGGGNCG", "BIGipServerXQZJKWPV"))

    shape = deploys.record_of(replaced).shape

    assert (shape.replaced_cookies, shape.masked_signs) == (("<20 characters>",), ("session-cookie",))
