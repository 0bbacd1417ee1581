"""The plugin in an inner pytest that cannot reach a Docker Engine."""

from __future__ import annotations

import pytest

NO_DOCKER = "unix:///nonexistent/docker.sock"

USES_A_CLUSTER = """
    import pytest

    @pytest.mark.cluster
    def test_it(swarm):
        assert swarm
"""


@pytest.fixture
def project(pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch) -> pytest.Pytester:
    monkeypatch.setenv("DOCKER_HOST", NO_DOCKER)
    pytester.makepyfile(USES_A_CLUSTER)
    return pytester


def test_the_help_names_every_option(project: pytest.Pytester) -> None:
    result = project.runpytest_inprocess("--help")

    assert result.ret == 0
    result.stdout.fnmatch_lines(
        ["*--swarm-nodes=N*", "*--swarm-engine=NAME,...*", "*--swarm-report-dir=DIR*", "*--swarm-managers=N*"]
    )


def test_the_marker_is_registered(project: pytest.Pytester) -> None:
    project.runpytest_inprocess("--markers").stdout.fnmatch_lines(["@pytest.mark.cluster: *"])
    assert project.runpytest_inprocess("--strict-markers", "--collect-only").ret == 0


def test_every_test_that_uses_a_cluster_gets_the_marker(project: pytest.Pytester) -> None:
    project.makepyfile(
        test_unmarked="""
        import pytest

        def test_shared(swarm): pass
        def test_separate(fresh_swarm): pass
        def test_through_another_fixture(load): pass
        def test_url(watch): pass

        class TestBees:
            @pytest.fixture(scope="session")
            def swarm(self): return []

            def test_unrelated(self, swarm): pass
        """
    )

    result = project.runpytest_inprocess("test_unmarked.py", "--collect-only", "-q", "-m", "not cluster")

    assert [line.rpartition("::")[2] for line in result.outlines if "::" in line] == ["test_url", "test_unrelated"]


@pytest.mark.integration
def test_an_earlier_fixture_cannot_change_the_engine(project: pytest.Pytester) -> None:
    project.makeconftest(
        """
        import os
        import pytest

        @pytest.fixture(scope="session", autouse=True)
        def database():
            os.environ["DOCKER_HOST"] = "unix:///nonexistent/testcontainers.sock"
        """
    )

    result = project.runpytest_inprocess("-rs")

    result.stdout.fnmatch_lines([f"*cannot connect to the Docker Engine at {NO_DOCKER}: *"])


@pytest.mark.integration
def test_an_option_skips_a_cluster_test_with_the_reason(project: pytest.Pytester) -> None:
    result = project.runpytest_inprocess("-rs", "--swarm-skip-without-docker")

    result.assert_outcomes(skipped=1)
    result.stdout.fnmatch_lines(
        [f"*cannot connect to the Docker Engine at {NO_DOCKER}: install one *, or set DOCKER_HOST"]
    )


@pytest.mark.integration
def test_a_missing_engine_is_an_error(project: pytest.Pytester) -> None:
    result = project.runpytest_inprocess()

    result.assert_outcomes(errors=1)
    result.stdout.fnmatch_lines(["*; --swarm-skip-without-docker skips such tests"])
    # No traceback comes between the heading and the message.
    result.stdout.fnmatch_lines(
        ["*ERROR at setup of test_it*", f"cannot connect to the Docker Engine at {NO_DOCKER}: *"], consecutive=True
    )


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["--swarm-nodes=0"], "ERROR: --swarm-nodes is '0': expected a whole number of at least 1"),
        (["--swarm-engine=k8s"], "ERROR: --swarm-engine is 'k8s': expected one of swarmd, docker, or several *"),
        (["--swarm-engine=docker,"], "ERROR: --swarm-engine is 'docker,': expected one of swarmd, docker, *"),
        (["--swarm-engine=docker,docker"], "ERROR: --swarm-engine is 'docker,docker': expected one of *"),
        (["--swarm-nodes=2", "--swarm-managers=3"], "ERROR: --swarm-managers is 3, but there are only 2 nodes: *"),
    ],
)
def test_bad_input_is_one_line(project: pytest.Pytester, arguments: list[str], message: str) -> None:
    result = project.runpytest_inprocess(*arguments)

    assert result.ret == pytest.ExitCode.USAGE_ERROR
    result.stderr.fnmatch_lines([message])
    assert len(result.stderr.str().strip().splitlines()) == 1


@pytest.mark.parametrize(("arguments", "ini"), [(["--swarm-allow-faults"], ""), ([], "swarm_allow_faults = true")])
def test_an_option_without_a_value_is_on(pytester: pytest.Pytester, arguments: list[str], ini: str) -> None:
    pytester.makeini(f"[pytest]\n{ini}\n")
    pytester.makepyfile(
        """
        from pytest_swarm.plugin.stash import session_of

        def test_it(request):
            assert session_of(request.config).options.allow_faults
        """
    )

    pytester.runpytest_inprocess(*arguments).assert_outcomes(passed=1)


@pytest.mark.parametrize(
    ("arguments", "option"),
    [(["--swarm-report-dir=taken/out"], "report-dir"), (["--swarm-save=main", "--swarm-storage=taken/out"], "storage")],
)
def test_an_unwritable_folder_is_reported_at_once(project: pytest.Pytester, arguments: list[str], option: str) -> None:
    project.path.joinpath("taken").touch()

    result = project.runpytest_inprocess(*arguments)

    assert result.ret == pytest.ExitCode.USAGE_ERROR
    result.stderr.fnmatch_lines([f"ERROR: --swarm-{option} is 'taken/out': */taken is not a folder"])
    assert len(result.stderr.str().strip().splitlines()) == 1


def test_a_home_that_cannot_be_written_is_one_line(project: pytest.Pytester, monkeypatch: pytest.MonkeyPatch) -> None:
    project.makeconftest("import pytest\n\n@pytest.fixture(scope='session')\ndef swarm_host():\n    return None\n")
    project.path.joinpath("taken").touch()
    monkeypatch.delenv("XDG_CACHE_HOME", raising=False)
    monkeypatch.setenv("HOME", str(project.path / "taken"))

    result = project.runpytest_inprocess()

    result.assert_outcomes(errors=1)
    message = "images cannot be cached in */taken is not a folder; set XDG_CACHE_HOME to a writable folder"
    result.stdout.fnmatch_lines(["*ERROR at setup of test_it*", message], consecutive=True)


def test_the_environment_and_the_ini_file_work(project: pytest.Pytester, monkeypatch: pytest.MonkeyPatch) -> None:
    project.makeini("[pytest]\nswarm_nodes = 5\nswarm_engine = docker\n")
    monkeypatch.setenv("SWARM_NODES", "6")

    result = project.runpytest_inprocess("--collect-only")

    result.stdout.fnmatch_lines(["swarm: 6 nodes, 3 managers, engine docker, keep never"])


@pytest.mark.integration
@pytest.mark.parametrize("arguments", [[], ["-q"]])
def test_a_swarm_from_the_environment_is_reported(
    project: pytest.Pytester, monkeypatch: pytest.MonkeyPatch, arguments: list[str]
) -> None:
    monkeypatch.setenv("SWARM_HOST", NO_DOCKER)

    result = project.runpytest_inprocess(*arguments)

    message = f"swarm: the existing swarm at {NO_DOCKER}; without faults; set by SWARM_HOST (environment)"
    assert result.stdout.lines.count(message) == 1


@pytest.mark.skipif(pytest.version_tuple < (9, 2), reason="older versions take only texts for texts")
@pytest.mark.parametrize("nodes", ["5", '"5"'])
def test_a_number_in_toml_is_a_number(project: pytest.Pytester, nodes: str) -> None:
    project.makepyprojecttoml(f"[tool.pytest]\nswarm_nodes = {nodes}\n")

    result = project.runpytest_inprocess("--collect-only")

    result.stdout.fnmatch_lines(["swarm: 5 nodes, 3 managers, *"])


def test_repetitions_are_separate_tests(project: pytest.Pytester) -> None:
    result = project.runpytest_inprocess("--collect-only", "-q", "--swarm-repeat=3")

    result.stdout.fnmatch_lines(["*test_it[[]run1[]]", "*test_it[[]run2[]]", "*test_it[[]run3[]]"])


@pytest.mark.integration
def test_an_unused_plugin_imports_little_and_prints_nothing(project: pytest.Pytester) -> None:
    project.makepyfile(test_plain="def test_plain(record_property): record_property('owner', 'ann')")
    project.makeconftest(
        """
        import pathlib, sys

        def pytest_unconfigure():
            pathlib.Path("modules").write_text(" ".join(sys.modules))
        """
    )

    result = project.runpytest_subprocess("-m", "not cluster", "--swarm-nodes=2", "--swarm-loss-budget=lost=0")

    result.assert_outcomes(passed=1, deselected=1)
    modules = (project.path / "modules").read_text().split()
    own = [name for name in modules if name.startswith(("pytest_swarm", "swarm_loadgen"))]
    assert 0 < len(own) <= 30, own
    assert not {"docker", "testcontainers", "locust", "gevent", "tabulate", "rich", "jinja2", "msgspec"} & set(modules)
    assert [line for line in result.outlines if line.lstrip("= ").startswith("swarm")] == []
    assert result.errlines == []


def test_each_test_runs_on_every_engine_grouped_by_engine(pytester: pytest.Pytester) -> None:
    pytester.makeconftest(
        """
        import contextlib
        import types

        import pytest
        from pytest_swarm.session import clusters


        @pytest.fixture(scope="session")
        def swarm_host():
            return None


        @pytest.fixture(scope="session")
        def swarm_node_image():
            return ""


        @contextlib.contextmanager
        def running(session, engine, *rest, **options):
            from pytest_swarm.cluster.engines import engine_named

            print("booted", engine)
            nothing = lambda **options: None
            yield types.SimpleNamespace(engine=engine_named(engine), services=[], reset=nothing, heal=nothing)
            print("removed", engine)


        def pytest_configure(config):
            patch = pytest.MonkeyPatch()
            patch.setattr(clusters, "session_cluster", running)
            config.add_cleanup(patch.undo)
        """
    )
    pytester.makepyfile(
        """
        import pytest

        @pytest.mark.parametrize("order", ["stop-first", "start-first"])
        def test_update(swarm, order):
            print("update", order, "on", swarm.engine.name)

        def test_alone():
            print("alone")

        def test_scale(swarm, swarm_engine):
            assert swarm.engine.name == swarm_engine
            print("scale on", swarm.engine.name)
        """
    )

    result = pytester.runpytest_inprocess("-s", "-q", "--swarm-engine=swarmd,docker")

    result.assert_outcomes(passed=7)
    printed = [
        line.strip(".") for line in result.stdout.lines if " on " in line or line.strip(".").startswith(("b", "r"))
    ]
    assert [line for line in printed if line] == [
        "booted orchestrator",
        "update stop-first on orchestrator",
        "update start-first on orchestrator",
        "scale on orchestrator",
        "removed orchestrator",
        "booted docker",
        "update stop-first on docker",
        "update start-first on docker",
        "scale on docker",
        "removed docker",
    ]
