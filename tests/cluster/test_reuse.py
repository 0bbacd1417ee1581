"""Cluster reuse: later sessions get the same nodes, without the previous session's services, one at a time."""

from __future__ import annotations

import re
import secrets
from collections.abc import Iterator

import docker
import pytest

from tests.cluster.run_resources import find_dead_owners, prune

pytestmark = pytest.mark.cluster

INNER_TEST = """
    from pytest_swarm.runtime.host.ownership import SERVICE_LABEL

    def test_it(swarm):
        names = "+".join(sorted(service["Spec"]["Name"] for service in swarm.api.services()))
        print("run", swarm.owner.run, "services", names or "none", "ready", swarm.boot_times.total > 0)
        if not names:
            swarm.api.create_service({"ContainerSpec": {"Image": "left:1"}}, name="others")
            swarm.api.create_service({"ContainerSpec": {"Image": "left:1"}}, name="left", labels={SERVICE_LABEL: "x"})
"""
OUTPUT_PATTERN = re.compile(r"run (\w+) services (\S+) ready (\w+)")


@pytest.fixture
def name(swarm_host: docker.DockerClient) -> Iterator[str]:
    """A unique cluster name; the cluster is removed afterwards."""
    unique = f"test-{secrets.token_hex(4)}"
    before = {owner.run for owner in find_dead_owners(swarm_host)}
    yield unique
    new = {owner.run for owner in find_dead_owners(swarm_host)} - before
    assert new
    assert prune(sorted(new)) == 0


def run_session(pytester: pytest.Pytester, name: str, *arguments: str) -> pytest.RunResult:
    return pytester.runpytest_subprocess("-s", "--swarm-nodes=1", f"--swarm-reuse={name}", *arguments)


def test_cluster_is_booted_once_and_reused_by_name(
    pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    # A pytest-xdist worker would get its own cluster.
    monkeypatch.delenv("PYTEST_XDIST_WORKER", raising=False)
    pytester.makepyfile(INNER_TEST)

    first, second = (run_session(pytester, name) for _ in range(2))

    for result in (first, second):
        result.assert_outcomes(passed=1)
        result.stdout.fnmatch_lines(["the cluster was kept; *"])
    booted, reused = (OUTPUT_PATTERN.search(result.stdout.str()) for result in (first, second))
    assert booted is not None
    assert reused is not None
    assert booted[1] == reused[1]
    assert (booted[2], booted[3]) == ("none", "True")
    assert (reused[2], reused[3]) == ("others", "False")

    other = run_session(pytester, name, "--swarm-managers=1", "--swarm-nodes=2")
    other.assert_outcomes(errors=1)
    other.stdout.fnmatch_lines([f"--swarm-reuse is '{name}': the cluster {name} has nodes 1 instead of 2: *"])
