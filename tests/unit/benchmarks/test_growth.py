"""Which metrics of a node grew."""

from collections.abc import Callable

import pytest

from tests.benchmarks.growth import Sample, Trend, trends

HOUR, MINUTE = 3600, 60
FILES, LEEWAY = "open files", 2


def trend(value: Callable[[int], int], *, seconds: int = HOUR, warm_up: int = 10 * MINUTE) -> Trend:
    """The time series of one metric, sampled every ten seconds, with three updates per sample."""
    samples = [Sample(at, 3 * at // 10, {FILES: value(at)}) for at in range(0, seconds + 1, 10)]
    (found,) = trends("n1", samples, {FILES: LEEWAY}, warm_up=warm_up, period=5 * MINUTE)
    return found


def test_a_planted_leak_is_found_and_named() -> None:
    """One file descriptor leaks every 30 updates."""
    found = trend(lambda at: 40 + at // 100)

    assert found.has_grown
    assert (found.start, found.settled, found.end) == (40, 46, 73)
    assert found.message == "open files of n1 grew from 46 to 73: by 3.3 for each hundred updates"


def test_growth_during_the_warm_up_is_ignored() -> None:
    assert not trend(lambda at: min(at, 10 * MINUTE)).has_grown


def test_a_sawtooth_is_not_growth() -> None:
    """For example, a journal that a snapshot replaces every four minutes, regardless of when the run ends."""
    for seconds in range(HOUR - 4 * MINUTE, HOUR, 10):
        found = trend(lambda at: 1000 + at % (4 * MINUTE), seconds=seconds)
        assert (found.settled, found.end, found.has_grown) == (1000, 1000, False)


def test_a_leak_under_a_sawtooth_is_found() -> None:
    found = trend(lambda at: 1000 + at % (4 * MINUTE) + at // 30)

    assert found.has_grown
    assert found.per_hundred == pytest.approx(100 / 9, rel=0.1)


@pytest.mark.parametrize(("end", "has_grown"), [(1002, False), (1003, True)])
def test_growth_within_the_tolerance_is_allowed(end: int, has_grown: bool) -> None:
    assert trend(lambda at: end if at > HOUR / 2 else 1000).has_grown is has_grown


def test_a_short_run_is_compared_too() -> None:
    """In a ten-minute run, both periods contain a sample in which the journal is short."""
    assert trend(lambda at: at, seconds=10 * MINUTE, warm_up=100).has_grown
    assert not trend(lambda at: at % (5 * MINUTE), seconds=10 * MINUTE, warm_up=100).has_grown


def test_a_run_with_fewer_than_two_samples_is_an_error() -> None:
    with pytest.raises(ValueError, match="fewer than two samples follow the warm-up"):
        trend(lambda at: at, seconds=MINUTE, warm_up=MINUTE)
