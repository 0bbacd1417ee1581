"""The cause of a stop that abandoned requests, and its fix in the user's form."""

from __future__ import annotations

import re

import pytest
from msgspec import structs

from pytest_swarm.analysis.audits.shutdown import ShutdownFault
from pytest_swarm.analysis.fixes import Form
from pytest_swarm.shutdown.advice import ServiceDefinition, fault_of
from pytest_swarm.shutdown.observation import FailedRequest, ObservedProcess, ObservedStop
from tests.unit.pytest_swarm.shutdown.observations import NODE, clean, cut, serving_until_killed, tree

SHELL_FORM = ("/bin/sh", "-c", "./migrate && node server.js --port $PORT")


def fault(
    stop: ObservedStop,
    direct: ObservedStop | None = None,
    *,
    spec: dict | None = None,
    config: dict | None = None,
    is_in_stack: bool = False,
    engine: str = "docker",
) -> ShutdownFault:
    config = {"Cmd": list(stop.processes[0].argv)} if config is None else config
    definition = ServiceDefinition(spec or {}, config, 10.0, Form.COMPOSE if is_in_stack else Form.DEPLOY, engine)
    found = fault_of(stop, direct, definition, lambda text: text.replace("hunter2", "***"))
    return structs.replace(found, config=re.sub(r"# in .*\n", "", found.config))


@pytest.mark.parametrize(
    ("form", "line"),
    [
        ({}, "CMD ./migrate && exec node server.js --port $PORT"),
        ({"config": {"Entrypoint": list(SHELL_FORM)}}, "ENTRYPOINT ./migrate && exec node server.js --port $PORT"),
        ({"spec": {"Args": ["x"]}}, 'args=["/bin/sh", "-c", "./migrate && exec node server.js --port $PORT"]'),
        (
            {"spec": {"Args": ["x"]}, "is_in_stack": True},
            'command: ["/bin/sh", "-c", "./migrate && exec node server.js --port $$PORT"]',
        ),
    ],
)
def test_a_shell_that_keeps_the_signal_is_fixed_where_the_command_was_set(form: dict, line: str) -> None:
    processes = tree(SHELL_FORM, NODE)

    found = fault(serving_until_killed(processes), clean(processes), **form)

    assert (found.code, found.config) == ("signal-not-received", line)


def test_a_script_gets_exec_also_below_an_init() -> None:
    processes = tree("/sbin/tini -- /start.sh", "/bin/sh /start.sh", "node server.js --key hunter2")

    found = fault(cut(processes), clean(processes))

    assert found.code == "parent-exits-first"
    assert "`/start.sh`" in found.fix
    assert found.config == "exec node server.js --key '***'\n# * stands for your own value"


def test_both_faults_are_fixed_if_the_server_fails_without_its_launcher_too() -> None:
    processes = tree(SHELL_FORM, NODE, handles=False)

    found = fault(serving_until_killed(processes), cut(processes))

    assert "`node server.js` has no handler for SIGTERM" in found.fix
    assert "exec node" in found.config


def test_a_launcher_that_forwards_the_signal_is_not_blamed() -> None:
    processes = tree("supervisord -n", NODE)
    stop = serving_until_killed(processes, listens=False)

    found = fault(stop, stop)

    assert (found.code, found.config) == ("keep-alive", "")
    assert "supervisord" not in found.fix


def test_a_server_with_companions_keeps_its_launcher() -> None:
    processes = (*tree("supervisord -n", ("nginx: master process",)), ObservedProcess(9, 1, ("php-fpm",), False, True))

    found = fault(cut(processes), clean(processes, signal="SIGQUIT"))

    assert "send SIGQUIT to `nginx`, and wait until that has exited. Only then may it stop `php-fpm`" in found.fix
    assert found.config == ""


@pytest.mark.parametrize(("is_in_stack", "line"), [(False, 'stop_signal="SIGQUIT"'), (True, "stop_signal: SIGQUIT")])
def test_a_known_server_gets_its_signal(is_in_stack: bool, line: str) -> None:
    assert fault(cut(tree(("nginx: master process",))), is_in_stack=is_in_stack).config == line


def test_a_server_that_is_pid_1_without_a_handler_never_gets_the_signal() -> None:
    found = fault(serving_until_killed(tree("python app.py", handles=False)))

    assert found.code == "signal-not-received"
    assert "`python app.py` has no handler" in found.fix


def test_the_option_of_the_servers_own_timeout_is_named() -> None:
    processes = tree("gunicorn --timeout 30 --graceful-timeout 3 app")

    found = fault(cut(processes, 3.1, latency=8.0))

    assert (found.code, found.config) == ("own-timeout", "")
    assert "`--graceful-timeout 3`" in found.fix


@pytest.mark.parametrize(("latency", "line"), [(12.0, "stop_grace_period=24"), (0.02, "")])
def test_a_longer_grace_period_is_advised_only_for_a_task_that_was_finishing(latency: float, line: str) -> None:
    assert fault(cut(after=10.0, was_killed=True, latency=latency)).config == line


def test_errors_explain_a_stop_that_also_ends_in_sigkill() -> None:
    stop = serving_until_killed(listens=False)
    failures = (*stop.failures, *stop.failures, FailedRequest(-0.01, -0.005, 0.01, 503, True))

    assert fault(clean(was_killed=True, exit_seconds=10.0, last_reused=9.99, failures=failures)).code == "errors"


def test_the_cost_depends_on_the_orchestrator() -> None:
    assert fault(cut(), engine="docker").cost.startswith("Docker signals a task 2 s after")
    assert fault(cut(), engine="orchestrator").cost.startswith("swarmd hides this")


def test_a_killed_task_that_had_stopped_serving_abandons_only_what_it_had_read() -> None:
    in_backlog = FailedRequest(9.5, None, 10.01, 0, False)

    assert clean(was_killed=True, exit_seconds=10.0, failures=(in_backlog,)).abandoned == 0


@pytest.mark.parametrize(
    ("read", "previous", "abandoned"),
    [(0.002, None, 1), (0.002, -0.02, 0), (0.004, None, 0), (0.9, 0.8, 1)],
    ids=[
        "while listening",
        "after a promise of keep-alive",
        "on a new connection",
        "on a connection that is still served",
    ],
)
def test_a_server_may_discard_what_arrives_as_it_closes(read: float, previous: float | None, abandoned: int) -> None:
    failure = FailedRequest(read - 0.001, read, 1.0, 0, False, previous)

    assert clean(exit_seconds=1.0, last_listening=0.003, failures=(failure,)).abandoned == abandoned


def test_an_error_response_at_the_servers_own_timeout_is_that_timeout() -> None:
    processes = tree("uvicorn app --timeout-graceful-shutdown 2")
    stop = clean(processes, latency=4.0, failures=(FailedRequest(-0.2, -0.19, 2.2, 500, True),))

    assert fault(stop).code == "own-timeout"


def test_a_pipeline_is_replaced_by_its_server() -> None:
    processes = (
        *tree(("/bin/sh", "-c", "node server.js 2>&1 | tee log"), NODE),
        ObservedProcess(3, 1, ("tee",), False, False),
    )

    assert fault(serving_until_killed(processes), clean(processes)).config == 'CMD ["node", "server.js"]'


@pytest.mark.parametrize(
    ("script", "line"),
    [
        ("NODE_ENV=production node server.js", "CMD NODE_ENV=production exec node server.js"),
        ("./migrate\nnode server.js 2>&1\n", "CMD ./migrate\nexec node server.js 2>&1"),
        ("node server.js; echo stopped", "exec node server.js"),
    ],
)
def test_exec_goes_before_the_servers_own_command(script: str, line: str) -> None:
    processes = tree(("/bin/sh", "-c", script), NODE)

    assert fault(serving_until_killed(processes), clean(processes)).config == line


def test_an_images_entrypoint_stays_if_the_launcher_is_its_command() -> None:
    processes = tree("node /opt/yarn/bin/yarn.js start", NODE)
    config = {"Entrypoint": ["docker-entrypoint.sh"], "Cmd": ["yarn", "start"]}

    assert fault(cut(processes), clean(processes), config=config).config == 'CMD ["node", "server.js"]'
