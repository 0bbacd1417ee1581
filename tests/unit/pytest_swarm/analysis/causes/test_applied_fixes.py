"""Pastes each kind of fix into a service or a proxy, and asks again: no fix may be printed twice."""

from __future__ import annotations

from dataclasses import replace

import pytest
import yaml

from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.proxies import CADDY, HAPROXY, NGINX, TRAEFIK, VARNISH, Proxy
from pytest_swarm.analysis.causes.proxy_config import Routing, routing_of
from pytest_swarm.analysis.causes.service_facts import ServiceFacts, TaskFacts, server_named
from pytest_swarm.analysis.causes.stops import Ending, Stop
from pytest_swarm.runtime.nested import lookup
from tests.support.advice import advice_for_cause

OLD = TaskFacts(entrypoint=("serve",), healthcheck=("CMD", "true"), exit_code=137)
CHECK = ("curl", "-f", "http://127.0.0.1:80/items")
FACTS = ServiceFacts(1, "stop-first", has_healthcheck=True, check=CHECK, has_shell=True, stops={"old": OLD})
ROUTER = {"traefik.http.routers.web.rule": "Path(`/`)", "traefik.http.routers.web.middlewares": "auth"}
POLLING = {"proxy": TRAEFIK, "routing": Routing(True, 15.0, "swarm")}
DOCKER_PROVIDER = {"proxy": TRAEFIK, "routing": Routing(True, provider="docker"), "container_labels": ROUTER}


def pasted(facts: ServiceFacts, lines: str) -> ServiceFacts:
    if not lines.split()[0].endswith(":"):
        return replace(facts, routing=routing_of(facts.proxy, lines, ["web"], {}, {}))
    keys = yaml.safe_load(lines.replace("$$", "$"))
    if "traefik" in lines:
        routing = routing_of(TRAEFIK, "", ["web"], lookup(keys, "deploy.labels") or {}, keys.get("labels", {}))
        facts = replace(facts, routing=routing)
    old = facts.newest
    new = TaskFacts(
        signal=keys.get("stop_signal", old.signal),
        grace_seconds=float(keys.get("stop_grace_period", "10s").removesuffix("s")),
        entrypoint=tuple(keys.get("entrypoint", old.entrypoint)),
        healthcheck=tuple(lookup(keys, "healthcheck.test") or old.healthcheck),
    )
    return replace(
        facts,
        stops={"new": new},
        has_healthcheck=facts.has_healthcheck or "healthcheck" in keys,
        order=lookup(keys, "deploy.update_config.order") or facts.order,
        rollback_order=lookup(keys, "deploy.rollback_config.order") or facts.rollback_order,
        parallelism=lookup(keys, "deploy.update_config.parallelism") or facts.parallelism,
        is_dnsrr=facts.is_dnsrr and not lookup(keys, "deploy.endpoint_mode"),
    )


@pytest.mark.parametrize(
    ("cause", "changes", "fixes"),
    [
        (Cause.ONE_REPLICA, {"has_healthcheck": False}, ["start-first\nhealthcheck"]),
        (Cause.ONE_REPLICA, {"order": "start-first", "rollback_order": "stop-first"}, ["deploy:\n  rollback_config"]),
        (Cause.ALL_REPLICAS, {"replicas": 2, "parallelism": 0}, ["parallelism", "start-first"]),
        (Cause.PROXY_DOWN, {"was_replaced": True, "parallelism": 2}, ["start-first"]),
        (Cause.MARKED_DOWN, {"proxy": CADDY, "has_healthcheck": False}, ["healthcheck"]),
        (Cause.HEALTHY_TOO_EARLY, {}, ["true && curl"]),
        (Cause.HEALTHY_TOO_EARLY, {"check": ("nc", "-z", "127.0.0.1", "80")}, []),
        (Cause.STOPPED_BUSY, {}, ["stop_grace_period"]),
        (Cause.STOPPED_BUSY, {"stops": {"old": replace(OLD, server=server_named("nginx"))}}, ["SIGQUIT"]),
        (Cause.PROXY, {"proxy": NGINX}, ["resolver", "sleep 12"]),
        (Cause.PROXY, {"proxy": NGINX, "routing": Routing(protocol="uwsgi")}, ["uwsgi_pass", "sleep 12"]),
        (Cause.PROXY, {"proxy": CADDY}, ["dynamic a", "sleep 12"]),
        (Cause.PROXY, {"proxy": HAPROXY}, ["server-template", "sleep 12"]),
        (Cause.PROXY, POLLING, ["lbswarm", "sleep 20"]),
        (Cause.PROXY, DOCKER_PROVIDER, ["middlewares: auth,web-retry"]),
        (Cause.PROXY, {"proxy": VARNISH, "is_dnsrr": True, "has_stale_upstreams": True}, ["endpoint_mode: vip"]),
        (Cause.PROXY, {}, ["sleep 14"]),
    ],
)
def test_an_applied_fix_is_followed_by_the_next_one_or_none(cause: Cause, changes: dict, fixes: list[str]) -> None:
    facts = replace(FACTS, **changes)
    stop = Stop(facts.newest, Ending.KILLED_FINISHING)

    for fix in fixes:
        _, lines = advice_for_cause(cause, facts, 15.0, 7.0, stop)
        assert fix in lines
        facts = pasted(facts, lines)

    assert advice_for_cause(cause, facts, 15.0, 7.0, stop)[1] == ""


@pytest.mark.parametrize("is_applied", [False, True])
def test_exec_is_advised_only_while_a_shell_starts_the_service(is_applied: bool) -> None:
    stop = Stop(replace(OLD, is_behind_shell=True), Ending.KILLED_SERVING)

    advice, _ = advice_for_cause(Cause.STOPPED_BUSY, replace(FACTS, runs_without_shell=is_applied), 1.0, 0.0, stop)

    assert ("`exec`" in advice) is not is_applied


def test_a_longer_pause_replaces_the_wrapper() -> None:
    facts = pasted(FACTS, advice_for_cause(Cause.PROXY, FACTS, 1.0, 7.0)[1])

    _, lines = advice_for_cause(Cause.PROXY, facts, 1.0, 20.0)

    assert "sleep 40" in lines
    assert yaml.safe_load(lines)["entrypoint"][3:] == ["sh", "serve"]


@pytest.mark.parametrize(
    ("proxy", "config", "routing"),
    [
        (NGINX, "# was tasks.web\nproxy_pass http://web:80;", Routing(False)),
        (NGINX, "resolver 127.0.0.11 valid=12s; set $a tasks.web;", Routing(True, 12.0)),
        (NGINX, "resolver 127.0.0.11 valid=1s; proxy_pass http://web;", Routing(False, 1.0)),
        (NGINX, "proxy_pass http://tasks.web-admin;", Routing()),
        (NGINX, "uwsgi_pass web:80;", Routing(False, protocol="uwsgi")),
        (TRAEFIK, "- url: http://web:80", Routing(False, provider="file")),
        (
            NGINX,
            "upstream g { server web; } location / { uwsgi_pass g; } location /a { proxy_pass http://api; }",
            Routing(False, protocol="uwsgi", groups=frozenset("g")),
        ),
        (CADDY, CADDY.lines.format(name="api", port=80) + "\nreverse_proxy web:80", Routing(False)),
        (
            HAPROXY,
            "resolvers r\n timeout resolve 2000\nbackend a\n server s api\nbackend g\n server s web",
            Routing(False, 2.0, groups=frozenset("g")),
        ),
        (None, "UPSTREAM=tasks.web", Routing(True)),
    ],
)
def test_the_configuration_shows_what_is_applied(proxy: Proxy | None, config: str, routing: Routing) -> None:
    assert replace(routing_of(proxy, config, ["web"], {}, {}), has_checks=None) == routing


@pytest.mark.parametrize(
    ("proxy", "before", "after"),
    [
        (NGINX, "upstream g { server web:80; }", "upstream g { server web:80 max_fails=0; }"),
        (CADDY, "reverse_proxy web {\n fail_duration 9s\n}", "reverse_proxy web"),
        (HAPROXY, "backend g\n server s web check", "backend g\n server s web"),
    ],
)
def test_checks_that_are_off_are_not_turned_off_again(proxy: Proxy, before: str, after: str) -> None:
    for config in (before, after):
        facts = replace(FACTS, proxy=proxy, routing=routing_of(proxy, config, ["web"], {}, {}))

        assert (proxy.without_checks in advice_for_cause(Cause.MARKED_DOWN, facts, 1.0)[0]) is (config == before)


@pytest.mark.parametrize("cause", [Cause.PROXY, Cause.HEALTHY_TOO_EARLY])
def test_a_command_with_a_secret_is_neither_repeated_nor_altered(cause: Cause) -> None:
    task = TaskFacts(entrypoint=("app", "hunter2"), healthcheck=("CMD", "check", "hunter2"))
    facts = replace(FACTS, stops={"old": task}, redact=lambda text: text.replace("hunter2", "*"))

    _, lines = advice_for_cause(cause, facts, 1.0, 7.0)

    assert lines.startswith("# ")
    assert "hunter2" not in lines
    assert "*" not in lines
