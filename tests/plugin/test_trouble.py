"""Docker errors, Podman and full disks in an inner pytest: each gives a one-line message in any phase."""

from __future__ import annotations

import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.plugin.test_keeping import FAKE_CLUSTER
from tests.unit.pytest_swarm.fake_engine import DOCKER, FULL, PODMAN, FakeEngine, engine_at

pytestmark = pytest.mark.integration


@pytest.fixture(autouse=True)
def isolated_folders(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A fake cluster leaves its folder behind."""
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))


@pytest.fixture
def engine(pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeEngine]:
    monkeypatch.setenv("XDG_CACHE_HOME", str(pytester.path / "cache"))
    with engine_at(pytester.path / "docker.sock") as engine:
        monkeypatch.setenv("DOCKER_HOST", engine.url)
        yield engine


@pytest.fixture
def full_disk(tmp_path: Path) -> Iterator[Path]:
    """A separate file system with no free space."""
    folder = tmp_path / "full"
    folder.mkdir()
    options = ["-t", "tmpfs", "-o", "size=16k", "tmpfs", str(folder)]
    if subprocess.run(["mount", *options], capture_output=True, check=False).returncode:
        pytest.skip("this user may not mount a file system")
    try:
        with (folder / "filling").open("wb", buffering=0) as file:
            assert file.write(bytes(1 << 20)) == 16 << 10
        yield folder
    finally:
        subprocess.run(["umount", str(folder)], check=True)


@pytest.mark.parametrize("fixture", ["swarm_host", "swarm", "fresh_swarm"])
@pytest.mark.parametrize(
    ("version", "response", "message"),
    [
        (
            PODMAN,
            (404, {"message": "Not Found"}),
            "* is Podman 5.4.2, which cannot run cluster nodes: install Docker Engine *",
        ),
        (DOCKER, (500, {"message": FULL}), f"*{FULL}; free some disk space, for example with swarm-rollout clean *"),
        (DOCKER, None, "the connection to the Docker Engine broke: *; check that it is running *"),
    ],
    ids=["podman", "full", "gone"],
)
def test_an_engine_error_fails_the_test_with_one_message(
    pytester: pytest.Pytester, engine: FakeEngine, fixture: str, version: Any, response: Any, message: str
) -> None:
    engine.responses = {"GET /version": version, ".*": response}
    pytester.makepyfile(f"def test_it({fixture}): pass")

    result = pytester.runpytest_inprocess("--swarm-nodes=1")

    result.assert_outcomes(errors=1)
    result.stdout.fnmatch_lines(["*ERROR at setup of test_it*", message, "=* summary*"], consecutive=True)


def test_a_test_that_hit_a_full_disk_names_its_line(pytester: pytest.Pytester) -> None:
    pytester.makeconftest(FAKE_CLUSTER)
    pytester.makepyfile(
        f"""
        from docker.errors import APIError

        def test_it(swarm):
            raise APIError("500 Server Error", explanation="{FULL}")

        def test_of_its_own(swarm):
            raise APIError("409 Conflict", explanation="name conflicts with an existing object")
        """
    )

    result = pytester.runpytest_inprocess()

    result.assert_outcomes(failed=2)
    result.stdout.fnmatch_lines(["*_ test_it _*", f"test_*.py:4: {FULL}; free some disk space*"], consecutive=True)
    result.stdout.fnmatch_lines([">       raise APIError(*conflicts*"])


def test_a_refusal_shows_only_the_lines_of_the_test_and_keeps_its_type(pytester: pytest.Pytester) -> None:
    pytester.makeconftest(FAKE_CLUSTER)
    pytester.makepyfile(
        """
        import io, docker, pytest, requests
        from pytest_swarm.runtime.host.refusals import explain_refusals

        @pytest.fixture
        def api():
            response = requests.Response()
            response.status_code = 503
            response.raw = io.BytesIO(b'{"message": "The swarm does not have a leader."}')
            with docker.APIClient("unix:///missing", version="1.45") as api:
                api.request = lambda *_, **__: response
                explain_refusals(api)
                yield api

        def test_it(swarm, api):
            api.inspect_service("web")

        @pytest.mark.xfail(raises=docker.errors.APIError, strict=True)
        def test_expected(swarm, api):
            api.inspect_service("web")
        """
    )

    result = pytester.runpytest_inprocess("--tb=short")

    result.assert_outcomes(failed=1, xfailed=1)
    message = "E *EngineRefused: *The swarm does not have a leader; without a quorum, *"
    lines = ["*_ test_it _*", "test_*.py:*: in test_it", '    api.inspect_service("web")', message]
    result.stdout.fnmatch_lines(lines, consecutive=True)


def test_an_engine_that_is_gone_after_the_test_is_one_message(pytester: pytest.Pytester) -> None:
    """The error occurs both while the cluster is reset for the next test and while it is removed."""
    pytester.makeconftest(FAKE_CLUSTER)
    pytester.makepyfile(
        """
        import requests
        from pytest_swarm.cluster.lifecycle import cleanup

        def fail(*_, **__):
            raise requests.ConnectionError("Connection aborted.")

        class Service:
            request_removal = wait_removed = stop_watching = fail

        def test_it(swarm):
            swarm._services.append(Service())

        def test_last(swarm):
            swarm._services.clear()
            cleanup.remove_owned = fail
        """
    )

    result = pytester.runpytest_inprocess()

    result.assert_outcomes(passed=2, errors=2)
    message = "the connection to the Docker Engine broke: Connection aborted; check that it is running *"
    for test in ("test_it", "test_last"):
        result.stdout.fnmatch_lines([f"*ERROR at teardown of {test} *", message], consecutive=True)


def test_a_report_on_a_full_disk_fails_the_session(pytester: pytest.Pytester, full_disk: Path) -> None:
    pytester.makeconftest(FAKE_CLUSTER)
    pytester.makepyfile("def test_it(swarm): pass")

    result = pytester.runpytest_inprocess(f"--swarm-report-dir={full_disk}", "--swarm-keep=always")

    result.assert_outcomes(passed=1, failed=1)
    assert result.ret == pytest.ExitCode.TESTS_FAILED
    # A kept cluster is still reported.
    result.stdout.fnmatch_lines(
        [
            "and remove it with: swarm-rollout clean *",
            f"Some reports were not written: {full_disk}/summary.json: No space left on device; free some disk space*",
        ]
    )
    assert [path.name for path in full_disk.iterdir()] == ["filling"]
