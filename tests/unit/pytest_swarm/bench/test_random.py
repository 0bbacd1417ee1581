"""The random scenarios: their seeds, their budget, and the report that groups them by finding."""

from pytest_swarm.analysis.budget import Budget
from pytest_swarm.bench.plan import Plan
from pytest_swarm.bench.random_history import _VERSIONS
from pytest_swarm.bench.selection import is_known, select
from pytest_swarm.options import Options
from pytest_swarm.report.overview import EngineResults, Overview, ScenarioResults
from pytest_swarm.report.terminal import overview_lines


def test_the_group_has_a_scenario_for_each_seed_and_a_name_selects_one():
    scenarios = select(["random", "random.3", "article"], Options(histories=2, first_seed=7))

    assert list(scenarios) == ["random.7", "random.8", "random.3", "article"]
    assert scenarios["random.7"] == select(["random.7"])["random.7"]
    assert [is_known(word) for word in ("random.3", "random.x", "random.")] == [True, False, False]


def test_the_sample_service_has_every_drawn_version():
    plans = [scenario.plan for scenario in select(["random"], Options(histories=200)).values()]

    assert {part.version for plan in plans for part in (plan, *plan.steps)} == _VERSIONS.keys()


def test_only_a_random_scenario_has_the_budget_of_a_search():
    scenarios = select(["random.1", "article"])
    plan = Plan(scenarios, Options(loss_budget=Budget({"p99": 2})))

    assert [plan.budget_for(each).limits for each in scenarios.values()] == [
        {"unexpected_losses": 0, "p99": 2},
        {"p99": 2},
    ]


def test_the_histories_are_grouped_by_finding():
    def scenario(name, *labels):
        figures = {"tests": [], "lost_percent": [], "duration_seconds": [], "failover_seconds": []}
        findings = {label: label.title() for label in labels}
        results = EngineResults(
            title="Docker",
            cells={"scenario": name},
            is_good=False,
            has_broken_policy=False,
            findings=findings,
            **figures,
        )
        return ScenarioResults(name=name, description="", engines=[results])

    overview = Overview(
        "", [scenario("random.1", "rare", "common"), scenario("random.2"), scenario("random.3", "common")], []
    )

    assert [(group.label, group.scenarios) for group in overview.findings()] == [
        ("common", {0: "random.1", 2: "random.3"}),
        ("rare", {0: "random.1"}),
    ]
    assert "FOUND on Docker in random.1, random.3: Common (common)" in overview_lines(overview)
