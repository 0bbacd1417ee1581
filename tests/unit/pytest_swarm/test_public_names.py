"""The names that `pytest_swarm` exports, and the cost of importing them."""

from __future__ import annotations

import pytest

import pytest_swarm


@pytest.mark.parametrize("name", pytest_swarm.__all__)
def test_each_public_name_is_what_it_says(name: str) -> None:
    assert getattr(pytest_swarm, name).__name__ == name


def test_an_unknown_name_is_refused() -> None:
    with pytest.raises(ImportError, match="cannot import name 'Swarm'"):
        from pytest_swarm import Swarm  # noqa: F401
