"""States the known problems that the settings accept. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_swarm.audits.collection import Audits
from pytest_swarm.verdict.model import Step
from pytest_swarm.verdict.skew_problems import step_of
from pytest_swarm.verdict.wording import listed


def acceptance_lines(audits: Audits) -> Iterator[str]:
    if (audit := audits.acceptance) is None:
        return
    for each in audit.accepted:
        others = listed(name for name in each.covers if name != each.entry.name)
        yield f"accepted: {each.entry}: {each.entry.reason}" + f" (covers {others})" * bool(others)
    if audit.unused:
        yield f"note: accepted in the settings, but not found in this run: {', '.join(map(str, audit.unused))}"


def has_accepted(step: Step, audits: Audits) -> bool:
    return any(
        step in map(step_of, each.combinations) or (step is Step.ROLLBACK and each.outlasts_rollback)
        for each in (audits.acceptance.accepted if audits.acceptance else ())
    )
