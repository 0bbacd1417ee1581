"""Fixtures that all benchmarks share: the sample service and the result log."""

from __future__ import annotations

from collections.abc import Callable, Sequence

import pytest

from pytest_swarm.providers.local import Cluster
from tests.benchmarks.book import Book, book_of
from tests.cluster.conftest import deploy, swarm_images

__all__ = ["deploy", "swarm_images"]


@pytest.fixture(scope="session")
def book(request: pytest.FixtureRequest) -> Book:
    """The log that benchmarks append their rows to."""
    return book_of(request.config)


@pytest.fixture
def note(swarm: Cluster, book: Book) -> Callable[..., None]:
    """Records one metric of this engine: its name, its unit, and each run's value."""

    def write(measure: str, unit: str, values: Sequence[float], remark: str = "") -> None:
        row = {"engine": swarm.engine.name, "measure": measure, "unit": unit, "values": list(values)}
        book.add("costs", {**row, "remark": remark})

    return write
