"""Each front end spells the settings in a message itself, and leaves all other text alone."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

import pytest_swarm
from pytest_swarm.analysis.load_settings.keywords import LoadOptions
from pytest_swarm.cli.main import _parser
from pytest_swarm.runtime.messages import KEYWORDS, Message
from pytest_swarm.watch.url_workload import WatchOptions

CHECK = _parser().parse_args(["check", "--update", "web=shop:2"]).dialect
WATCH = _parser().parse_args(["watch", "http://shop/", "x"]).dialect


@pytest.mark.parametrize(
    ("template", "in_a_test", "in_check", "in_watch"),
    [
        ("{name.path}", "path", "--path", "the URL's path"),
        ("{use.path}", "path=", "--path", "another URL"),
        ("{use.headers}", "headers=", "--header", "--header"),
        ("{name.body_seconds}", "body_seconds", "--limit-rate", "--limit-rate"),
        ("{use.insecure:True}", "insecure=True", "--insecure", "--insecure"),
        ("{use.scheme:'https'}", "scheme='https'", "--scheme https", "https:// in the URL"),
        ("{use.expect:{status}}", "expect=404", "--expect 404", "--expect 404"),
    ],
)
def test_a_setting_is_spelled_by_the_front_end(template: str, in_a_test: str, in_check: str, in_watch: str) -> None:
    message = Message(template, status=404)

    assert [message.render(each) for each in (KEYWORDS, CHECK, WATCH)] == [in_a_test, in_check, in_watch]


def test_text_from_a_server_is_never_rewritten() -> None:
    text = "use path=x or {use.path}"

    assert Message.join("; ", [text, Message("{use.rate}")]).render(CHECK) == f"{text}; --rate"


def test_every_setting_in_a_template_exists() -> None:
    sources = (path.read_text() for path in Path(pytest_swarm.__file__).parent.rglob("*.py"))
    named = {name for source in sources for name in re.findall(r"(?<!\{)\{(?:name|use)\.(\w+)[:}]", source)}

    assert {"path", "rate", "websocket"} <= named
    only_in_commands = named - {*LoadOptions.__annotations__, *WatchOptions.__annotations__}
    assert [each for each in only_in_commands if not CHECK.name(each).startswith("--")] == []


@pytest.mark.parametrize(("count", "text"), [(0, "0 writes were"), (1, "1 write was"), (2, "2 writes were")])
def test_a_plural_agrees_with_its_count(count: int, text: str) -> None:
    assert str(Message("{count} {plural.count:write was|writes were}", count=count)) == text
