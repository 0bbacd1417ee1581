"""The labels that configure the zero-loss safeguards."""

import pytest

from orchestrator.model.errors import InvalidArgument
from orchestrator.model.zero_loss import ZeroLossSettings, parse_duration, zero_loss_settings


@pytest.mark.parametrize(
    ("text", "seconds"), [("500ms", 0.5), ("30s", 30.0), ("1m30s", 90.0), ("1h", 3600.0), ("1.5s", 1.5), ("0s", 0.0)]
)
def test_durations(text: str, seconds: float) -> None:
    assert parse_duration(text) == seconds


@pytest.mark.parametrize("text", ["", "30", "s", "-5s", "5 s", "5sx", "9" * 400 + "s"])
def test_invalid_durations(text: str) -> None:
    with pytest.raises(InvalidArgument, match="invalid duration"):
        parse_duration(text)


def test_everything_is_on_by_default() -> None:
    assert zero_loss_settings((("other", "label"),)) == ZeroLossSettings(True, True, True, 60.0, 120.0, 5.0)


def test_each_switch() -> None:
    labels = (
        ("swarm.drain", "off"),
        ("swarm.drain-idle", "0s"),
        ("swarm.drain-timeout", "5s"),
        ("swarm.readiness", "off"),
    )
    assert zero_loss_settings((*labels, ("swarm.withdraw", "off"))) == ZeroLossSettings(
        False, False, False, 5.0, 120.0, 0.0
    )


def test_switch_accepts_only_on_or_off() -> None:
    with pytest.raises(InvalidArgument, match=r'invalid label swarm\.drain=no: use "on" or "off"'):
        zero_loss_settings((("swarm.drain", "no"),))
