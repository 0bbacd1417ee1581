"""Advice that may lead to a grace period over a minute states how long Docker waits."""

import pytest

from pytest_swarm.analysis.causes import fixes
from pytest_swarm.analysis.causes.fixes import STOP_FIRST_LIMIT, Form
from pytest_swarm.verdict.model import Problem
from pytest_swarm.verdict.override import override_of


@pytest.mark.parametrize("form", list(Form))
@pytest.mark.parametrize(("seconds", "is_stated"), [(58, False), (60, True), (300, True)])
def test_a_long_grace_period_is_printed_with_the_limit(form: Form, seconds: int, is_stated: bool) -> None:
    settings = fixes.for_service([fixes.stop_grace_period(seconds)], "mailer", form)
    assert fixes.render(settings).endswith(f"\n# {STOP_FIRST_LIMIT}") is is_stated


@pytest.mark.parametrize("seconds", [20, 90])
def test_open_ended_advice_states_the_limit_once(seconds: int) -> None:
    text, settings = fixes.longer_grace_period("Raise it.", seconds)
    assert (text + fixes.render(settings)).count(STOP_FIRST_LIMIT) == 1


@pytest.mark.parametrize(("count", "is_stated"), [(1, False), (2, True)])
def test_an_override_states_the_limit_for_the_sum_of_its_grace_periods(count: int, is_stated: bool) -> None:
    settings = fixes.for_service([fixes.stop_grace_period(35)], "mailer", Form.COMPOSE)
    override = override_of([Problem(code="any", title="Cut", fix="Wait:", fixes=settings)] * count)
    assert override is not None
    assert ("Docker waits only 60 s" in override.text) is is_stated
