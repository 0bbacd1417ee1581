"""What counts as a changed response, and how it is shown."""

import time

import pytest

from pytest_swarm.checks.release.probes.crawl.differences import changed_responses
from swarm_loadgen.masking import Mask
from swarm_loadgen.sweep.messages import Generated, Offer, Result
from tests.unit.pytest_swarm.books import record


def differences(*bodies, secrets=()):
    """The bodies are of the old version, the new one, and the old one again."""
    read = Offer(0, 0, "/", "/"), [record(1)], True
    results = [Result(1, (), generated=[Generated(*read, body=body)]) for body in bodies]
    return [text for each in changed_responses(*results, Mask.of(secrets)) for text in each.differences]


@pytest.mark.parametrize(
    ("bodies", "expected"),
    [
        (["<p id=a>3 kg</p>", "<p id=b>4 kg</p>", "<p id=c>3 kg</p>"], ['has "4" instead of "3"']),
        (["Tea\nMilk\nat 1", "Tea\nat 2", "Tea\nMilk\nat 3"], ['lacks "Milk"']),
        (["Tea Milk", "Tea Sugar Milk", "Tea Milk"], ['has "Sugar" in addition']),
        (["made today by Ann", "made 1 day ago by Ann", "made 2 days ago by Ann"], []),
        (["a second ago from 10.0.0.2", "2 seconds ago from 10.0.0.3", "a second ago from 10.0.0.2"], []),
        (['{"seen": "now"}', '{"seen": "2\\u00a0seconds ago"}', '{"seen": "now"}'], []),
        (["a\nb", "a\nseen\nb", "a\nseen\nseen\nb"], []),
        (['{"sum": 3, "now": 1}', '{"sum": 4, "now": 2}', '{"sum": 3, "now": 3}'], ['has another value in "sum"']),
        (['[{"id": 1}]', "[]", '[{"id": 1}]'], ['lacks "id : 1"']),
        (['{"a": 1, "b": 2}', '{"b": 2, "a": 1}', '{"a": 1, "b": 2}'], []),
    ],
)
def test_only_what_two_old_twins_agree_on_can_have_changed(bodies, expected):
    assert differences(*bodies) == expected


def test_a_difference_shows_no_secret():
    old = "Welcome"
    found = differences(
        old, "Welcome correct horse; battery sk4f9a8b7c6d5e4f3a2b1c0d9e8f", old, secrets=["correct horse; battery"]
    )

    assert found
    assert not any(word in found[0] for word in ("horse", "battery", "4f9a"))


def test_large_pages_that_differ_everywhere_are_compared_quickly():
    bodies = [" ".join(str(number * step % 977) for number in range(40_000 + step)) for step in (3, 5, 7)]
    began = time.process_time()

    assert differences(*bodies) == []
    assert time.process_time() - began < 2
