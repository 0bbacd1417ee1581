"""The benchmarks' pages agree with their stored results."""

from __future__ import annotations

from tests.benchmarks.deploys import page as deploys
from tests.benchmarks.latency_page import latency_table
from tests.benchmarks.releases import page as releases
from tests.benchmarks.releases import results
from tests.benchmarks.releases.__main__ import PAGE as RELEASES_PAGE
from tests.benchmarks.releases.pairs import PAIRS
from tests.benchmarks.results import PAGE
from tests.cluster.proxies import page as proxies


def test_regenerating_a_page_changes_nothing() -> None:
    assert deploys.page_of(deploys.read_rows(deploys.MEASURED)) == deploys.PAGE.read_text()
    assert releases.page_of({name: results.read(name) for name in PAIRS}) == RELEASES_PAGE.read_text()
    assert proxies.section_of(proxies.read_rows(proxies.MEASURED)) in PAGE.read_text()


def test_the_latency_table_leaves_out_an_engine_that_did_not_run() -> None:
    costs = [
        {"measure": "mesh, quiet: p99 during an update", "swarmd": "14.54", "docker": "-"},
        {"measure": "mesh, quiet: its losses", "swarmd": "0.00", "docker": "-"},
    ]

    assert latency_table(costs) == [
        {"setup": "mesh, quiet", "engine": "orchestrator", "p99 ms": "14.54", "lost": "0.00"}
    ]
