"""The `watch` fixture in a user's tests, against servers on the loopback."""

from __future__ import annotations

import json
from pathlib import Path
from xml.etree import ElementTree

import pytest

# pytester unloads the modules that its run imports, and some extension modules cannot be imported twice.
import pytest_swarm.plugin.watch
import pytest_swarm.session.reports  # noqa: F401
from pytest_swarm.plugin.watch import WatchKeywords, _parse
from pytest_swarm.watch import rate_selection

HEADER = """
from pathlib import Path

import psutil
import pytest

from pytest_swarm import InvalidRun
from pytest_swarm.load.launcher import ProcessLauncher
from tests.unit.pytest_swarm.cli.visited_server import visited_server
from tests.unit.pytest_swarm.scripted_server import scripted_server
from tests.support.until import wait_until

QUICK = {"rate": 80, "after": 0.5}


class Shop:
    '''Responds with `action`, which a deploy changes.'''

    def __init__(self):
        self.action = "ok"

    def __call__(self, request_id):
        return self.action

    def serve(self, count):
        goal = self.server.seen.total() + count
        wait_until(lambda: self.server.seen.total() >= goal, timeout_s=30)


@pytest.fixture
def shop():
    shop = Shop()
    with scripted_server(shop) as shop.server:
        shop.url = f"http://127.0.0.1:{shop.server.port}/"
        yield shop
"""
DEPLOYS = """
@pytest.mark.loss_budget(lost=0)
def test_clean(shop, watch, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    with watch(shop.url, **QUICK) as run:
        shop.action = "newer"
        shop.serve(10)
    assert not list(tmp_path.iterdir()), "the relative report folder has followed the working directory"
    assert (run.lost, run.versions) == (0, {"7", "8"})
    assert run.ledger.sent == shop.server.seen.total()


def test_lossy(watch):
    page, missing = ["<script src=/old.js></script>"], iter([(404, "text/plain", "none")] * 3)

    def respond(path):
        script = (200, "text/javascript", "x")
        return (200, "text/html", page[0]) if path == "/" else next(missing, script) if path == "/new.js" else script

    with visited_server(respond) as server, watch(f"http://127.0.0.1:{server.port}/", assets=True, **QUICK):
        page[0] = "<script src=/new.js></script>"
        wait_until(lambda: server.seen["/new.js"] >= 3, timeout_s=30)


def test_nothing_deployed(shop, watch):
    with pytest.raises(InvalidRun, match="^unproven: no change was detected"), watch(shop.url, **QUICK) as run:
        pass
    assert run.result.status == "unproven"
    assert [each.code for each in run.result.findings if each.severity == "unproven"] == ["no-change-seen"]
"""
FAILING_BODY = """
def test_failing_body(shop, watch, monkeypatch):
    processes, run_locust = [], ProcessLauncher._run_locust

    def recording(launcher, *arguments):
        run_locust(launcher, *arguments)
        processes.append(psutil.Process(launcher._locust.pid))

    monkeypatch.setattr(ProcessLauncher, "_run_locust", recording)
    with pytest.raises(KeyError, match="the deploy failed"), watch(shop.url, **QUICK) as run:
        (locust,) = processes
        assert locust.is_running()
        raise KeyError("the deploy failed")
    assert run.ledger.answered == run.ledger.requested > 0
    assert "the test raised KeyError" in run.verdict
    locust.wait(timeout=60)
"""
LONG_DEPLOY = """
def test_long_deploy(shop, watch):
    with watch(shop.url, after=0.5) as run:
        shop.action = "newer"
        target = run._measurement.target
        wait_until(lambda: target._rate_file.read_text() == "20.0", timeout_s=60)
        assert target.generator.reader.counts().total() >= 400
        shop.serve(20)
"""


def run_tests(pytester: pytest.Pytester, tests: str, *options: str) -> pytest.RunResult:
    """Run in this process, where conftest.py shortens the baseline and the start of Locust."""
    pytester.makepyfile(test_deploy=HEADER + tests)
    plugins = ("-p", "no:cacheprovider", "--disable-plugin-autoload", "-p", "swarm_rollout")
    return pytester.runpytest_inprocess(*plugins, *options)


@pytest.mark.integration
def test_the_outcome_of_each_deploy_reaches_pytest_and_the_reports(pytester: pytest.Pytester) -> None:
    result = run_tests(pytester, DEPLOYS, "--swarm-report-dir=out", "--junitxml=junit.xml")

    result.assert_outcomes(passed=2, failed=1)
    result.stdout.fnmatch_lines(["*_ test_lossy _*", "E *BudgetBroken: *", "*asset not found*3 times*"])
    result.stdout.fnmatch_lines(["E *lost: allowed 0, seen 3*"])
    runs = json.loads(Path("out/summary.json").read_text())["runs"]
    assert [run["lost"] for run in runs] == [0, 3, 0]
    assert "test_deploy.py::test_clean" in Path("out/report.html").read_text()
    properties = {
        case.get("name"): {each.get("name"): each.get("value") for each in case.iter("property")}
        for case in ElementTree.parse("junit.xml").iter("testcase")
    }
    assert properties["test_clean"]["swarm.watch1.sent"] == str(runs[0]["sent"])
    keys = ("lost", "valid", "proves", "budget")
    assert {test: [values[f"swarm.watch1.{key}"] for key in keys] for test, values in properties.items()} == {
        "test_clean": ["0", "yes", "yes", "kept"],
        "test_lossy": ["3", "yes", "yes", "broken"],
        "test_nothing_deployed": ["0", "yes", "no", "kept"],
    }


@pytest.mark.integration
def test_an_exception_in_the_body_ends_the_load_with_its_result(pytester: pytest.Pytester) -> None:
    run_tests(pytester, FAILING_BODY).assert_outcomes(passed=1)


@pytest.mark.integration
def test_a_bad_keyword_gives_one_line_in_keyword_spelling(pytester: pytest.Pytester) -> None:
    messages = {
        "rate=0": "rate is 0: expected 1 to 1000 requests per second",
        "rate='fast'": "rate is 'fast': expected a number",
        "timeout='soon'": "timeout is 'soon': expected seconds, or a duration such as '5s'",
        "users=3": f"watch has no setting 'users'; it has {', '.join(WatchKeywords.__annotations__)}",
        "after='100ms'": "after and timeout must be at least 0.5 s",
        "websocket_message='hello'": "websocket_message and websocket_heartbeat need websocket=",
        "contains='x', method='HEAD'": "contains needs a body, which a response to HEAD lacks: remove it, or change "
        "method",
    }
    tests = (f"def test_{n}(shop, watch):\n    watch(shop.url, {each})\n" for n, each in enumerate(messages))

    result = run_tests(pytester, "".join(tests))

    result.assert_outcomes(failed=len(messages))
    errors = [line.partition("BadLoad: ")[2] for line in result.outlines if line.startswith("E ")]
    assert errors == list(messages.values())


@pytest.mark.integration
def test_a_raised_rate_drops_after_the_request_limit(
    pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(rate_selection, "MOST_REQUESTS", 400)
    # The rate must not depend on how busy this machine is.
    monkeypatch.setattr(rate_selection, "rate_for", lambda records: 100.0)
    monkeypatch.setattr(rate_selection, "settle_rate", lambda tried, slow, fast: (tried, ""))

    run_tests(pytester, LONG_DEPLOY).assert_outcomes(passed=1)


def test_the_timeouts_of_a_load_override_the_timeout_for_both() -> None:
    _, workload = _parse("http://127.0.0.1/", {"timeout": 7, "read_timeout": "3s"})

    assert (workload.connect_timeout, workload.read_timeout) == (7, 3)
