"""A failed test's cluster is archived once, and an archiving error is not a further failure."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from pytest_swarm.report import failure_archive
from pytest_swarm.report.failure_archive import FailureArchive

CONFTEST = """
    import pytest
    from pytest_swarm.cluster.local import Cluster


    class Fake(Cluster):
        def __init__(self):
            self._services = []

        def reset(self, *, keep=()):
            pass

        def heal(self, *, wait=True):
            pass


    @pytest.fixture(scope="session")
    def swarm():
        return Fake()
"""


def unwrapped(result: pytest.RunResult) -> str:
    return " ".join(result.stdout.str().split())


def take(cluster: object, test: str, directory: Path) -> FailureArchive:
    """Write an empty archive, unless the test says otherwise."""
    if "unwritable" in test:
        raise OSError("no space left on device")
    directory.mkdir(parents=True, exist_ok=True)
    path = directory / f"{test.rpartition('::')[2]}.tar.gz"
    path.write_bytes(b"")
    return FailureArchive(test, path, "n1: leads in term 4", ())


@pytest.fixture
def project(pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch) -> pytest.Pytester:
    monkeypatch.setattr(failure_archive, "write_failure_archive", take)
    pytester.makeconftest(CONFTEST)
    return pytester


def test_a_failure_is_archived_once_and_shown(project: pytest.Pytester) -> None:
    project.makepyfile(
        """
        import pytest

        @pytest.fixture
        def untidy(swarm):
            yield
            raise RuntimeError("and its teardown too")

        def test_breaks(swarm, untidy):
            assert False

        def test_holds(swarm):
            pass

        def test_has_no_cluster():
            assert False
        """
    )

    project.runpytest_inprocess().stdout.no_fnmatch_line("n1: leads *")
    result = project.runpytest_inprocess("-v")

    result.assert_outcomes(failed=2, passed=1, errors=1)
    result.stdout.fnmatch_lines(
        ["*the cluster when it failed*", "*/.swarm/failures/test_breaks.tar.gz", "n1: leads in term 4"]
    )
    assert [path.name for path in (project.path / ".swarm" / "failures").iterdir()] == ["test_breaks.tar.gz"]


@pytest.mark.integration
def test_an_archive_that_cannot_be_written_is_reported(project: pytest.Pytester) -> None:
    project.makepyfile("def test_unwritable(swarm):\n    assert False")

    result = project.runpytest_inprocess("--swarm-report-dir=out")

    result.assert_outcomes(failed=1)
    assert re.search(r"failure not archived: \S*::test_unwritable: no space left on device", unwrapped(result))


def test_the_number_of_archives_is_limited(project: pytest.Pytester) -> None:
    project.makepyfile(
        """
        import pytest

        @pytest.mark.parametrize("number", range(12))
        def test_breaks(swarm, number):
            assert False
        """
    )

    result = project.runpytest_inprocess("--swarm-report-dir=out")

    result.assert_outcomes(failed=12)
    assert len(list((project.path / "out" / "failures").iterdir())) == 10
    result.stdout.fnmatch_lines(["failure archived: *", "failure not archived: *"])
    assert "test_breaks[10]: 10 failures are archived already" in unwrapped(result)


@pytest.mark.integration
@pytest.mark.parametrize(("expression", "shown"), [("NotYet('2 of 3 run')", False), ("1 / 0", True)])
def test_a_cluster_error_is_shown_without_the_plugin_s_frames(
    pytester: pytest.Pytester, expression: str, shown: bool
) -> None:
    pytester.makepyfile(
        f"""
        from pytest_swarm.runtime.waiting import NotYet, wait_until

        def test_waits():
            wait_until(lambda: {expression}, what="the service", timeout=0)
        """
    )

    output = pytester.runpytest_inprocess().stdout.str()

    assert f"lambda: {expression}" in output
    assert ("waiting.py" in output) is shown
