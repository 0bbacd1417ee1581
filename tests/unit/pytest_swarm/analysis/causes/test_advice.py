"""The advice fits the service: its server, its signals, its data and its orchestrator."""

from __future__ import annotations

import dataclasses
import re

import pytest
import yaml

from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.fixes import Form
from pytest_swarm.analysis.causes.proxies import TRAEFIK
from pytest_swarm.analysis.causes.service_facts import ServiceFacts, TaskFacts, server_named
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.analysis.causes.stops import Ending, Stop
from pytest_swarm.analysis.task_lifetimes import Drain
from tests.support.advice import advice_for_cause
from tests.unit.pytest_swarm import proofs

FACTS = ServiceFacts(replicas=1, order="stop-first", has_healthcheck=False, target_port=8080, name="api")
DEPLOYED = dataclasses.replace(FACTS, form=Form.DEPLOY)


def shutdown_advice(
    task: TaskFacts, ending: Ending = Ending.EXITED, slowest: float = 2.0, facts: ServiceFacts = FACTS
) -> tuple[str, str]:
    return advice_for_cause(Cause.STOPPED_BUSY, facts, slowest, stop=Stop(task, ending))


@pytest.mark.parametrize("cause", Cause)
def test_each_cause_has_a_unique_code_a_message_and_advice(cause: Cause) -> None:
    finding = proofs.found(cause, 2, (), advice_for_cause(cause, FACTS, 1.0)[0])

    assert re.fullmatch(r"[a-z]+(-[a-z]+)*", finding.code)
    assert [each for each in Cause if each.code == finding.code] == [cause]
    # A time or a status alone shows no mechanism, and neither does a version that returns errors.
    assert bool(finding.advice) is (finding.proof is not None and cause is not Cause.NEW_VERSION_BROKEN)
    assert bool(cause.advice) is bool(finding.advice)
    assert str(finding).startswith(f"2 lost because {cause.message}. {finding.advice}".rstrip())


@pytest.mark.parametrize(
    ("drained", "slowest", "is_proxied", "label"),
    [
        (60.2, 61.0, False, '"swarm.drain-timeout": "122s"'),
        (2.1, 0.5, False, '"swarm.drain-timeout": "60s"'),
        (60.2, 1.0, False, '"swarm.ingress": "http"'),
        (60.2, 1.0, True, '"swarm.drain-idle": "0s"'),
    ],
    ids=["long request", "short timeout", "busy client", "busy proxy"],
)
def test_a_drain_timeout_gets_the_label_that_fits_its_requests(drained, slowest, is_proxied, label) -> None:
    facts = dataclasses.replace(DEPLOYED, is_proxied=is_proxied)

    _, settings = advice_for_cause(Cause.DRAIN_TIMEOUT, facts, slowest, stop=Stop(seconds=drained))

    assert f"labels={{{label}}}" in settings


@pytest.mark.parametrize(
    ("drain", "is_proxied", "label"),
    [
        (Drain(idle=1), False, "swarm.drain-idle"),
        (Drain(idle=1), True, "swarm.drain-idle"),
        (Drain(busy=2, idle=1), False, "swarm.ingress"),
        (Drain(busy=2), True, ""),
    ],
)
def test_an_incomplete_drain_gets_only_a_label_that_helps(drain: Drain, is_proxied: bool, label: str) -> None:
    facts = dataclasses.replace(DEPLOYED, is_proxied=is_proxied)

    _, settings = advice_for_cause(Cause.DRAIN_INCOMPLETE, facts, 1.0, stop=Stop(drain=drain))

    assert "".join(re.findall(r'"(swarm[^"]+)"', settings)) == label


def test_programs_still_match_on_the_value() -> None:
    cause = Cause("a task was stopped with requests in hand")

    assert (cause.code, cause.message) == ("stopped-in-flight", "a task was stopped with in-flight requests")


def test_a_loss_from_version_skew_has_the_wording_of_the_catalogue() -> None:
    advice, _ = advice_for_cause(Cause.OLD_VERSION_MIGRATED, FACTS, 1.0)

    assert Cause.OLD_VERSION_MIGRATED.message == SkewCause.MIGRATION.message
    assert advice == SkewCause.MIGRATION.fix.capitalize() + "."


@pytest.mark.parametrize(
    ("ending", "exit_code", "phrase", "lines"),
    [
        (Ending.KILLED_FINISHING, 137, "killed (exit code 137) at the end of", "stop_grace_period: 22s"),
        (Ending.KILLED_SERVING, 137, "stop accepting requests, also on keep-alive connections", ""),
        (Ending.EXITED, 1, "exited with code 1 before the end of its grace period of 10 s", ""),
        (Ending.UNKNOWN, None, "Make the service shut down gracefully on SIGTERM", ""),
    ],
)
def test_a_longer_grace_period_is_advised_only_for_a_task_that_was_killed_while_finishing(
    ending: Ending, exit_code: int | None, phrase: str, lines: str
) -> None:
    advice, advised = shutdown_advice(TaskFacts(exit_code=exit_code), ending, slowest=11.0)

    assert phrase in advice
    assert advised == lines


@pytest.mark.parametrize(
    ("program", "stop_signal", "advised"),
    [
        ("nginx", "SIGTERM", {"stop_signal": "SIGQUIT"}),
        ("nginx", "SIGQUIT", None),
        ("apache2-foreground", "SIGTERM", {"stop_signal": "SIGWINCH"}),
        ("httpd", "SIGINT", {"stop_signal": "SIGWINCH"}),
        ("php-fpm8.2", "SIGTERM", {"stop_signal": "SIGQUIT", "stop_grace_period": "21s"}),
        ("haproxy", "SIGTERM", {"stop_signal": "SIGUSR1"}),
        ("php-fpm82", "SIGTERM", {"stop_signal": "SIGQUIT", "stop_grace_period": "21s"}),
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
    advice, lines = shutdown_advice(TaskFacts(server=server_named(program), signal=stop_signal), slowest=8.0)

    assert yaml.safe_load(lines) == advised
    assert (advised or {"stop_signal": stop_signal})["stop_signal"] in advice


@pytest.mark.parametrize("stop_signal", ["SIGTERM", "SIGQUIT"])
def test_php_fpm_needs_a_setting_beside_the_signal(stop_signal: str) -> None:
    """Without it, its workers get SIGTERM right after SIGQUIT."""
    advice, _ = shutdown_advice(TaskFacts(server=server_named("php-fpm"), signal=stop_signal))

    assert "`process_control_timeout = 5s` under [global]" in advice


def test_a_service_behind_a_shell_never_receives_sigterm() -> None:
    advice, lines = shutdown_advice(TaskFacts(is_behind_shell=True, exit_code=137), Ending.KILLED_SERVING)

    assert advice.endswith("A shell starts the service and does not forward SIGTERM: use `exec` there.")
    assert not lines


def test_a_service_from_deploy_gets_keywords() -> None:
    _, lines = shutdown_advice(TaskFacts(exit_code=137), Ending.KILLED_FINISHING, 10.0, DEPLOYED)
    assert lines == "# in swarm.deploy()\nstop_grace_period=20"

    _, lines = shutdown_advice(TaskFacts(server=server_named("apache2")), facts=DEPLOYED)
    assert lines == '# in swarm.deploy()\nstop_signal="SIGWINCH"'


@pytest.mark.parametrize(
    ("cause", "keywords"),
    [
        (Cause.ONE_REPLICA, 'order="start-first", healthcheck={"test": ["CMD", "true"], "start_period": "2m"}'),
        (Cause.ALL_REPLICAS, 'parallelism=1, healthcheck={"test": ["CMD", "true"], "start_period": "2m"}'),
        (Cause.PROXY, 'endpoint_mode="vip", labels={"traefik.docker.lbswarm": "true"}'),
    ],
)
def test_the_other_settings_are_keywords_of_deploy_too(cause: Cause, keywords: str) -> None:
    facts = dataclasses.replace(DEPLOYED, replicas=2, parallelism=0, check=("true",), proxy=TRAEFIK, is_dnsrr=True)

    assert advice_for_cause(cause, facts, 1.0)[1] == f"# in swarm.deploy()\n{keywords}"


def test_the_configuration_of_a_proxy_has_one_form() -> None:
    assert advice_for_cause(Cause.PROXY, DEPLOYED, 1.0) == advice_for_cause(Cause.PROXY, FACTS, 1.0)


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
    assert advice == "Add a healthcheck (not tried in a task; the image needs curl):"

    advice, lines = advice_for_cause(Cause.NOT_LISTENING, dataclasses.replace(FACTS, check=()), 1.0)
    assert ("No check that was tried in a task reached 127.0.0.1:8080: install curl" in advice, lines) == (True, "")


def test_errors_at_the_start_need_a_healthcheck_that_sends_a_request() -> None:
    facts = dataclasses.replace(FACTS, check=("nc", "-z", "127.0.0.1", "80"))

    assert '"nc"' in advice_for_cause(Cause.NOT_LISTENING, facts, 1.0)[1]
    assert advice_for_cause(Cause.NOT_READY, facts, 1.0)[1] == ""
