"""A known value is masked however its punctuation is escaped."""

import html
import html.entities
import json
import random
import string
import urllib.parse
import xml.sax.saxutils
from collections.abc import Callable

import jinja2
import msgspec
import pytest

from pytest_swarm.runtime.secret_values import secret_values, values_in_file
from swarm_loadgen.escapes import escape_starts
from swarm_loadgen.masking import Mask
from swarm_loadgen.value_index import ValueIndex

Encoder = Callable[[str], str]
TEMPLATE = jinja2.Template("{{ value }}", autoescape=True)
ENTITIES = {character: f"&{name}" for name, character in html.entities.html5.items() if name.endswith(";")}
PIECES = (*string.punctuation, *" \t\né€’😀", "%41", "&amp;", "\\n", "\\\\", "\\u0026", "a", "n", "u", "41", "Zq")  # noqa: RUF001
CONTEXTS = ("{}", "bad value '{}'.", '{{"key":"{}"}}', "100%{}41", "C:\\{}\\n", "a&{}amp;")


def python_json(value: str) -> str:
    return json.dumps(value)[1:-1]


def go_json(value: str) -> str:
    """As Go and Rails write it."""
    return msgspec.json.encode(value).decode()[1:-1].translate({ord(each): f"\\u{ord(each):04x}" for each in "<>&"})


def php_json(value: str) -> str:
    return python_json(value).replace("/", "\\/")


def dotnet_json(value: str) -> str:
    return "".join(f"\\u{ord(each):04X}" if each in "\"&'+<>`" else python_json(each) for each in value)


def lowercase_percent(value: str) -> str:
    return "".join(each if each in string.ascii_letters else f"%{each.encode().hex('%')}" for each in value)


def entities(spell: Encoder) -> Encoder:
    return lambda value: "".join(each if each.isascii() and each.isalnum() else spell(each) for each in value)


JSON_ENCODERS = (python_json, go_json, php_json, dotnet_json)
COMMON_ENCODERS: tuple[Encoder, ...] = (
    *JSON_ENCODERS,
    html.escape,
    lambda value: TEMPLATE.render(value=value),
    xml.sax.saxutils.escape,
    urllib.parse.quote,
    urllib.parse.quote_plus,
)
ENCODERS: tuple[Encoder, ...] = (
    *COMMON_ENCODERS,
    str,
    lowercase_percent,
    lambda value: repr(value)[1:-1],
    lambda value: repr(value.encode())[2:-1],
    lambda value: value.encode().decode("latin-1"),
    lambda value: value.encode("ascii", "xmlcharrefreplace").decode(),
    entities(lambda each: ENTITIES.get(each, each)),
    entities(lambda each: f"&#{ord(each):03};"),
    entities(lambda each: f"&#x{ord(each):X};"),
)


def once(value: str, rng: random.Random) -> str:
    return rng.choice(ENCODERS)(value)


def mixed(value: str, rng: random.Random) -> str:
    return "".join(rng.choice(ENCODERS)(each) for each in value)


def nested(value: str, rng: random.Random) -> str:
    return rng.choice(COMMON_ENCODERS)(rng.choice(COMMON_ENCODERS)(value))


def json_three_times(value: str, rng: random.Random) -> str:
    for encode in rng.choices(JSON_ENCODERS, k=3):
        value = encode(value)
    return value


@pytest.mark.integration
@pytest.mark.parametrize("others", [0, 100], ids=["searched", "scanned"])
@pytest.mark.parametrize("escape", [once, mixed, nested, json_three_times])
def test_no_escaped_form_of_a_secret_passes(escape: Callable[[str, random.Random], str], others: int) -> None:
    rng = random.Random(others)
    unrelated = [f"other-{number}" for number in range(others)]
    for _ in range(300):
        secret = "".join(rng.choices(PIECES, k=rng.randint(12, 20))).strip()
        escaped = escape(secret, rng)
        before, after = rng.choice(CONTEXTS).format("\0").split("\0")

        shown = Mask((secret, *unrelated), replacement="\0")(before + escaped + after)

        kept_before, _, kept_after = shown.partition("\0")
        assert before.startswith(kept_before), (secret, escaped)
        assert after.endswith(kept_after), (secret, escaped)


@pytest.mark.parametrize(
    ("value", "text", "masked"),
    [
        ("otter", r"\u0022otter\u0022, my%20otter, one\notter", r"\u0022*\u0022, my%20*, one\n*"),
        ("otter", "otters, %41otter", "otters, %41otter"),
        ("Harbor&Lantern-qx", r"Harbor\u0026Lant...", "*..."),
        ("HarborLight&Lantern", "HarborLight%2...", "*..."),
        ("Harbor&Lantern-qx", r"Harbor\u0027Lantern-qx", r"Harbor\u0027Lantern-qx"),
        ("open the pod bay doors", "open+the+pod+b, open the pod bay", "*, open the pod bay"),
        ("https://shop.example/hook", r"https:\/\/shop.example\/cart", r"https:\/\/shop.example\/cart"),
        ("a&b;c", r"&#99999999; \U99999999 &nothing; %C3 \ud83d", r"&#99999999; \U99999999 &nothing; %C3 \ud83d"),
    ],
)
def test_an_escape_neither_hides_a_value_nor_invents_one(value: str, text: str, masked: str) -> None:
    assert Mask.of([value])(text) == masked


@pytest.mark.parametrize("filler", ["x", "lorem ipsum ", "\\"])
def test_a_value_that_repeats_itself_is_not_followed_from_each_character(filler: str) -> None:
    value = f"{filler * 200}x"
    text = urllib.parse.quote_plus(value)

    assert len(list(ValueIndex([value]).echoes(text))) < 200
    assert Mask.of([value])(text) == "*"


def test_the_password_of_a_url_is_also_known_decoded() -> None:
    url = "postgres://app:Harbor%23Lantern@db/shop"

    assert list(secret_values([("DATABASE_URL", url)])) == ["Harbor%23Lantern", "Harbor#Lantern"]
    assert "Harbor#Lantern" in values_in_file(url.encode())


def test_a_latin_1_echo_that_ends_inside_a_character_is_masked():
    secret = "pässwörd€geheim12345"
    echo = secret.encode()[:12].decode("latin-1")

    assert Mask.of([secret])(f"got {echo} ...") == "got * ..."


def test_a_run_of_encoded_backslashes_is_read_once():
    """Reading it again from each of its escapes would take quadratic time."""
    assert list(escape_starts("a" + "%5C" * 1000)) == [1]
