"""The pages in docs/benchmarks agree with their stored results, and their links lead somewhere."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.benchmarks.deploys import page as deploys
from tests.benchmarks.latency_page import latency_table
from tests.benchmarks.releases import page as releases
from tests.benchmarks.releases import results
from tests.benchmarks.releases.pairs import PAIRS
from tests.benchmarks.results import PAGE, PAGES
from tests.cluster.proxies import page as proxies
from tests.manual.documents import anchors, inline


def test_regenerating_a_page_changes_nothing() -> None:
    assert deploys.page_of(deploys.read_rows(deploys.MEASURED)) == deploys.PAGE.read_text()
    assert releases.page_of({name: results.read(name) for name in PAIRS}) == (PAGES / "releases.md").read_text()
    assert proxies.section_of(proxies.read_rows(proxies.MEASURED)) in PAGE.read_text()


@pytest.mark.parametrize("page", sorted(PAGES.glob("*.md")), ids=lambda page: page.stem)
def test_no_link_is_broken(page: Path) -> None:
    for link in inline(page, "link_open"):
        target, _, anchor = str(link.attrGet("href")).partition("#")
        if not target.startswith("https:"):
            file = page.parent / (target or page.name)
            assert file.exists(), target
            assert not anchor or anchor in anchors(file), f"{target}#{anchor}"


def test_the_latency_table_leaves_out_an_engine_that_did_not_run() -> None:
    costs = [
        {"measure": "mesh, quiet: p99 during an update", "swarmd": "14.54", "docker": "-"},
        {"measure": "mesh, quiet: its losses", "swarmd": "0.00", "docker": "-"},
    ]

    assert latency_table(costs) == [
        {"setup": "mesh, quiet", "engine": "orchestrator", "p99 ms": "14.54", "lost": "0.00"}
    ]
