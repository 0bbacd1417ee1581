"""What one benchmark runs, under which conditions, and what its reader must know about them. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Iterable, Iterator, Mapping

from pytest_swarm.analysis.budget import ANY, Budget
from pytest_swarm.analysis.metrics import UNEXPECTED_KEY, UNRECOVERED_KEY, VIOLATIONS_KEY, downtime_key
from pytest_swarm.bench.images import OwnImages
from pytest_swarm.bench.scenarios import Scenario, obstacle
from pytest_swarm.options import Options

_NO_DRAIN = {"swarm.drain": "off", "swarm.withdraw": "off"}
_STARTING = (
    "A disturbance comes while a replacement is starting. If a scenario changes the leader, the new image may get "
    "healthy before the election ends."
)
_OF_A_HISTORY = {VIOLATIONS_KEY: 0, UNRECOVERED_KEY: 0, downtime_key("web"): ANY}
"""A random scenario judges the orchestrator, which is not to blame for an outage that the drawn policy allows."""
_BETWEEN_BATCHES = "The new image has no HEALTHCHECK, so a disturbance comes during a delay between two batches."


@dataclasses.dataclass(frozen=True)
class Plan:
    """Every orchestrator gets the same scenarios, the same cluster and the same way to publish ports."""

    scenarios: Mapping[str, Scenario]
    options: Options
    has_mesh: bool = True
    """False only for a comparison with a baseline that was measured in host mode."""
    drains: bool = True
    images: OwnImages | None = None
    """None for the sample service."""
    not_run: Mapping[str, str] = dataclasses.field(default_factory=dict)
    """The selected scenarios that need the sample service, each with what it needs."""

    def on_images(self, images: OwnImages, named: Collection[str]) -> Plan:
        """Return the plan for a user's images. A `named` scenario that needs the sample service becomes an obstacle."""
        needs = {name: each.sample_feature for name, each in self.scenarios.items() if name not in named}
        not_run = {name: feature for name, feature in needs.items() if feature}
        scenarios = {name: each for name, each in self.scenarios.items() if name not in not_run}
        return dataclasses.replace(self, scenarios=scenarios, images=images, not_run=not_run)

    def matching(self, baseline_runs: Iterable[str]) -> Plan:
        """Return the plan that publishes ports as these runs of a baseline did."""
        return dataclasses.replace(self, has_mesh=not any("-host-run" in run for run in baseline_runs))

    def scenario(self, name: str) -> Scenario:
        """Without a mesh, a node serves only its own task, so the load cannot stay on one node."""
        scenario = self.scenarios[name]
        if self.images is not None:
            scenario = scenario.with_images(self.images)
        return scenario if self.has_mesh else dataclasses.replace(scenario, uses_one_node=False)

    @property
    def labels(self) -> Mapping[str, str]:
        return {} if self.drains else _NO_DRAIN

    def run_name(self, scenario: str, engine: str, number: int) -> str:
        """Name a run as a test with parameters. Baselines match by name, so services and port modes never mix."""
        return f"{self._run_prefix}{scenario}[{engine}-{'mesh' if self.has_mesh else 'host'}-run{number}]"

    @property
    def _run_prefix(self) -> str:
        return "bench::" if self.images is None else f"bench::{self.images.repository}::"

    def budget_for(self, scenario: Scenario) -> Budget:
        """A scenario provokes losses in order to compare them, so only the named limits apply to it."""
        own = {key: limit for key, limit in self.options.loss_budget.limits.items() if scenario.measures(key)}
        return Budget(own, defaults={}) if scenario.plan is None else Budget({UNEXPECTED_KEY: 0, **own}, _OF_A_HISTORY)

    def obstacles(self) -> Iterator[str]:
        """Yield what must change before the benchmark can run."""
        options = self.options
        if not self.scenarios:
            yield "every selected scenario needs the sample service: remove --image, or change --scenario"
        for name, scenario in self.scenarios.items():
            if self.images is not None and (feature := scenario.sample_feature):
                yield f"the scenario {name} needs the sample service, for {feature}: remove it, or --image"
            if reason := obstacle(scenario, options.nodes, options.managers, has_mesh=self.has_mesh):
                yield f"the scenario {name} cannot run: {reason}; change --nodes, --managers or --scenario"
        for key in dict.fromkeys([*options.loss_budget.limits, *options.compare_fail]):
            if not any(scenario.measures(key) for scenario in self.scenarios.values()):
                yield f"no selected scenario measures {key}: remove that limit, or change --scenario"
        if not self.drains and "orchestrator" not in options.engines:
            yield "--no-drain applies only to swarmd: remove it, or add swarmd to --engine"

    def notes(self) -> Iterator[str]:
        options = self.options
        scenarios = self.scenarios.values()
        for feature in dict.fromkeys(self.not_run.values()):
            names = ", ".join(name for name, needed in self.not_run.items() if needed == feature)
            yield f"Not run without the sample service, which provides {feature}: {names}."
        if self.images is not None and any(scenario.disturbance for scenario in scenarios):
            yield _STARTING if self.images.has_healthcheck else _BETWEEN_BATCHES
        if not self.has_mesh:
            yield (
                "Ports were published in host mode, as for the baseline, so Docker loses less than in its routing "
                "mesh. To measure the mesh, save a new baseline without --compare."
            )
        if not self.drains:
            yield "swarmd ran without draining: it did not wait for a task's requests or DNS records to end."
        if "docker" in options.engines and any(scenario.watches_dns for scenario in scenarios):
            yield (
                "A DNS response is stale if one of its tasks stops before its TTL ends. Docker's TTL is 600 s, which "
                "matters only to clients that cache."
            )
        if options.repeat == 1:
            yield "Each row is one run, and one sample: --repeat 10 shows rarer losses."
        else:
            yield f"Counts are totals of {options.repeat} runs, and times are medians."
