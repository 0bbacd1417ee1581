"""A stall of the connection to the engine invalidates only the losses that stale targets may have caused."""

from __future__ import annotations

import contextlib
import json
import time
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.cluster.lifecycle import link as link_module
from pytest_swarm.cluster.lifecycle.link import Link, LinkStall
from pytest_swarm.load.generator import InvalidRun, LoadGenerator
from pytest_swarm.load.launcher import ContainerLauncher
from pytest_swarm.load.node_targets import NodeTargets, stale_targets_reason
from pytest_swarm.runtime.host.ownership import Owner
from swarm_loadgen.config import REQUESTS_FILE
from swarm_loadgen.record import ANSWERED, REFUSED, TIMED_OUT, UNSENT, ClientRecord
from tests.unit.pytest_swarm.local_relay import Host

pytestmark = pytest.mark.timeout(60)

STALL_SECONDS = 0.5


def request(fate: str, sent: float) -> ClientRecord:
    return ClientRecord("load1-000001", "n1:8080", sent, 0.0, request_class=fate, finished=sent + 5)


@pytest.mark.parametrize(
    ("fate", "sent", "is_invalid"),
    [
        (REFUSED, 102.0, True),
        (TIMED_OUT, 103.9, True),
        (REFUSED, 104.5, True),
        (REFUSED, 105.5, False),
        (TIMED_OUT, 99.0, False),
        (ANSWERED, 102.0, False),
        (UNSENT, 102.0, False),
    ],
)
def test_only_a_loss_that_was_sent_to_stale_targets_counts(fate: str, sent: float, is_invalid: bool) -> None:
    stalls = [LinkStall(10.0, 14.0), LinkStall(100.0, 104.0)]

    assert bool(stale_targets_reason([request(fate, sent)], stalls)) == is_invalid


@pytest.fixture
def host() -> Host:
    return Host()


@pytest.fixture
def link(host: Any, monkeypatch: pytest.MonkeyPatch) -> Iterator[Link]:
    monkeypatch.setattr(link_module, "_HEARTBEAT_SECONDS", 0.01)
    monkeypatch.setattr(link_module, "_STALL_SECONDS", STALL_SECONDS)
    with contextlib.closing(Link(host, "node:1", Owner.current(), [])) as link:
        yield link


def stall(host: Host, link: Link, seconds: float) -> float:
    """Stall the link, and return a time within that stall."""
    with host.created[0].stalled():
        time.sleep(seconds)
        moment = link.clock.now()
    assert link.check()
    return moment


def interruption_of(link: Link, record: ClientRecord, publish_mode: str, results: Path) -> InvalidRun | None:
    (results / REQUESTS_FILE).write_text(json.dumps(record.to_json()) + "\n")
    cluster: Any = SimpleNamespace(_link=link)
    service: Any = SimpleNamespace(published_ports=[8080], deployment=SimpleNamespace(publish_mode=publish_mode))
    settings = LoadSettings()
    targets = NodeTargets(cluster, service, settings.targets)
    launcher = ContainerLauncher(cluster, "load1", results, results)
    return LoadGenerator(targets, launcher, results, settings, "load1", results).interruption()


@pytest.mark.integration
def test_a_loss_during_a_stall_is_invalid_only_if_the_load_follows_the_tasks(
    host: Host, link: Link, tmp_path: Path
) -> None:
    moment = stall(host, link, 2 * STALL_SECONDS)

    error = interruption_of(link, request(REFUSED, moment), "host", tmp_path)

    assert str(error).startswith(
        "the run is invalid: requests failed while the connection to the Docker Engine stalled"
    )
    assert "\n" not in str(error)
    assert interruption_of(link, request(REFUSED, moment), "ingress", tmp_path) is None
    assert interruption_of(link, request(ANSWERED, moment), "host", tmp_path) is None
    assert link.interruptions == []


@pytest.mark.integration
def test_a_short_delay_is_no_stall(host: Host, link: Link, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(link_module, "_STALL_SECONDS", 20.0)
    link.check()
    link.stalls.clear()

    moment = stall(host, link, 2 * STALL_SECONDS)

    assert interruption_of(link, request(REFUSED, moment), "host", tmp_path) is None
