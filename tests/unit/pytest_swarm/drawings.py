"""A figure for tests of the page. It is drawn once, because drawing takes longer than all the rest of a page."""

from __future__ import annotations

import functools
from typing import Any

from pytest_swarm import Result
from pytest_swarm.report.drawing import draw
from pytest_swarm.report.page import Drawing
from tests.unit.pytest_swarm.rollouts import books, load_run


def a_loss(**settings: Any) -> Result:
    """Sixty requests during an update. One is lost."""
    ledger, update = books(60, {30: "reset"}, **settings)
    return load_run(ledger, [update])


@functools.cache
def any_drawing() -> Drawing:
    """The figure of `a_loss`."""
    return draw(a_loss())
