"""A recording gives the causes of its run, and has none of its secrets."""

import json
from dataclasses import replace

import pytest

from pytest_swarm.analysis.causes import recording
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.proxies import NGINX
from pytest_swarm.analysis.causes.recording import RunRecording, from_json, to_json
from pytest_swarm.analysis.causes.service_facts import TaskFacts
from pytest_swarm.analysis.causes.upstream_errors import upstream_errors
from swarm_loadgen.record import Shape
from tests.unit.pytest_swarm.analysis.causes import proxy_scenes, service_scenes
from tests.unit.pytest_swarm.analysis.causes.scenes import PROXIED, loss_in


def recording_of(scene: dict) -> RunRecording:
    run = loss_in(scene).run
    return RunRecording(run.ledger, [(run.tasks, run.facts)])


def stored(original: RunRecording) -> RunRecording:
    return from_json(json.loads(json.dumps(to_json(original))))


def diagnosis(run: RunRecording) -> list[tuple]:
    return [(cause.code, cause.count, cause.requests, cause.difference) for cause in run.causes()]


@pytest.mark.integration
def test_every_scene_has_the_same_causes_in_its_recording():
    for name, (scene, _, _) in (service_scenes.CASES | proxy_scenes.CASES).items():
        original = recording_of(scene)
        assert diagnosis(stored(original)) == diagnosis(original), name


def test_an_older_recording_keeps_the_causes_that_its_sweeps_found():
    starting = recording_of({"outcome": 500, "has_healthcheck": True})
    older = to_json(starting) | {"swept": [{"route": ["GET", "/", 500], "cause": Cause.NEW_VERSION_BROKEN.value}]}

    assert [cause.code for cause in starting.causes()] == ["healthy-too-early"]
    assert [cause.code for cause in from_json(older).causes()] == ["new-version-failed"]


def test_known_secrets_are_masked_and_the_places_of_unknown_ones_are_left_out():
    line = 'no live upstreams for otter, client: 10.0.0.9, request: "GET /?key=wombat", upstream: "http://web/?wombat"'
    scene = {
        "redact": lambda text: text.replace("otter", "*"),
        "proxy": NGINX,
        "upstream_errors": list(upstream_errors([(28.5, line)])),
        "shape": Shape(title="wombat", first_words="bad otter"),
        "container_labels": {"users": "wombat"},
        "stops": {"new": TaskFacts(healthcheck=("CMD", "mysql", "-pwombat"), entrypoint=("serve", "wombat"))},
    }
    run = recording_of(PROXIED | scene)
    run.ledger.losses[0].record.detail = "wombat"
    ((tasks, facts),) = run.services

    text = json.dumps(to_json(replace(run, services=[(tasks, replace(facts, log=[(28.0, "wombat")]))])))

    assert "no live upstreams for *" in text
    assert "wombat" not in text
    assert "otter" not in text


def test_a_long_run_keeps_its_counts_its_rare_losses_and_a_sample_of_the_rest(monkeypatch):
    monkeypatch.setattr(recording, "MAX_REQUESTS", 10)

    ledger = stored(recording_of({"others": [(float(at), "", "answered") for at in range(90)]})).ledger

    assert (ledger.sent, len(ledger.entries), len(ledger.losses)) == (91, 11, 1)
