"""The benchmarks' pages agree with their stored results."""

from __future__ import annotations

from pytest_swarm.bench.scenarios import DEFAULT
from pytest_swarm.bench.table import RunFigures, ScenarioRow
from tests.benchmarks import suite_page
from tests.benchmarks.deploys import page as deploys
from tests.benchmarks.latency_page import latency_table
from tests.benchmarks.releases import page as releases
from tests.benchmarks.releases import results
from tests.benchmarks.releases.__main__ import PAGE as RELEASES_PAGE
from tests.benchmarks.releases.pairs import PAIRS
from tests.cluster.proxies import page as proxies


def test_regenerating_a_page_changes_nothing() -> None:
    assert deploys.page_of(deploys.read_rows(deploys.MEASURED)) == deploys.PAGE.read_text()
    assert releases.page_of({name: results.read(name) for name in PAIRS}) == RELEASES_PAGE.read_text()
    assert proxies.section_of(proxies.read_rows(proxies.MEASURED)) in proxies.PAGE.read_text()


def test_the_table_of_the_readme_is_that_of_the_results() -> None:
    readme = suite_page.README.read_text()

    assert suite_page.with_headlines(readme, suite_page.PAGE.read_text()) == readme


def test_a_new_run_of_the_suite_reaches_both_pages() -> None:
    def run(failover: float) -> RunFigures:
        return RunFigures(sent=1000, lost=7, p99_seconds=1, duration_seconds=1, failover_seconds=failover)

    rows = [
        ScenarioRow(scenario=name, description="", engine=engine, runs=[run(2), run(4)])
        for name in DEFAULT
        for engine in ("orchestrator", "docker")
    ]

    page = suite_page.with_results(suite_page.PAGE.read_text(), rows, "Measured today.")
    readme = suite_page.with_headlines(suite_page.README.read_text(), page)

    assert "Docker's failovers took 2.0 to 4.0 s." in page
    assert "| lost when an update is scaled | 14 of 2,000 | 14 of 2,000 |" in readme
    assert "(median) | 3.00 s | 3.00 s |" in readme


def test_the_latency_table_leaves_out_an_engine_that_did_not_run() -> None:
    costs = [
        {"measure": "mesh, quiet: p99 during an update", "swarmd": "14.54", "docker": "-"},
        {"measure": "mesh, quiet: its losses", "swarmd": "0.00", "docker": "-"},
    ]

    assert latency_table(costs) == [
        {"setup": "mesh, quiet", "engine": "orchestrator", "p99 ms": "14.54", "lost": "0.00"}
    ]
