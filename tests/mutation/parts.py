"""The code that decides the verdict, and the quick tests that must detect its mutants."""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence
from pathlib import Path

ROOT = Path(__file__).parents[2]
_UNIT = "tests/unit/pytest_swarm"
_POLICY = "pytest_swarm/checks/policy"
_NOT_DECIDING = ("__init__.py", "problems.py", "recorder.py")
"""The policy's modules that only explain a violation, or poll the swarm."""


@dataclasses.dataclass(frozen=True)
class Part:
    modules: Sequence[str]
    tests: Sequence[str]
    """Patterns of files. Only the nearest tests run, because each mutant collects them again."""
    plugins: Sequence[str] = ()


PARTS = {
    "ledger": Part(
        modules=["pytest_swarm/analysis/ledger.py"],
        tests=[
            f"{_UNIT}/analysis/test_ledger*.py",
            f"{_UNIT}/analysis/test_budget*.py",
            f"{_UNIT}/analysis/test_guards.py",
            f"{_UNIT}/analysis/test_kinds.py",
            f"{_UNIT}/analysis/responses/test_denials.py",
            f"{_UNIT}/checks/downtime/test_acceptance.py",
        ],
    ),
    "budget": Part(
        modules=["pytest_swarm/analysis/budget.py"],
        tests=[
            f"{_UNIT}/analysis/test_budget*.py",
            f"{_UNIT}/analysis/test_baseline.py",
            f"{_UNIT}/analysis/test_held_connections.py",
            f"{_UNIT}/checks/downtime/test_acceptance.py",
        ],
    ),
    "dns": Part(
        modules=["pytest_swarm/cluster/dns/ledger.py"],
        tests=[
            f"{_UNIT}/cluster/dns/test_ledger*.py",
            f"{_UNIT}/cluster/dns/test_readiness.py",
            f"{_UNIT}/cluster/dns/test_wrong_responses.py",
        ],
    ),
    "ending": Part(
        modules=["pytest_swarm/plugin/ending.py"],
        tests=["tests/plugin/test_ending*.py", "tests/plugin/test_one_result.py"],
        plugins=["tests.mutation.inner_runs"],
    ),
    "policy": Part(
        modules=[
            f"{_POLICY}/{path.name}" for path in sorted(ROOT.glob(f"{_POLICY}/*.py")) if path.name not in _NOT_DECIDING
        ],
        tests=[f"{_UNIT}/checks/policy/test_*.py"],
    ),
}
