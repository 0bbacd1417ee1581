"""The harm that fails a test without a marker, and the ways to accept it. The cluster and the loads are fakes."""

from __future__ import annotations

import re

import pytest

from tests.plugin.test_loss_budget import FAKE_LOAD, NO_REWRITING

HIDDEN = """
    import dataclasses

    import pytest
    from conftest import Target
    from pytest_swarm.analysis.causes.hidden_losses import Safeguards, hidden_loss
    from pytest_swarm.analysis.causes.service_facts import ServiceFacts, TaskFacts
    from pytest_swarm.cluster.services.service_spec import update_policy
    from pytest_swarm.measure.result import ServiceInfo

    {marker}
    def test_update(load, swarm_engine, monkeypatch):
        check = ("curl", "-f", "http://127.0.0.1:80/")
        facts = ServiceFacts(
            replicas=1, order="start-first", has_healthcheck=False, awaits_listening=True, check=check, {image}
        )
        hidden = (hidden_loss(Safeguards(awaited_listening=True), facts),)
        service = ServiceInfo("orchestrator", "shop:1", 1, update_policy({{}}), hidden_losses=hidden)
        finish = Target.finish
        monkeypatch.setattr(Target, "finish", lambda *args: dataclasses.replace(finish(*args), service=service))
        with load("web"):
            pass
"""
SAMPLE = "stops={'new': TaskFacts(image='docker-swarm-test:2')}"
LOCAL_CLUSTER = """
    from unittest import mock

    import pytest
    from pytest_swarm.cluster.orchestration_log import OrchestrationLog
    from pytest_swarm.plugin import isolation


    @pytest.fixture(scope="session")
    def swarm():
        with mock.patch.object(isolation, "is_local", lambda _: True):
            swarm = mock.MagicMock(services=[], operations=[], shutdown_checks=[], refusals=[])
            swarm.orchestration, swarm.engine.name = OrchestrationLog(), "orchestrator"
            yield swarm
"""
WITHOUT_LOAD = """
    import pytest
    from pytest_swarm.analysis.audits.orchestration import DnsCounts
    from pytest_swarm.cluster.orchestration_log import OrchestrationRecord

    def watch_dns(swarm, wrong):
        counts = DnsCounts(name="web", queries=9, changes=1, ttl_seconds=6, wrong=wrong, stale=2, incomplete=0, gaps=0)
        swarm.orchestration.records.append(OrchestrationRecord(1.0, 2.0, counts))

    {marker}
    def test_harm(swarm):
        {harm}

    def test_next(swarm):
        watch_dns(swarm, wrong=0)
"""


@pytest.fixture
def run(pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.delenv("SWARM_ENGINE", raising=False)

    def run_source(conftest: str, source: str, *arguments: str) -> pytest.RunResult:
        pytester.makeconftest(conftest)
        pytester.makepyfile(source)
        return pytester.runpytest_inprocess(NO_REWRITING, *arguments)

    return run_source


def test_a_pass_that_is_owed_to_swarmd_fails_until_the_printed_option_accepts_it(run) -> None:
    source = HIDDEN.format(marker="", image="")

    result = run(FAKE_LOAD, source)

    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["*Docker's swarm mode can lose requests to web*", "*healthcheck:", "*curl*"])
    option = re.search(r"accept +(--\S+), if you deploy with swarmd", result.stdout.str())[1]
    run(FAKE_LOAD, source, option).assert_outcomes(passed=1)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("marker", "image", "arguments", "outcome"),
    [
        ("", "", ["-o", "swarm_engine=swarmd"], "passed"),
        ("@pytest.mark.parametrize('swarm_engine', ['orchestrator'], indirect=True)", "", [], "passed"),
        ("", SAMPLE, [], "passed"),
        ("@pytest.mark.loss_budget(lost='any')", "", [], "passed"),
        ("@pytest.mark.loss_budget(update='9s')", "", [], "failed"),
        ("@pytest.mark.loss_budget(hidden_losses=0)", SAMPLE, ["--swarm-engine=swarmd"], "failed"),
    ],
    ids=["ini", "parameter", "sample", "only measured", "another key", "named key"],
)
def test_when_a_hidden_loss_is_judged(run, marker: str, image: str, arguments: list[str], outcome: str) -> None:
    result = run(FAKE_LOAD, HIDDEN.format(marker=marker, image=image), *arguments)

    result.assert_outcomes(**{outcome: 1})
    assert ("Add a healthcheck" in " ".join(result.stdout.str().split())) == (outcome == "failed" or not image)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("harm", "key"),
    [("watch_dns(swarm, wrong=1)", "dns_wrong"), ("swarm.refusals.append('a config has changed')", "deploy_refused")],
)
def test_harm_without_a_load_fails_its_test_until_the_printed_marker_accepts_it(run, harm: str, key: str) -> None:
    result = run(LOCAL_CLUSTER, WITHOUT_LOAD.format(marker="", harm=harm))

    result.assert_outcomes(failed=1, passed=1)
    result.stdout.fnmatch_lines([f"the loss budget is broken: {key}: allowed 0, seen 1", "FAILED *::test_harm*"])
    marker = re.search(r"^To accept it: (.*)", result.stdout.str(), re.MULTILINE)[1]
    run(LOCAL_CLUSTER, WITHOUT_LOAD.format(marker=marker, harm=harm)).assert_outcomes(passed=2)
