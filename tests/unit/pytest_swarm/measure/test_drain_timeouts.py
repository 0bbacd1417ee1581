"""The verdict names a drain that timed out, once, and with a label."""

import pytest

from tests.unit.pytest_swarm.measure.scripted_load import HEALTHCHECK, ScriptedLoad


@pytest.fixture
def load(tmp_path, monkeypatch):
    load = ScriptedLoad(tmp_path, monkeypatch, "")
    load.task_error = "drain timeout: 4 connections cut off"
    return load


def measure(load):
    return load.measure(lambda: load.update((3, 10), (5, 12), HEALTHCHECK))


def test_it_is_the_cause_of_the_requests_that_the_stop_cut(load):
    load.lose(3)

    result = measure(load)

    assert [found.code for found in result.causes] == ["drain-timeout"]
    assert "swarm.drain=off" not in result.verdict()


@pytest.mark.parametrize(("labels", "is_named"), [({}, True), ({"swarm.drain-timeout": "2s"}, False)])
def test_without_a_loss_it_is_a_caveat_unless_the_service_chose_its_timeout(load, labels, is_named):
    load.spec["Labels"] = labels

    verdict = measure(load).verdict()

    assert ("2 old tasks of shop waited" in verdict and "swarm.drain=off" in verdict) is is_named
