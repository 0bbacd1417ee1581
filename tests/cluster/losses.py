"""Assertions that every update under load must satisfy."""

from __future__ import annotations

from pytest_swarm import LoadRun


def assert_nothing_lost(run: LoadRun) -> None:
    """Every request got exactly one response, and both versions responded."""
    assert run.lost == 0, run.explain()
    assert run.duplicates == 0, run.explain()
    assert run.versions == {"1", "2"}


def assert_only_docker_loses(run: LoadRun, engine: str) -> None:
    """As above, except that Docker's swarm mode may lose the requests that reach a starting or stopping task."""
    assert run.lost <= (run.ledger.sent // 2 if engine == "docker" else 0), run.explain()
    assert run.duplicates == 0, run.explain()
    assert run.versions == {"1", "2"}
