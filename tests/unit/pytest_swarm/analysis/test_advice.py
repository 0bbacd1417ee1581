"""The advice fits the service: its server, its signals, its data and its orchestrator."""

from __future__ import annotations

import dataclasses
import re

import pytest
import yaml

from pytest_swarm.analysis.advice import Cause, advice_for_cause
from pytest_swarm.analysis.causes import Finding
from pytest_swarm.analysis.service_facts import ServiceFacts, server_named
from pytest_swarm.analysis.skew_causes import SkewCause

FACTS = ServiceFacts(replicas=1, order="stop-first", has_healthcheck=False, target_port=8080, name="api")


@pytest.mark.parametrize("cause", Cause)
def test_each_cause_has_a_unique_code_a_message_and_advice(cause: Cause) -> None:
    finding = Finding(cause, 2, (), *advice_for_cause(cause, FACTS, 1.0))

    assert re.fullmatch(r"[a-z]+(-[a-z]+)*", finding.code)
    assert [each for each in Cause if each.code == finding.code] == [cause]
    assert finding.advice
    assert str(finding).startswith(f"2 lost because {cause.message}. {finding.advice}")


def test_programs_still_match_on_the_value() -> None:
    cause = Cause("a task was stopped with requests in hand")

    assert (cause.code, cause.message) == ("stopped-in-flight", "a task was stopped with in-flight requests")


def test_a_loss_from_version_skew_has_the_wording_of_the_catalogue() -> None:
    advice, _ = advice_for_cause(Cause.OLD_VERSION_MIGRATED, FACTS, 1.0)

    assert Cause.OLD_VERSION_MIGRATED.message == SkewCause.MIGRATION.message
    assert advice == SkewCause.MIGRATION.fix.capitalize() + "."


@pytest.mark.parametrize(
    ("grace", "slowest", "lines"),
    [(10.0, 5.2, "stop_grace_period: 11s"), (10.0, 4.0, ""), (60.0, 5.2, ""), (60.0, 40.0, "stop_grace_period: 80s")],
)
def test_a_longer_grace_period_is_advised_only_if_the_current_one_is_too_short(
    grace: float, slowest: float, lines: str
) -> None:
    advice, advised = advice_for_cause(Cause.STOPPED_BUSY, dataclasses.replace(FACTS, grace_seconds=grace), slowest)

    assert advised == lines
    assert ("and raise its grace period" in advice) == bool(lines)
    assert (f"its stop_grace_period of {grace:g} s is long enough" in advice) == (not lines)


@pytest.mark.parametrize(
    ("program", "stop_signal", "advised"),
    [
        ("nginx", "SIGTERM", {"stop_signal": "SIGQUIT"}),
        ("nginx", "SIGQUIT", None),
        ("apache2-foreground", "SIGTERM", {"stop_signal": "SIGWINCH"}),
        ("httpd", "SIGINT", {"stop_signal": "SIGWINCH"}),
        ("php-fpm8.2", "SIGTERM", {"stop_signal": "SIGQUIT"}),
        ("haproxy", "SIGTERM", {"stop_signal": "SIGUSR1"}),
        ("php-fpm82", "SIGTERM", {"stop_signal": "SIGQUIT"}),
        ("nginx-debug", "SIGTERM", {"stop_signal": "SIGQUIT"}),
        ("httpd-foreground", "SIGTERM", {"stop_signal": "SIGWINCH"}),
        ("lighttpd-angel", "SIGTERM", {"stop_signal": "SIGINT"}),
        ("nginx-prometheus-exporter", "SIGTERM", None),
        ("php-fpm_exporter", "SIGTERM", None),
        ("haproxy_exporter", "SIGTERM", None),
        ("apache2ctl", "SIGTERM", None),
        ("nginx_admin.wsgi", "SIGTERM", None),
        ("gunicorn", "SIGTERM", None),
    ],
)
def test_a_server_is_advised_its_graceful_shutdown_signal(
    program: str, stop_signal: str, advised: dict[str, str] | None
) -> None:
    facts = dataclasses.replace(FACTS, server=server_named(program), stop_signal=stop_signal)

    advice, lines = advice_for_cause(Cause.STOPPED_BUSY, facts, 2.0)

    assert yaml.safe_load(lines) == advised
    assert (advised or {"stop_signal": stop_signal})["stop_signal"] in advice
    _, lines = advice_for_cause(Cause.STOPPED_BUSY, facts, 8.0)
    assert yaml.safe_load(lines) == {**(advised or {}), "stop_grace_period": "16s"}


@pytest.mark.parametrize("stop_signal", ["SIGTERM", "SIGQUIT"])
def test_php_fpm_needs_a_setting_beside_the_signal(stop_signal: str) -> None:
    """Without it, its workers get SIGTERM right after SIGQUIT."""
    facts = dataclasses.replace(FACTS, server=server_named("php-fpm"), stop_signal=stop_signal)

    advice, _ = advice_for_cause(Cause.STOPPED_BUSY, facts, 2.0)

    assert "`process_control_timeout = 4s` under [global]" in advice


def test_a_service_behind_a_shell_never_receives_sigterm() -> None:
    advice, _ = advice_for_cause(Cause.STOPPED_BUSY, dataclasses.replace(FACTS, is_behind_shell=True), 2.0)

    assert advice.startswith("A shell starts the service and does not forward SIGTERM: use `exec` there.")


def test_start_first_is_advised_with_a_healthcheck_unless_readiness_is_already_awaited() -> None:
    _, lines = advice_for_cause(Cause.ONE_REPLICA, FACTS, 1.0)
    assert set(yaml.safe_load(lines)) == {"deploy", "healthcheck"}

    for waits in ({"awaits_listening": True}, {"has_healthcheck": True}):
        advice, lines = advice_for_cause(Cause.ONE_REPLICA, dataclasses.replace(FACTS, **waits), 1.0)
        assert yaml.safe_load(lines) == {"deploy": {"update_config": {"order": "start-first"}}}
        assert advice == "Start the new task first:"


def test_start_first_is_advised_with_its_prerequisites() -> None:
    facts = dataclasses.replace(FACTS, awaits_listening=True)

    assert (
        "if two tasks can safely share its volumes"
        in advice_for_cause(Cause.ONE_REPLICA, dataclasses.replace(facts, shares_data=True), 1.0)[0]
    )
    assert (
        "`mode: ingress`"
        in advice_for_cause(Cause.ONE_REPLICA, dataclasses.replace(facts, has_host_ports=True), 1.0)[0]
    )


def test_a_healthcheck_is_advised_as_it_was_tried() -> None:
    check = ("wget", "-q", "-O", "/dev/null", "http://127.0.0.1:8080/orders")

    _, lines = advice_for_cause(Cause.NOT_LISTENING, dataclasses.replace(FACTS, check=check), 1.0)
    assert yaml.safe_load(lines)["healthcheck"]["test"] == ["CMD", *check]

    advice, _ = advice_for_cause(Cause.NOT_LISTENING, FACTS, 1.0)
    assert advice == "Add a healthcheck (the image needs curl):"

    advice, lines = advice_for_cause(Cause.NOT_LISTENING, dataclasses.replace(FACTS, check=()), 1.0)
    assert ("No program in the image can reach 127.0.0.1:8080: install curl" in advice, lines) == (True, "")


def test_an_unknown_proxy_may_be_nginx() -> None:
    advice, lines = advice_for_cause(Cause.PROXY, FACTS, 1.0)

    assert advice.endswith("nginx re-resolves a name that is in a variable:")
    assert "set $to http://api:8080;" in lines
