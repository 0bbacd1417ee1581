"""--swarm-keep: whether a fake cluster is kept or removed at the end of the session."""

from __future__ import annotations

import tempfile
from collections.abc import Callable
from pathlib import Path

import pytest

pytestmark = pytest.mark.integration

# Boots nothing, and records what the plugin would have done to a real cluster.
FAKE_CLUSTER = """
    from types import SimpleNamespace

    import pytest
    from pytest_swarm.cluster.lifecycle import cleanup, running
    from pytest_swarm.cluster.lifecycle.boot import Booted, BootTimes


    class Api:
        def nodes(self):
            return []


    def note(line):
        with open("actions.txt", "a") as actions:
            actions.write(line + "\\n")


    class Service:
        def __init__(self, cluster, name):
            self.cluster = cluster
            self.name = name

        def request_removal(self):
            note(f"removed service {self.name}")
            self.cluster.forget(self)

        def wait_removed(self):
            pass

        def stop_watching(self):
            note(f"stopped watching {self.name}")


    @pytest.fixture(scope="session")
    def swarm_host():
        return SimpleNamespace()


    @pytest.fixture(scope="session")
    def swarm_node_image():
        return "node:1"


    @pytest.fixture(autouse=True, scope="session")
    def fake_cluster():
        patch = pytest.MonkeyPatch()
        node = SimpleNamespace(
            name="n1",
            container_name="swarm-n1",
            client=SimpleNamespace(api=Api()),
            close=lambda: note("closed n1"),
            is_down=False,
        )
        network = SimpleNamespace(attrs={"IPAM": {"Config": [{"Gateway": "127.0.0.1"}]}})
        link = SimpleNamespace(close=lambda: None)
        booted = Booted((node,), network, BootTimes(1.0, 1.0, 1.0, 1.0), "26.1.5", link)
        patch.setattr(running, "boot", lambda plan, progress: booted)
        patch.setattr(running.Cluster, "_manager_client", node.client)
        patch.setattr(cleanup, "remove_owned", lambda host, owner: note("removed cluster"))
        yield
        patch.undo()


    @pytest.fixture
    def deploy(swarm):
        return lambda name: swarm._services.append(Service(swarm, name))
"""

TWO_TESTS = """
    def test_first(swarm, deploy):
        deploy("first")
        assert {first}

    def test_second(swarm, deploy):
        deploy("second")
        assert {second}
"""

FIRST_IS_GONE = ("removed service first", "stopped watching first")
KEPT = "*and remove it with: swarm-rollout clean *"


class Project:
    """A pytest project of two tests on one fake cluster."""

    def __init__(self, pytester: pytest.Pytester) -> None:
        self._pytester = pytester
        pytester.makeconftest(FAKE_CLUSTER)

    def run(self, *arguments: str, first: bool = True, second: bool = True) -> pytest.RunResult:
        self._pytester.makepyfile(TWO_TESTS.format(first=first, second=second))
        return self._pytester.runpytest_inprocess(*arguments)

    @property
    def actions(self) -> list[str]:
        return (self._pytester.path / "actions.txt").read_text().splitlines()


@pytest.fixture
def project(pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Project:
    # Each cluster has a folder, which stays if the cluster is kept.
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))  # this process has already cached the folder
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    return Project(pytester)


@pytest.mark.parametrize("keep", ["never", "on-failure"])
def test_the_cluster_of_a_passing_session_is_removed(project: Project, keep: str) -> None:
    result = project.run(f"--swarm-keep={keep}")

    result.assert_outcomes(passed=2)
    result.stdout.no_fnmatch_line(KEPT)
    # The last test's deployments are removed with the cluster.
    assert project.actions == [*FIRST_IS_GONE, "stopped watching second", "closed n1", "removed cluster"]


@pytest.mark.parametrize("workers", ["-n0", pytest.param("-n1", marks=pytest.mark.weekly)])
def test_the_steps_of_a_cluster_are_among_the_durations(project: Project, workers: str) -> None:
    result = project.run("--durations=0", "--durations-min=0", workers)

    result.assert_outcomes(passed=2)
    result.stdout.fnmatch_lines_random(
        [
            "*s swarm    *.py::test_first: boot",
            "*s swarm    *.py::test_first: cleanup",
            "*s swarm    *.py::test_second: removing the cluster",
        ]
    )


@pytest.mark.parametrize(
    ("runs", "expected"),
    [
        ("[SimpleNamespace(has_ended=False)]", [*FIRST_IS_GONE, "closed loads", "second test"]),
        ("[]", ["closed loads", *FIRST_IS_GONE, "second test"]),  # closing then saves the logs of the services
    ],
)
def test_locust_ends_during_the_cleanup_and_before_the_next_test(
    project: Project, pytester: pytest.Pytester, runs: str, expected: list[str]
) -> None:
    pytester.makepyfile(f"""
        from types import SimpleNamespace

        import pytest
        from conftest import note

        @pytest.fixture(autouse=True)
        def fake_series(monkeypatch):
            series = SimpleNamespace(prepare=lambda: None, close=lambda: note("closed loads"))
            monkeypatch.setattr("pytest_swarm.plugin.measuring.load_series", lambda *arguments: series)

        def test_first(load, deploy):
            deploy("first")
            load.runs = {runs}

        def test_second(swarm):
            note("second test")
    """)

    pytester.runpytest_inprocess().assert_outcomes(passed=2)

    assert project.actions[:4] == expected


def test_the_cluster_is_removed_after_a_failure_by_default(project: Project) -> None:
    project.run(first=False).assert_outcomes(passed=1, failed=1)

    assert project.actions[-1] == "removed cluster"


def test_the_cluster_is_kept_when_any_test_failed(project: Project) -> None:
    result = project.run("--swarm-keep=on-failure", first=False)

    result.assert_outcomes(passed=1, failed=1)
    result.stdout.fnmatch_lines(
        [
            "the cluster was kept; enter a node with",
            "  docker exec -it swarm-n1 bash",
            'or drive it from here: eval "$(swarm-rollout cluster env *)" && docker node ls',
            KEPT,
        ]
    )
    # The second test needed a clean cluster.
    assert project.actions == [*FIRST_IS_GONE, "stopped watching second", "closed n1"]


def test_the_cluster_is_kept_unchanged_after_the_failure_that_ended_the_session(project: Project) -> None:
    project.run("--swarm-keep=on-failure", "-x", first=False).assert_outcomes(failed=1)

    assert project.actions == ["stopped watching first", "closed n1"]


def test_the_cluster_of_a_passing_session_is_kept_on_demand(project: Project) -> None:
    result = project.run("--swarm-keep=always")

    result.assert_outcomes(passed=2)
    result.stdout.fnmatch_lines([KEPT])
    assert "removed cluster" not in project.actions


def test_a_boot_that_fails_keeps_nothing(
    project: Project, pytester: pytest.Pytester, run_apart: Callable[..., pytest.RunResult]
) -> None:
    pytester.makepyfile(
        TWO_TESTS.format(first=True, second=True),
        plugin_that_breaks_the_boot="""
        import pytest
        from pytest_swarm.cluster.lifecycle import running

        @pytest.fixture(autouse=True, scope="session")
        def broken(fake_cluster):
            def fail(plan, progress):
                raise RuntimeError("no boot today")

            running.boot = fail
        """,
    )
    # The patch that breaks the boot is never undone.
    result = run_apart("-p", "plugin_that_breaks_the_boot", "--swarm-keep=always")

    result.assert_outcomes(errors=2)
    assert set(project.actions) == {"removed cluster"}
