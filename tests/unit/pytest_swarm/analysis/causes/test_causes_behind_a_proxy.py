"""The causes of losses between a proxy or another caller and the tasks."""

from __future__ import annotations

import dataclasses

import pytest

from pytest_swarm.analysis.causes.causes import Cause, find_causes
from pytest_swarm.analysis.causes.proxies import HAPROXY, NGINX, TRAEFIK, Proxy
from pytest_swarm.analysis.causes.proxy_config import Routing
from pytest_swarm.analysis.causes.service_facts import StaleAddress
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.phases import split_into_phases
from tests.unit.pytest_swarm.analysis.losses import NEW, OLD, OTHER, TWO, UPDATE, lost
from tests.unit.pytest_swarm.books import finished, received, record


@pytest.mark.parametrize(("task", "cause"), [("old", Cause.STOPPED_BUSY), ("new", Cause.NOT_READY)])
def test_a_proxy_may_time_out_on_a_stopped_task_that_had_the_request(task: str, cause: Cause) -> None:
    """The proxy was not notified of the stop. The service's log shows which task had the request."""
    lives = [dataclasses.replace(OLD, task="old"), dataclasses.replace(NEW, task="new"), OTHER]
    records = [record(1, at=0.0), record(2, "timed-out", at=24.0, seconds=10.0), record(3, at=50.0)]
    events = [received(1), finished(1), received(2, task=f"web.1.{task}")]
    ledger = balance(records, events, split_into_phases(0.0, 51.0, [UPDATE]), 3)

    findings = find_causes(ledger, lives, dataclasses.replace(TWO, is_proxied=True))

    assert [finding.cause for finding in findings] == [cause]


@pytest.mark.parametrize(
    ("last_response", "has_stale_upstreams", "causes"),
    [
        (46.9, False, [Cause.PROXY]),
        (56.0, True, [Cause.PROXY]),
        (56.0, False, [Cause.PROXY]),
    ],
    ids=["no task responds any more", "others respond for the old task again", "new tasks respond"],
)
def test_a_proxy_without_upstreams_is_no_sign_that_new_tasks_do_not_listen(
    last_response: float, has_stale_upstreams: bool, causes: list[Cause]
) -> None:
    """Other tasks served the old address until the proxy timed out; then the proxy failed each request at once."""
    behind = dataclasses.replace(TWO, is_proxied=True, has_stale_upstreams=has_stale_upstreams)
    waited = dataclasses.replace(record(2, "http-error", at=43.0, seconds=4.0), status=502)
    at_once = [
        dataclasses.replace(lost("http-error", 47.0 + number, status=502), request_id=f"late-{number}")
        for number in range(9)
    ]
    records = [record(1, at=30.0), waited, *at_once, record(3, at=last_response, seconds=0.1)]
    ledger = balance(records, [], split_into_phases(0.0, 57.0, [UPDATE]), len(records))

    assert [finding.cause for finding in find_causes(ledger, (OLD, NEW, OTHER), behind)] == causes


@pytest.mark.parametrize(
    ("proxy", "is_dnsrr", "cause"),
    [(NGINX, False, Cause.HEALTHY_TOO_EARLY), (NGINX, True, Cause.PROXY), (TRAEFIK, False, Cause.PROXY)],
    ids=["nginx and an address that stays", "nginx and names", "one that knows the tasks"],
)
def test_a_service_with_a_stable_address_is_not_blamed_on_stale_dns(proxy: Proxy, is_dnsrr: bool, cause: Cause) -> None:
    facts = dataclasses.replace(TWO, has_healthcheck=True, is_proxied=True, proxy=proxy, is_dnsrr=is_dnsrr)
    refused = dataclasses.replace(record(2, "http-error", at=27.0, seconds=0.01), status=502)
    ledger = balance([record(1), refused, record(3, at=59.0)], [], split_into_phases(0.0, 61.0, [UPDATE]), 3)

    assert [finding.cause for finding in find_causes(ledger, (OLD, NEW, OTHER), facts)] == [cause]


@pytest.mark.parametrize(("at", "is_stale"), [(22.0, False), (30.0, True), (44.0, True), (48.0, False)])
def test_a_stale_address_explains_the_losses_while_it_was_used(at: float, is_stale: bool) -> None:
    stale = StaleAddress("web", "backend", since=24.0, until=35.0)
    facts = dataclasses.replace(TWO, is_proxied=True, stale_addresses=[stale])
    records = [record(1, at=45.0), lost("http-error", at, "done", 500)]
    ledger = balance(records, [], split_into_phases(0.0, 50.0, [UPDATE]), 2)

    (finding,) = find_causes(ledger, (OLD, NEW), facts)

    assert (finding.cause is Cause.STALE_ADDRESS) is is_stale
    assert finding.advice.startswith("web kept connecting to a stopped task of backend.") is is_stale


@pytest.mark.parametrize(("recovers", "text"), [(True, "A pause of 14 s"), (False, "still did so at the end")])
def test_a_pause_is_advised_only_if_the_proxy_catches_up(recovers: bool, text: str) -> None:
    facts = dataclasses.replace(TWO, has_healthcheck=True, is_proxied=True, proxy=NGINX, is_dnsrr=True)
    records = [record(1, at=50.0 if recovers else 1.0), lost("http-error", 32.0, status=502)]
    ledger = balance(records, [], split_into_phases(0.0, 61.0, [UPDATE]), 2)

    (finding,) = find_causes(ledger, (OLD, NEW, OTHER), facts)

    assert finding.advice.startswith("nginx kept routing to a task for 7.0 s")
    assert text in finding.advice
    assert ("only at startup" in finding.advice) != recovers


def test_a_connection_that_haproxy_kept_to_a_stopping_task_gets_the_fix_for_haproxy() -> None:
    """HAProxy 2.6 logs nothing then, and closes its client's connection. Locust only counts a connection's requests."""
    facts = dataclasses.replace(TWO, is_proxied=True, proxy=HAPROXY, routing=Routing(finds_tasks=False))
    cut = dataclasses.replace(record(2, "closed-early", at=23.2, seconds=0.01), reused=None, nth_on_connection=9)
    ledger = balance([record(1), cut, record(3, at=59.0)], [], split_into_phases(0.0, 61.0, [UPDATE]), 3)

    (finding,) = find_causes(ledger, (dataclasses.replace(OLD, stop_requested=20.5), NEW, OTHER), facts)

    assert finding.code == "keep-alive-race"
    assert "option http-server-close" in finding.advice


def test_a_page_that_the_proxy_serves_itself_does_not_show_that_it_caught_up() -> None:
    facts = dataclasses.replace(TWO, has_healthcheck=True, is_proxied=True, proxy=NGINX, is_dnsrr=True)
    records = [dataclasses.replace(record(1, at=50.0), path="/static"), lost("http-error", 49.0, status=502)]
    ledger = balance(records, [], split_into_phases(0.0, 61.0, [UPDATE]), 2)

    (finding,) = find_causes(ledger, (OLD, NEW, OTHER), facts)

    assert "still did so at the end" in finding.advice
