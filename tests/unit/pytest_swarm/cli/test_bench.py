"""`swarm-rollout bench` with fabricated clusters and runs: its table, its files and its exit status."""

from __future__ import annotations

import contextlib
import dataclasses
import json
from pathlib import Path
from types import SimpleNamespace

import pytest
from docker.errors import ImageNotFound

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.orchestration import DnsCounts, OrchestrationAudit
from pytest_swarm.analysis.audits.policy import PolicyAudit, PolicyRule, PolicyViolation, ServicePolicy
from pytest_swarm.analysis.findings import Code
from pytest_swarm.bench.scenarios import DEFAULT, DISTURBED, MATRIX
from pytest_swarm.cli import bench
from pytest_swarm.cli.main import main
from pytest_swarm.cluster import engines
from pytest_swarm.runtime.waiting import DeadlineExceeded
from pytest_swarm.session import baseline_store
from tests.support.printed import unwrapped
from tests.unit.pytest_swarm.rollouts import books, cluster_of, load_run

DNS = DnsCounts(name="tasks.web", queries=800, changes=8, ttl_seconds=1, wrong=2, stale=5, incomplete=0, gaps=0)
OWN = ("--image", "shop:1", "--image", "shop:2")


def policy_of(*rules: str, fewest: int = 1, untested: tuple[PolicyRule, ...] = ()) -> PolicyAudit:
    violations = tuple(PolicyViolation(rule=PolicyRule(rule), message="", time=0, events=()) for rule in rules)
    counts = {"replacements": 2, "fewest_serving": fewest, "replicas": 2, "violation_count": len(rules)}
    return PolicyAudit(services=(ServicePolicy(service="web", violations=violations, untested=untested, **counts),))


class Machine:
    """`events` has what goes wrong, by (scenario, orchestrator): an exception, a finding or a number of losses."""

    def __init__(self) -> None:
        self.events = {}
        self.failovers = [0.5]
        self.actions = []
        self.has_ipvs = True
        self.policies = []
        self.is_stuck = False
        self.images = {"shop:1": {}, "shop:2": {}, "shop:3": {}}

    def get(self, name):
        if name not in self.images:
            raise ImageNotFound(name)
        return SimpleNamespace(id=name, attrs={"Config": self.images[name]})

    @contextlib.contextmanager
    def boot(self, session, engine, *_):
        if error := self.events.get(("boot", engine)):
            raise error
        cluster = session.clusters[engine] = cluster_of(engine)
        cluster.engine, cluster.reset = engines.engine_named(engine), self.reset
        cluster.engine.has_stand_in = cluster.engine.needs_ipvs and not self.has_ipvs
        yield cluster

    def reset(self):
        self.actions.append("reset")
        if error := self.events.get("reset"):
            raise error

    def measure(self, cluster, scenario, labels, configure):
        engine, config = cluster.engine, configure("load1")
        name = config.scenario.rpartition("::")[2].partition("[")[0]
        self.actions.append((name, engine.name, engine.publish_mode(), labels.get("swarm.drain")))
        event = self.events.get((name, engine.name), 0)
        if isinstance(event, BaseException):
            raise event
        lost, findings = (event, ()) if isinstance(event, int) else (0, [event])
        ledger, update = books(30, dict.fromkeys(range(12, 12 + lost), "reset"))
        if scenario.measures("failover"):
            self.failovers.append(self.failovers.pop(0))
        failovers = (self.failovers[0],) * scenario.measures("failover")
        audits = Audits(orchestration=OrchestrationAudit(dns=(DNS,) * scenario.watches_dns, failover_seconds=failovers))
        if self.policies:
            audits = audits.merged(Audits(policy=self.policies.pop(0)))
        verdicts = tuple(config.budget.judge(ledger, audits.metrics()))
        (config.results / "locust.html").touch()
        run = load_run(ledger, [dataclasses.replace(update, has_failed=self.is_stuck)], findings=findings)
        return dataclasses.replace(run, config=config, audits=audits, verdicts=verdicts)


@pytest.fixture(autouse=True)
def machine(monkeypatch: pytest.MonkeyPatch) -> Machine:
    machine = Machine()
    info = {"KernelVersion": "6.12.54-linuxkit", "NCPU": 4}
    host = SimpleNamespace(close=lambda: None, info=lambda: info, images=machine)
    monkeypatch.setattr(bench, "connect_host", lambda: host)
    for name in ("docker_host_warning", "usable_node_image", "ensure_service_images"):
        monkeypatch.setattr(bench, name, lambda *_, **__: "")
    monkeypatch.setattr(bench, "find_images", lambda *_: {})
    monkeypatch.setattr(bench, "session_cluster", machine.boot)
    monkeypatch.setattr(bench, "measure", machine.measure)
    return machine


@pytest.fixture
def run(capfd: pytest.CaptureFixture[str]):
    def run(*arguments: str, status: int = 0) -> str:
        returned = main(["bench", *arguments])
        out, err = capfd.readouterr()
        assert returned == status, out + err
        return unwrapped(err if status == 2 else out)

    return run


def saved() -> dict:
    return json.loads(Path("bench-report/bench.json").read_text())


def test_losses_are_reported_and_fail_nothing_without_a_budget(machine: Machine, run) -> None:
    machine.events["article", "docker"] = 3

    out = run()

    assert "article swarmd 0 of 30 0.95s 1.00s - - article Docker 3 of 30 0.95s" in out
    assert "dns Docker 2 of 800 5 - - failover swarmd - - 0.50s" in out
    assert [(row["scenario"], row["engine"]) for row in saved()["rows"]] == [
        (name, engine) for name in DEFAULT for engine in ("orchestrator", "docker")
    ]
    assert saved()["rows"][1]["runs"][0]["lost"] == 3
    assert machine.actions.count("reset") == 2 * (len(DEFAULT) - 1)
    page = Path("bench-report/report.html").read_text()
    assert "<td>3 of 30</td>" in page
    assert page.count("/load1/locust.html") == 2 * len(DEFAULT)


@pytest.mark.parametrize("has_ipvs", [True, False])
def test_both_orchestrators_use_the_mesh_and_the_table_names_a_stand_in(machine: Machine, run, has_ipvs) -> None:
    machine.has_ipvs = has_ipvs

    out = run("--scenario", "article")

    assert [action[2] for action in machine.actions] == ["ingress", "ingress"]
    assert ("nftables instead of IPVS" in out) == saved()["stand_in"] == (not has_ipvs)
    assert saved()["mesh"]


def test_a_baseline_in_host_mode_is_compared_in_host_mode(machine: Machine, run) -> None:
    names = [f"bench::article[{engine}-host-run1] load1" for engine in ("orchestrator", "docker")]
    baseline_store.save(Path(".swarm"), "main", ["orchestrator", "docker"], {name: {"lost": 0} for name in names})

    out = run("--scenario", "article", "--compare", "main", "--compare-fail", "lost:0")

    assert [action[2] for action in machine.actions] == ["host", "host"]
    assert "as for the baseline" in out
    assert not saved()["mesh"]
    assert "one node" not in saved()["rows"][0]["description"]


@pytest.mark.parametrize(
    ("event", "reason"),
    [
        (DeadlineExceeded("web did not converge"), "web did not converge"),
        (KeyError("Slot"), "KeyError: 'Slot'"),
        (Code.NO_TASK_REPLACED(), "unproven: the update replaced no task"),
        (Code.CONTROL_UNUSED(), "invalid run: the control target"),
    ],
)
def test_a_scenario_that_fails_to_run_fails_the_command_but_not_the_others(
    machine: Machine, run, event, reason
) -> None:
    machine.events["article", "orchestrator"] = event

    out = run("--scenario", "article,scaling", "--save", "main", status=1)

    assert "article swarmd FAILED - - - - article Docker 0 of 30" in out
    assert "scaling swarmd 0 of 30" in out
    assert f"FAILED article on swarmd: {reason}" in out
    assert not Path(".swarm/main.json").exists()
    assert "all passed" not in Path("bench-report/report.html").read_text()


def test_a_cluster_that_does_not_boot_leaves_no_earlier_report(machine: Machine, run) -> None:
    run("--scenario", "article")
    machine.events["boot", "orchestrator"] = DeadlineExceeded("n2 is not Ready")

    assert "article Docker 0 of 30" in run("--scenario", "article", status=1)
    run("--scenario", "article", "--engine", "orchestrator", status=1)

    assert saved()["rows"][0]["errors"] == ["the cluster failed: n2 is not Ready"]
    assert [each.name for each in Path("bench-report").iterdir()] == ["bench.json"]


def test_a_new_cluster_replaces_one_that_does_not_recover(machine: Machine, run) -> None:
    machine.events["reset"] = ExceptionGroup("the cluster could not be reset", [DeadlineExceeded("n2 is not Ready")])

    run("--scenario", "article,scaling", "--engine", "docker")

    assert [len(row["runs"]) for row in saved()["rows"]] == [1, 1]


def test_ctrl_c_keeps_the_runs_so_far(machine: Machine, run) -> None:
    machine.events["scaling", "orchestrator"] = KeyboardInterrupt()

    run(status=130)

    assert not saved()["complete"]
    assert [row["scenario"] for row in saved()["rows"]] == ["article", "locust", "graceful"]


def test_repeats_give_totals_and_medians(machine: Machine, run) -> None:
    machine.events["failover", "docker"], machine.failovers = 1, [9.0, 1.0, 2.0]

    out = run("--scenario", "failover", "--engine", "docker", "--repeat", "3")

    assert "failover Docker 3 of 90 0.95s 1.00s - -" in out
    assert "failover Docker - - 2.00s" in out


def test_a_limit_applies_to_the_scenarios_that_measure_it(run) -> None:
    run("--loss-budget", "lost=0,dns_wrong=2,failover=500ms")
    out = run("--engine", "docker", "--loss-budget", "dns_wrong=1,failover=0.4", status=1)

    assert out.count("OVER BUDGET") == 3
    assert "OVER BUDGET dns on Docker: dns_wrong: allowed 1, seen 2" in out
    assert "OVER BUDGET failover on Docker: failover: allowed 0.4 s, seen 0.5 s" in out


def test_a_baseline_finds_a_slower_failover_and_never_meets_another_port_mode(machine, run, monkeypatch) -> None:
    options = ["--engine", "docker", "--scenario", "article,failover"]
    compare = [*options, "--compare", "main", "--compare-fail", "lost:0,failover:50%"]
    run(*options, "--save", "main")
    run(*compare)
    machine.failovers = [0.8]

    assert "failover was 0.5 s in baseline main, and is 0.8 s now" in run(*compare, status=1)


def test_no_drain_labels_the_service_and_says_so(machine: Machine, run) -> None:
    out = run("--scenario", "article", "--engine", "swarmd", "--no-drain")

    assert machine.actions == [("article", "orchestrator", "ingress", "off")]
    assert "swarmd ran without draining" in out


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("--nodes 2", "the scenario failover cannot run: a new leader needs 3 managers"),
        ("--scenario article --loss-budget failover=1s", "no selected scenario measures failover"),
        ("--loss-budget writes_lost=0", "no selected scenario measures writes_lost"),
        ("--no-drain --engine docker", "--no-drain applies only to swarmd"),
        ("--compare absent", "there is no .swarm/absent.json"),
        ("--scenario scaling --loss-budget policy_violations=0", "no selected scenario measures policy_violations"),
        ("--image shop:1", "pass --image OLD --image NEW"),
        ("--port 80", "pass --image OLD --image NEW"),
        ("--image shop:1 --image shop:9", "the local engine has no image 'shop:9'"),
        ("--image shop:1 --image shop:1", "are the same image"),
        ("--image shop:1 --image shop:2 --path orders", "--path"),
        ("--image shop:1 --image shop:2 --scenario default,scaling", "scaling needs the sample service, for a slow"),
        ("--image shop:1 --image shop:2 --scenario *.bad", "every selected scenario needs the sample service"),
    ],
)
def test_what_cannot_run_is_refused_before_a_cluster_boots(machine: Machine, run, arguments, message) -> None:
    assert message in run(*arguments.split(), status=2)
    assert machine.actions == []


def test_list_describes_every_scenario(machine: Machine, run) -> None:
    out = run("--list")

    unmarked = out.replace(" * ", " ")
    assert [name for name, each in {**DEFAULT, **MATRIX}.items() if f"{name} {each.description}" not in unmarked] == []
    assert [part for name in DISTURBED for part in name.split(".") if part not in out] == []
    assert "streaming * update" in out
    assert machine.actions == []


@pytest.mark.parametrize(
    ("policies", "cells"),
    [
        ([policy_of()], "kept 1"),
        ([policy_of(untested=(PolicyRule.DELAY,)), policy_of()], "untested 1/2 1"),
        ([policy_of("order", "order", fewest=0)], "order 0"),
        ([policy_of("order"), policy_of(fewest=2), policy_of("order", fewest=0)], "order 2/3 0"),
    ],
)
def test_the_table_has_the_policy_and_the_fewest_replicas(machine: Machine, run, policies, cells) -> None:
    machine.policies = list(policies)

    out = run("--scenario", "scaled-up.stop.good", "--engine", "docker", "--repeat", str(len(policies)))

    assert f"0.95s 1.00s {cells} " in out
    assert saved()["rows"][0]["runs"][0]["policy"] == policies[0].result


def test_the_widest_rows_fit_the_terminal(machine: Machine, capfd) -> None:
    machine.policies = [policy_of("parallelism", "completion")] * 2

    main(["bench", "--scenario", "leader-isolated.start.good", "--engine", "docker", "--repeat", "2"])

    table = [line for line in capfd.readouterr().out.splitlines() if line.startswith(("--", "leader-isolated"))]
    assert 0 < max(map(len, table)) <= 100


def test_only_an_update_that_cannot_succeed_may_never_end(machine: Machine, run) -> None:
    for version in ("good", "bad"):
        machine.events[f"scaled-up.stop.{version}", "docker"] = Code.STILL_UPDATING(service="web")

    out = run("--scenario", "scaled-up.stop.*", "--engine", "docker", status=1)

    assert "scaled-up.stop.good Docker FAILED" in out
    assert "scaled-up.stop.bad Docker 0 of 30" in out


@pytest.mark.parametrize(("test", "moment"), [("CMD", "while a replacement is starting"), ("NONE", "two batches")])
def test_own_images_run_what_needs_no_sample_service(machine: Machine, run, test, moment) -> None:
    machine.images["shop:2"] = {"Healthcheck": {"Test": [test]}}

    out = run(*OWN, "--engine", "docker")

    assert "shop:1 to shop:2, 4 nodes" in out
    assert "Not run without the sample service, which provides a slow start: scaling." in out
    assert [*saved()["not_run"]] == ["locust", "graceful", "scaling"]
    assert len(saved()["rows"]) == len(DEFAULT) - 3
    assert moment in saved()["rows"][-1]["description"]


def test_a_baseline_applies_only_to_images_of_its_repository(run) -> None:
    options = ["--engine", "docker", "--scenario", "article"]
    compare = [*options, "--compare-fail", "lost:0", "--compare"]
    run(*options, "--save", "sample")
    run(*options, *OWN, "--save", "shop")

    run(*compare, "shop", "--image", "shop:2", "--image", "shop:3")
    assert "nothing was compared" in run(*compare, "sample", *OWN, status=1)
    assert "nothing was compared" in run(*compare, "shop", status=1)


def test_a_second_benchmark_in_the_same_folder_is_refused_at_once(machine: Machine, run, monkeypatch) -> None:
    refusals = []

    def measure_beside_another(*arguments):
        refusals.append(run(status=2))
        return machine.measure(*arguments)

    monkeypatch.setattr(bench, "measure", measure_beside_another)

    run("--scenario", "article", "--engine", "docker")

    assert "another session is writing to" in refusals[0]
    assert len(saved()["rows"][0]["runs"]) == 1


def test_an_unfinished_update_is_a_result_that_only_a_budget_fails(machine: Machine, run) -> None:
    machine.is_stuck = True
    selection = ("--engine", "docker", "--scenario", "worker-killed.stop.*")

    out = run(*selection)

    assert "stop.good Docker 0 of 30 0.95s unfinished - - worker-killed.stop.bad Docker 0 of 30 0.95s 1.00s" in out
    assert "stop.good on Docker: the update did not finish" in run(*selection, "--loss-budget", "lost=0", status=1)
