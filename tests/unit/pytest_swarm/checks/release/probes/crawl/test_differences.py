"""What counts as a changed response, and how it is shown."""

import json
import time

import pytest

from pytest_swarm.checks.release.probes.crawl.differences import changed_responses
from swarm_loadgen.masking import Mask
from swarm_loadgen.sweep.messages import Generated, Offer, Result
from tests.unit.pytest_swarm.books import record


def differences(*bodies):
    """The bodies are of the old version, the new one, and the old one again."""
    read = Offer(0, 0, "/", "/"), [record(1)], True
    results = [Result(1, (), generated=[Generated(*read, body=body)]) for body in bodies]
    return [text for each in changed_responses(*results, Mask()) for text in each.differences]


@pytest.mark.parametrize(
    ("bodies", "expected"),
    [
        (["<p id=a>3 kg</p>", "<p id=b>4 kg</p>", "<p id=c>3 kg</p>"], ['has another value in "body > p"']),
        (["Tea\nMilk\nat 1", "Tea\nat 2", "Tea\nMilk\nat 3"], ["lacks text in line 2"]),
        (["Tea Milk", "Tea Sugar Milk", "Tea Milk"], ["has text in line 1 in addition"]),
        (["made today by Ann", "made 1 day ago by Ann", "made 2 days ago by Ann"], []),
        (["a second ago from 10.0.0.2", "2 seconds ago from 10.0.0.3", "a second ago from 10.0.0.2"], []),
        (['{"seen": "now"}', '{"seen": "2\\u00a0seconds ago"}', '{"seen": "now"}'], []),
        (["a\nb", "a\nseen\nb", "a\nseen\nseen\nb"], []),
        (['{"sum": 3, "now": 1}', '{"sum": 4, "now": 2}', '{"sum": 3, "now": 3}'], ['has another value in "sum"']),
        (['[{"id": 1}]', "[]", '[{"id": 1}]'], ['lacks "id"']),
        (
            ['{"a": {"b": 1}}', '{"a": {"b": "1"}}', '{"a": {"b": 1}}'],
            ['has text in "a.b" instead of a number in "a.b"'],
        ),
        (['{"a": 1}', '{"a": 1, "b": 2}', '{"a": 1}'], ['has "b" in addition']),
        (["<a href=/a>x</a>", "<a href=/ab>x</a>", "<a href=/a>x</a>"], ['has a longer value in "body > a[href]"']),
        (["<ul><li>a</li></ul>", "<ul></ul>", "<ul><li>a</li></ul>"], ['lacks "body > ul > li"']),
        (
            ["<b><![CDATA[ab]]></b>", "<b><![CDATA[a]]></b>", "<b><![CDATA[ab]]></b>"],
            ['has a shorter value in "body > b"'],
        ),
        (["<img src='/a.png?v=1'/>", "<img src='/a.png?v=2'/>", "<img src='/a.png?v=1'/>"], []),
        (['{"a": 1, "b": 2}', '{"b": 2, "a": 1}', '{"a": 1, "b": 2}'], []),
    ],
)
def test_only_what_two_old_twins_agree_on_can_have_changed(bodies, expected):
    assert differences(*bodies) == expected


@pytest.mark.parametrize("body", ["<p>%s</p>", "<input value='%s'/>", "name,%s", '{"hint": "%s"}'])
def test_a_difference_shows_not_even_ordinary_words(body):
    found = differences(body % "open sesame", body % "correct horse battery", body % "open sesame")

    assert found
    assert not any(word in str(found) for word in ("open", "sesame", "correct", "horse", "battery"))


def test_the_keys_of_a_table_are_not_shown():
    old, new = (json.dumps({name: {"age": age} for name in ("ann", "bob", "cas", "dan")}) for age in (1, 2))

    assert set(differences(old, new, old)) == {'has another value in "*.age"'}


@pytest.mark.integration
@pytest.mark.parametrize(("separator", "count"), [(" ", 40_000), ("</td><td>", 5000)])
def test_large_pages_that_differ_everywhere_are_compared_quickly(separator, count):
    bodies = [separator.join(str(number * step % 977) for number in range(count + step)) for step in (3, 5, 7)]
    began = time.process_time()

    assert differences(*bodies) == []
    assert time.process_time() - began < 2
