"""The lanes of the cluster, the limits and the benchmark's comparison, in a real browser."""

import dataclasses
import math
from pathlib import Path

import pytest
from msgspec.structs import replace

from pytest_swarm.analysis.audits.orchestration import OrchestrationAudit
from pytest_swarm.analysis.baseline import compare, parse_tolerances
from pytest_swarm.analysis.cluster_lanes import ClusterLanes
from pytest_swarm.analysis.dns_spans import DnsFault, DnsLane, DnsSpan
from pytest_swarm.analysis.leader_spans import LeaderSpan
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.report.drawing import draw, draw_without_load
from pytest_swarm.report.model import OrchestrationSummary
from pytest_swarm.report.page import write_page
from pytest_swarm.session.outcome import summarize
from tests.unit.pytest_swarm.checks.policy.histories import scaled_during_the_first_start
from tests.unit.pytest_swarm.checks.policy.test_problems import SCALE, UPDATE, result
from tests.unit.pytest_swarm.cli.test_bench import machine, run  # noqa: F401
from tests.unit.pytest_swarm.report.open_page import HOSTILE, STORIES
from tests.unit.pytest_swarm.rollouts import STARTED, books, load_run, session_of

pytestmark = pytest.mark.soak

LEGENDS = "return [...document.querySelectorAll('.key')].map((key) => [...key.children].map((each) => each.innerText))"
HIDDEN_WIDTH = "const box = document.querySelector(arguments[0]); return box.scrollWidth - box.clientWidth"
PLACE = """
const [name, second, y] = arguments;
const plot = [...figures.values()][0].plots[name];
plot.root.scrollIntoView();
const box = plot.over.getBoundingClientRect();
return [box.left + plot.valToPos(second, "x"), box.top + plot.valToPos(y, "y")];
"""
ROWS = "return [...document.querySelectorAll(arguments[0])].map((each) => each.innerText.replace(/\\s+/g, ' ').trim())"
LIMIT_COLOUR = (0xE5, 0x38, 0x3B)

# The update of `books(300)` begins at second 10.
LEADERS = (
    LeaderSpan("n1", 0.0, STARTED + 12),
    LeaderSpan("", STARTED + 12, STARTED + 15.5),
    LeaderSpan("n2", STARTED + 15.5, math.inf),
)
RESPONSES = (
    DnsSpan(STARTED + 9, STARTED + 12, 60, ("10.0.1.2", "10.0.1.3")),
    DnsSpan(STARTED + 12, STARTED + 13, 20, ("10.0.1.2",), (DnsFault.STALE,)),
    DnsSpan(STARTED + 13, STARTED + 13.05, 1, ("10.0.1.9",), (DnsFault.WRONG,)),
    DnsSpan(STARTED + 13.05, STARTED + 20, 0, (), (DnsFault.MISSING,)),
)
LANES = ClusterLanes(LEADERS, (DnsLane(HOSTILE, "n1", RESPONSES[:1]), DnsLane(HOSTILE, "n2", RESPONSES)))
KILL = Operation("n1 killed", STARTED + 12, math.inf, is_fault=True)


def open_run(browser, folder, result, comparison=None):
    browser.open(write_page(folder, summarize(session_of(result)), [draw(result)], comparison=comparison))
    return {title: marks for title, *marks in browser.run(LEGENDS)}


def tooltip_at(browser, plot, second, y):
    x, y = browser.run(PLACE, plot, second, y)
    browser.emulate("Input.dispatchMouseEvent", type="mouseMoved", x=x, y=y)
    (text,) = browser.wait(lambda: browser.run(STORIES))
    return text.splitlines()


@pytest.mark.parametrize("width", [1200, 390])
def test_the_leader_and_each_node_s_dns_responses_have_lanes(browser, tmp_path, width):
    browser.emulate("Emulation.setDeviceMetricsOverride", width=width, height=1600, deviceScaleFactor=1, mobile=False)
    ledger, update = books(300)
    result = dataclasses.replace(load_run(ledger, [update, KILL], budget="failover=2s,dns_wrong=0"), lanes=LANES)

    legends = open_run(browser, tmp_path, result)

    assert legends["Leader"] == ["leader", "no leader for 3.50 s", "limit of failover: 2 s"]
    assert legends[f"DNS responses for {HOSTILE}"][1:] == ["1 wrong", "missing", "20 stale", "limit of dns_wrong: 0"]
    assert tooltip_at(browser, "leader", 3, 0) == ["leader: none for 3.50 s", "from 2.000 s to 5.500 s"]
    assert tooltip_at(browser, "leader", 8, 0)[0] == "leader: n2"
    assert tooltip_at(browser, "dns0", 2.4, 1)[:2] == ["n2: 20 queries, stale", "addresses: 10.0.1.2"]
    assert browser.run("return document.documentElement.scrollWidth") == width


def test_a_failover_without_a_load_has_its_chart(browser, tmp_path):
    observed = OrchestrationSummary("test_a.py::test_b", "docker", OrchestrationAudit(failover_seconds=(3.5,)), [])
    summary = replace(summarize(session_of()), without_load=[observed])
    drawing = draw_without_load(STARTED + 11, STARTED + 16, [KILL], ClusterLanes(LEADERS))

    browser.open(write_page(tmp_path, summary, [], drawings_without_load=[drawing]))

    assert [title for title, *_ in browser.run(LEGENDS)] == ["Changes and faults", "Leader"]
    assert tooltip_at(browser, "leader", 1, 0) == ["leader: none for 3.50 s", "from 0.000 s to 3.500 s"]
    assert browser.run(ROWS, ".run > summary strong") == ["leader failover: 3.50 s"]


def test_the_replicas_are_drawn_with_the_minimum_and_each_violation(browser, tmp_path):
    broken = result(scaled_during_the_first_start(), UPDATE, SCALE, budget="min_replicas=1")
    first = broken.audits.policy.services[0].violations[0]

    legends = open_run(browser, tmp_path, broken)

    assert legends["Replicas of web"] == [
        "serving, at the fewest 0",
        "policy's minimum: 1",
        "limit of min_replicas: at least 1",
        "policy broken: parallelism",
    ]
    violation = tooltip_at(browser, "replicas0", first.time - UPDATE.started, 1)[0]
    assert violation.startswith("policy broken: parallelism is 1, but 2 slots were replaced at once")
    assert tooltip_at(browser, "replicas0", 8, 1)[0] == "serving: 0 replicas"


def test_a_limit_and_a_baseline_are_drawn_at_their_values(browser, tmp_path):
    ledger, update = books(300)
    slow = load_run(ledger, [update], budget="lost=0,p99=500ms")
    name = f"{slow.config.scenario} load1"
    comparison = compare(
        {name: {"p99": 0.25, "lost": 0}}, {name: {"p99": 0.95, "lost": 0}}, parse_tolerances("p99:10%")
    )

    legends = open_run(browser, tmp_path, slow, comparison)

    assert legends["Latency of successful requests, in seconds"][2:] == [
        "limit of p99: 0.5 s",
        "baseline of p99: 0.25 s",
    ]
    assert browser.run(ROWS, ".run:has(.figure) > summary strong")[0].startswith("p99: allowed 0.5 s, seen 0.95")
    assert browser.run(ROWS, ".keys tbody tr")[1:] == ["lost 0 0 0"]
    assert browser.run(ROWS, ".keys tbody tr")[0].endswith("s 0.5 s 0.25 s may rise by 10 %")
    assert LIMIT_COLOUR in browser.colours_around(browser.run(PLACE, "latency", 5, 0.5))
    assert LIMIT_COLOUR not in browser.colours_around(browser.run(PLACE, "latency", 5, 0.7))


def test_a_long_test_name_does_not_hide_the_regression(browser, tmp_path):
    ledger, update = books(300)
    name = "tests/rollout/test_checkout.py::test_the_latency_during_an_update[start-first] load1"
    comparison = compare({name: {"p99": 0.25}}, {name: {"p99": 0.95}}, parse_tolerances("p99:10%"))

    open_run(browser, tmp_path, load_run(ledger, [update]), comparison)

    assert any(row.endswith("REGRESSION") for row in browser.run(ROWS, "#baseline tbody tr"))
    assert browser.run(HIDDEN_WIDTH, "#baseline .scroll") == 0


def test_the_benchmark_compares_the_orchestrators(browser, machine, run, tmp_path, monkeypatch):  # noqa: F811
    monkeypatch.chdir(tmp_path)
    machine.events["article", "docker"] = 3
    machine.failovers = [1.0, 2.0, 6.0]
    run("--scenario", "article,failover", "--repeat", "3")

    browser.driver.get(Path("bench-report/report.html").resolve().as_uri())
    browser.wait(lambda: browser.run("return document.querySelector('.comparison[open]')?.dataset.drawn"))

    assert browser.run(ROWS, ".grid thead th") == ["scenario", "swarmd", "Docker"]
    assert browser.run(ROWS, ".grid td")[:2] == ["✓ 0 of 90 lost", "✗ 9 of 90 lost"]
    assert browser.run(ROWS, ".charts section:first-child .bar")[:2] == ["swarmd 0 %", "Docker 10 %"]
    assert browser.run(ROWS, ".charts section:last-child .bar") == ["swarmd 2 s (1 to 6)", "Docker 2 s (1 to 6)"]
    assert browser.run(ROWS, ".comparison[open] h3")[1] == "Docker: 3 of 30 lost the worst of 3 runs"
    axes = "return [...figures.values()].map(({ plots: { rates } }) => [rates.bbox.left, rates.scales.x.max])"
    first, second = browser.run(axes)
    assert first == second
    assert "orchestrator-" not in browser.run(
        "return [...document.querySelectorAll('summary')].map(s => s.textContent)+''"
    )
