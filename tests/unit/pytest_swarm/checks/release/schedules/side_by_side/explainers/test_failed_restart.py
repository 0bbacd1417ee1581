"""The restart of the old version, in a run with in-process tests."""

import pytest

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.acceptance import FAILED_RESTART, KnownProblem
from pytest_swarm.analysis.audits.release.release import ReleaseAudit
from pytest_swarm.analysis.audits.release.services import Restart, ServicesAudit
from pytest_swarm.analysis.audits.release.statements import StatementsAudit
from pytest_swarm.checks.release.schedules.side_by_side.explainers.known_problems import accept
from tests.unit.pytest_swarm.verdicts import audited, conclusion_of


@pytest.mark.parametrize(
    ("restart", "entries", "result", "rollback"),
    [
        (Restart("web"), [], "passed", "partly tested"),
        (Restart("web", untested="it only sleeps"), [], "passed", "not tested"),
        (Restart("web", failure="unknown revision"), [], "failed", "unsafe"),
        (Restart("web", failure="unknown revision"), [FAILED_RESTART], "passed", "risk accepted"),
    ],
)
def test_it_decides_the_rollback(restart: Restart, entries: list[KnownProblem], result: str, rollback: str) -> None:
    audits = Audits(
        release=ReleaseAudit(),
        services=ServicesAudit(watched=("web",), restart=restart),
        statements=StatementsAudit(judged=1, is_replayed=True, is_migrated=True),
    )

    conclusion = conclusion_of(audited(accept(audits, entries)))

    assert (conclusion.result, conclusion.safety) == (result, {"rollout": "partly tested", "rollback": rollback})
