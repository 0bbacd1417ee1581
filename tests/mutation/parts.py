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


def _with_own_tests(package: str, *modules: str) -> Part:
    """A module's tests are in the file of its name, and may continue in one with the suffix `_limits`."""
    return Part(
        modules=[f"pytest_swarm/{package}/{name}.py" for name in modules],
        tests=[f"{_UNIT}/{package}/test_{name}{suffix}.py" for name in modules for suffix in ("", "_limits")],
    )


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
    "guards": Part(
        modules=["pytest_swarm/analysis/guards.py"],
        tests=[f"{_UNIT}/analysis/test_guards.py", f"{_UNIT}/analysis/responses/test_denials.py"],
    ),
    "rows": _with_own_tests("checks/schema", "row_history"),
    "experiments": Part(
        modules=["pytest_swarm/checks/sweeps/experiments/decisions.py"],
        tests=[f"{_UNIT}/checks/sweeps/test_experiment_decisions.py"],
    ),
    "faults": _with_own_tests("checks/faults", "check", "expected_losses", "redundancy"),
    "recovery": _with_own_tests("checks/faults", "application", "discrepancies", "lasting_failures", "recovery"),
    "shutdown": _with_own_tests("checks/shutdown", "check", "confirmation", "observation"),
}
