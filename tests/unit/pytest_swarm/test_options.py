"""Options are resolved in one place: command line over environment over ini over default."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

import pytest

from pytest_swarm.analysis.budget import Budget
from pytest_swarm.cli.main import _parser
from pytest_swarm.options import Options
from pytest_swarm.plugin.options import resolve

LOST = "swarm_loss_budget"


def settle(
    command_line: Mapping[str, str] | None = None,
    environment: Mapping[str, str] | None = None,
    ini: Mapping[str, str] | None = None,
) -> Options:
    return resolve((command_line or {}).get, environment or {}, (ini or {}).get)


def test_defaults() -> None:
    assert settle() == Options(
        nodes=4, managers=3, engines=("orchestrator",), keep="never", repeat=1, report_dir=None, nodes_given=False
    )


def test_precedence() -> None:
    key = "swarm_nodes"
    assert settle({key: "7"}, {"SWARM_NODES": "6"}, {key: "5"}).nodes == 7
    assert settle({}, {"SWARM_NODES": "6"}, {key: "5"}).nodes == 6
    assert settle({}, {}, {key: "5"}).nodes == 5
    assert settle({}, {"SWARM_NODES": ""}, {key: "5"}).nodes == 5


@pytest.mark.parametrize(("nodes", "managers"), [("1", 1), ("2", 1), ("3", 3), ("9", 3)])
def test_fewer_nodes_have_fewer_managers(nodes: str, managers: int) -> None:
    assert settle({"swarm_nodes": nodes}).managers == managers


def test_a_given_number_of_nodes_is_remembered() -> None:
    assert settle({"swarm_nodes": "4"}).nodes_given


def test_the_docker_version_can_be_chosen() -> None:
    assert settle().docker_version == "26"
    assert settle({}, {"SWARM_DOCKER_VERSION": "28"}).docker_version == "28"


def test_the_nodes_can_run_an_own_docker() -> None:
    assert settle().docker_from is None
    assert settle({}, {}, {"swarm_docker_from": "docker:29-dind"}).docker_from == "docker:29-dind"


def test_ports_of_the_host_can_be_allowed() -> None:
    assert settle().allow_host_port == ()
    assert settle({"swarm_allow_host_port": "9000, 8025,9000"}).allow_host_port == (8025, 9000)


@pytest.mark.parametrize("ports", ["0", "65536", "80,", "80-90", "http"])
def test_a_port_of_the_host_must_be_a_number_in_range(ports: str) -> None:
    with pytest.raises(pytest.UsageError, match="expected ports from 1 to 65535, separated by commas"):
        settle({"swarm_allow_host_port": ports})


def test_a_folder_is_a_path() -> None:
    assert settle({"swarm_report_dir": "out"}).report_dir == Path("out")


def test_faults_on_an_existing_swarm_are_allowed_by_a_truthy_value() -> None:
    key = "swarm_allow_faults"
    assert not settle().allow_faults
    assert settle({key: "true"}).allow_faults
    assert settle({}, {"SWARM_ALLOW_FAULTS": "1"}).allow_faults
    assert not settle({}, {"SWARM_ALLOW_FAULTS": "0"}, {key: "true"}).allow_faults


def test_a_loss_budget_is_resolved_as_a_whole() -> None:
    assert settle().loss_budget == Budget()
    assert settle({LOST: "lost=1"}, {"SWARM_LOSS_BUDGET": "p99=2s"}).loss_budget == Budget({"lost": 1})
    assert settle({}, {"SWARM_LOSS_BUDGET": "p99=2s"}, {LOST: "lost=0"}).loss_budget == Budget({"p99": 2.0})
    assert settle({}, {}, {LOST: "lost=0"}).loss_budget == Budget({"lost": 0})


@pytest.mark.parametrize(
    ("command_line", "environment", "message"),
    [
        ({"swarm_docker_version": "29"}, {}, "--swarm-docker-version is '29': expected one of 26, 28"),
        (
            {"swarm_docker_version": "26"},
            {"SWARM_DOCKER_FROM": "bin"},
            "--swarm-docker-version and SWARM_DOCKER_FROM (environment) both select Docker: remove one",
        ),
        ({"swarm_nodes": "0"}, {}, "--swarm-nodes is '0': expected a whole number of at least 1"),
        ({"swarm_nodes": "many"}, {}, "--swarm-nodes is 'many': expected a whole number of at least 1"),
        (
            {},
            {"SWARM_ENGINE": "k8s"},
            "SWARM_ENGINE (environment) is 'k8s': expected one of swarmd, docker, or several separated by commas",
        ),
        (
            {},
            {"SWARM_ALLOW_FAULTS": "drain"},
            "SWARM_ALLOW_FAULTS (environment) is 'drain': expected one of true, 1, yes, on, false, 0, no, off",
        ),
        ({"swarm_keep": "maybe"}, {}, "--swarm-keep is 'maybe': expected one of never, on-failure, always"),
        (
            {LOST: "lost=few"},
            {},
            "--swarm-loss-budget is 'lost=few': lost is 'few': expected a whole number such as 0",
        ),
        (
            {"swarm_reuse": "dev", "swarm_keep": "never"},
            {},
            "--swarm-keep is 'never', but --swarm-reuse keeps the cluster: remove one of them",
        ),
        (
            {"swarm_managers": "5"},
            {},
            "--swarm-managers is 5, but there are only 4 nodes: raise --swarm-nodes or lower --swarm-managers",
        ),
    ],
)
def test_bad_input_names_the_option_and_the_fix(
    command_line: dict[str, str], environment: dict[str, str], message: str
) -> None:
    with pytest.raises(pytest.UsageError) as error:
        settle(command_line, environment)
    assert str(error.value) == message


@pytest.mark.parametrize("name", ["swarmd", "orchestrator"])
def test_both_names_of_swarmd_select_its_stored_value(name: str) -> None:
    assert settle({"swarm_engine": f"docker,{name}"}).engines == ("docker", "orchestrator")
    assert _parser().parse_args(["cluster", "create", "--engine", name]).engine == "orchestrator"


def test_swarmd_cannot_be_selected_twice() -> None:
    with pytest.raises(pytest.UsageError, match="expected one of swarmd, docker"):
        settle({"swarm_engine": "swarmd,orchestrator"})
