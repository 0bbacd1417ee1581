"""A proxy is recognised, and the advice names its delay and its own configuration lines."""

from __future__ import annotations

import dataclasses

import pytest
import yaml

from pytest_swarm.analysis.causes.causes import Cause, ServiceFacts, find_causes
from pytest_swarm.analysis.causes.proxies import CADDY, HAPROXY, NGINX, TRAEFIK, Proxy, recognise, version_of
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.phases import Operation, split_into_phases
from pytest_swarm.analysis.task_lifetimes import TaskLifetime
from tests.support.advice import advice_for_cause
from tests.unit.pytest_swarm.books import record


@pytest.mark.parametrize(
    ("image", "banners", "proxy"),
    [
        ("traefik:v3.7", ["nginx/1.27.0"], TRAEFIK),
        ("registry:5000/edge/haproxy@sha256:0af", [], HAPROXY),
        ("edge:1", ["1.1 Caddy gunicorn"], CADDY),
        ("edge:1", ["gunicorn", "openresty"], NGINX),
        ("nginx-mirror:5000/edge:1", [], None),
        ("edge:1", ["gunicorn"], None),
    ],
)
def test_a_proxy_is_recognised(image: str, banners: list[str], proxy: Proxy | None) -> None:
    assert recognise(image, banners) is proxy


def test_a_proxy_s_delay_is_reported_in_seconds_with_its_configuration() -> None:
    update = Operation("update", 20.0, 40.0)
    lives = [TaskLifetime(1, 0.0, 25.0, stop_requested=24.0), TaskLifetime(1, 26.0, 99.0), TaskLifetime(2, 0.0, 99.0)]
    losses = [
        dataclasses.replace(record(number, "http-error", at=at, seconds=0.5), status=502)
        for number, at in ((1, 30.0), (2, 36.5))
    ]
    facts = ServiceFacts(
        3, "stop-first", has_healthcheck=True, is_proxied=True, name="shop", target_port=8000, proxy=TRAEFIK
    )

    def advice(facts: ServiceFacts) -> tuple[str, str]:
        ledger = balance(losses, [], split_into_phases(0.0, 50.0, [update]), 2)
        (finding,) = find_causes(ledger, lives, facts)
        assert finding.cause is Cause.PROXY
        return finding.advice, finding.lines

    text, lines = advice(facts)
    assert text.startswith("Traefik kept routing to a task for 12.5 s after its shutdown began")
    assert yaml.safe_load(lines) == {"deploy": {"labels": {"traefik.docker.lbswarm": "true"}}}
    assert "set $to http://shop:8000;" in advice(dataclasses.replace(facts, proxy=NGINX))[1]
    assert "dynamic a tasks.shop 8000 {" in advice(dataclasses.replace(facts, proxy=CADDY))[1]
    assert "tasks.shop:8000 check" in advice(dataclasses.replace(facts, proxy=HAPROXY))[1]
    assert advice(dataclasses.replace(facts, proxy=None))[0].startswith("The proxy kept routing to a task for 12.5 s")


def reads_label(version: tuple[int, int, int], labels: set[str]) -> bool:
    """Whether this Traefik version routes to the service's virtual IP, given how its provider reads labels.

    `getServiceLabels` in 1.7, `getConfiguration` in 2.0 to 3.2.1, `extractSwarmLabels` since.
    """
    if version[0] == 1:
        return "traefik.backend.loadbalancer.swarm" in labels
    if version < (3, 2, 2):
        return "traefik.docker.lbswarm" in labels
    kinds = {kind for kind in ("docker", "swarm") if any(label.startswith(f"traefik.{kind}.") for label in labels)}
    assert len(kinds) < 2, "Traefik drops the service: both Docker and Swarm labels are defined"
    return bool(labels & {"traefik.docker.lbswarm", "traefik.swarm.lbswarm"})


@pytest.mark.parametrize(
    ("image", "versions"),
    [
        ("traefik:1.7-alpine", [(1, 7, 34)]),
        ("traefik:v2.11@sha256:0af", [(2, 11, 0), (2, 11, 30)]),
        ("traefik:3.2", [(3, 2, 0), (3, 2, 5)]),
        ("registry:5000/traefik:v3.2.2", [(3, 2, 2)]),
        ("traefik:v3.7.15", [(3, 7, 15)]),
        ("traefik:v3", [(3, 0, 0), (3, 7, 15)]),
        ("edge", [(2, 0, 0), (3, 7, 15)]),
    ],
)
@pytest.mark.parametrize("own", ["traefik.docker.network", "traefik.enable"])
def test_traefik_reads_the_label_that_is_advised(image: str, versions: list[tuple[int, int, int]], own: str) -> None:
    facts = ServiceFacts(
        2, "stop-first", has_healthcheck=True, proxy=TRAEFIK, proxy_version=version_of(image), labels=frozenset({own})
    )

    _, lines = advice_for_cause(Cause.PROXY, facts, 1.0)

    advised = set(yaml.safe_load(lines)["deploy"]["labels"])
    assert all(reads_label(version, {own, *advised}) for version in versions)


def test_traefik_keeps_a_service_that_has_the_newer_labels() -> None:
    facts = ServiceFacts(
        2, "stop-first", has_healthcheck=True, proxy=TRAEFIK, labels=frozenset({"traefik.swarm.network"})
    )

    _, lines = advice_for_cause(Cause.PROXY, facts, 1.0)

    assert "traefik.swarm.lbswarm" in lines


def test_traefik_needs_a_virtual_ip() -> None:
    """With the label, `listServices` drops a service in the mode `dnsrr`."""
    _, lines = advice_for_cause(
        Cause.PROXY, ServiceFacts(2, "stop-first", has_healthcheck=True, proxy=TRAEFIK, is_dnsrr=True), 1.0
    )

    assert yaml.safe_load(lines)["deploy"]["endpoint_mode"] == "vip"


def test_nginx_keeps_its_protocol() -> None:
    facts = ServiceFacts(
        2, "stop-first", has_healthcheck=True, proxy=NGINX, speaks_http=False, name="app", target_port=9000
    )

    _, lines = advice_for_cause(Cause.PROXY, facts, 1.0)

    assert lines.endswith("set $to app:9000;\nfastcgi_pass $to;")
