"""The cause of a stop that abandoned requests, and its fix in the user's form."""

from __future__ import annotations

import dataclasses
import re

import pytest
from msgspec import structs

from pytest_swarm.analysis.audits.shutdown import ShutdownFault
from pytest_swarm.analysis.causes.fixes import Form
from pytest_swarm.checks.shutdown.advice import FaultEvidence, fault_of
from pytest_swarm.checks.shutdown.definition import ServiceDefinition
from pytest_swarm.checks.shutdown.observation import FailedRequest, ObservedStop, SuspendedRequest
from pytest_swarm.checks.shutdown.processes import ObservedProcess
from tests.unit.pytest_swarm.checks.shutdown.observations import (
    NODE,
    at_dependency,
    clean,
    cut,
    cutting_suspensions,
    serving_until_killed,
    tree,
)

SHELL_FORM = ("/bin/sh", "-c", "./migrate && node server.js --port $PORT")


def fault(
    stop: ObservedStop,
    direct: ObservedStop | None = None,
    *,
    spec: dict | None = None,
    config: dict | None = None,
    is_in_stack: bool = False,
    engine: str = "docker",
    old: dict | None = None,
) -> ShutdownFault:
    config = {"Cmd": list(stop.processes[0].argv)} if config is None else config
    definition = ServiceDefinition(spec or {}, config, 10.0, Form.COMPOSE if is_in_stack else Form.DEPLOY, engine)
    correct_old = None if old is None else dataclasses.replace(definition, container_config={**config, **old})
    found = fault_of(FaultEvidence(stop, definition, direct, correct_old), lambda text: text.replace("hunter2", "***"))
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

    assert found.fix.startswith("`node server.js` has no handler for SIGTERM")
    assert "with `exec`" in found.fix
    assert found.config == ""


def test_a_launcher_that_forwards_the_signal_is_not_blamed() -> None:
    processes = tree("supervisord -n", NODE)
    stop = serving_until_killed(processes, listens=False)

    found = fault(stop, stop)

    assert (found.code, found.config) == ("keep-alive", "")
    assert "supervisord" not in found.fix


def test_a_server_with_companions_keeps_its_launcher() -> None:
    processes = (*tree("runsvdir", ("nginx: master process",)), ObservedProcess(9, 1, ("php-fpm",), False, True))

    found = fault(cut(processes), clean(processes, signal="SIGQUIT"))

    assert "send SIGQUIT to `nginx`, and wait until that has exited. Only then may it stop `php-fpm`" in found.fix
    assert found.config == ""


@pytest.mark.parametrize(("is_in_stack", "line"), [(False, 'stop_signal="SIGQUIT"'), (True, "stop_signal: SIGQUIT")])
def test_a_known_server_gets_its_signal_only_if_that_was_tried(is_in_stack: bool, line: str) -> None:
    processes = tree(("nginx: master process",))

    assert fault(cut(processes), clean(processes, signal="SIGQUIT"), is_in_stack=is_in_stack).config == line
    assert "SIGQUIT" not in fault(cut(processes), is_in_stack=is_in_stack).config


def test_a_server_that_is_pid_1_without_a_handler_never_gets_the_signal() -> None:
    found = fault(serving_until_killed(tree("python app.py", handles=False)))

    assert found.code == "signal-not-received"
    assert "`python app.py` has no handler" in found.fix


def test_the_option_of_the_servers_own_timeout_is_named() -> None:
    processes = tree("gunicorn --timeout 30 --graceful-timeout 3 app")

    found = fault(cutting_suspensions(processes, 3.1, longest_request=8.0))

    assert found.code == "own-timeout"
    assert found.config == (
        'command=["gunicorn", "--timeout", "30", "--graceful-timeout", "10", "app"], stop_grace_period=15'
    )


@pytest.mark.parametrize(
    ("stop", "line"),
    [
        (cut(after=10.0, was_killed=True, latency=12.0), "stop_grace_period=24"),
        (cutting_suspensions(after=10.0, was_killed=True, longest_request=30.0), "stop_grace_period=32"),
        (
            cutting_suspensions(after=10.0, was_killed=True, last_listening=10.0, last_new=9.9, longest_request=30.0),
            "stop_grace_period=32",
        ),
    ],
)
def test_a_task_that_was_killed_while_it_waited_gets_the_grace_period_that_it_needs(stop, line: str) -> None:
    found = fault(stop)

    assert (found.code, found.config) == ("grace-too-short", line)


def test_requests_that_hang_are_not_called_errors() -> None:
    found = fault(cut(after=10.0, was_killed=True))

    assert found.code == "hangs"
    assert "respond on every connection" in found.fix


def test_errors_explain_a_stop_that_also_ends_in_sigkill() -> None:
    stop = serving_until_killed(listens=False)
    failures = (*stop.failures, *stop.failures, FailedRequest(-0.01, -0.005, 0.01, 503, True))

    assert fault(clean(was_killed=True, exit_seconds=10.0, last_reused=9.99, failures=failures)).code == "errors"


def test_the_cost_depends_on_the_orchestrator() -> None:
    assert fault(cut(), engine="docker").cost.startswith("Docker signals a task 2 s after")
    assert fault(cut(), engine="orchestrator").cost.startswith("swarmd hides this")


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


SLEEP = ObservedProcess(9, 1, ("sleep", "15"), False, False)
WRAPPED = tree(("/bin/sh", "-c", "trap 'sleep 1; kill $!' TERM; node server.js & wait"), NODE)


def test_a_server_that_is_not_the_users_gets_a_wrapper_around_its_whole_command() -> None:
    found = fault(cutting_suspensions(), config={"Entrypoint": ["tini", "--"], "Cmd": ["etcd"]}, is_in_stack=True)

    script = """trap 'sleep 5; kill $$!; wait $$!; exit $$?' TERM; \\"$$@\\" & wait $$!"""
    assert found.config == f'entrypoint: ["/bin/sh", "-c", "{script}", "sh", "tini", "--", "etcd"]'
    assert "shut down gracefully" in found.in_code


def test_the_wrapper_leaves_the_services_own_arguments_where_they_are() -> None:
    found = fault(cutting_suspensions(), spec={"Args": ["-v"]}, config={"Entrypoint": ["etcd"], "Cmd": ["-v"]})

    assert found.config.endswith('"sh", "etcd"]')


def test_an_image_without_a_shell_is_given_one() -> None:
    dockerfile, keyword = fault(cutting_suspensions(shell=())).config.splitlines()

    assert dockerfile.startswith("COPY --from=busybox")
    assert keyword.startswith("""command=["/bin/busybox", "sh", "-c", "trap '/bin/busybox sleep 5;""")


def test_keep_alive_clients_are_not_offered_a_pause() -> None:
    assert fault(cutting_suspensions(path_reuses_connections=True)).config == ""


@pytest.mark.parametrize(("tried", "start"), [(clean, 'stop_signal="SIGINT"'), (cutting_suspensions, "command=")])
def test_another_signal_is_advised_only_if_it_worked(tried, start: str) -> None:
    assert fault(cutting_suspensions(), tried(signal="SIGINT")).config.startswith(start)


def test_the_difference_from_a_correct_old_version_is_named_without_values_of_variables() -> None:
    config = {"Cmd": ["caddy"], "StopSignal": "SIGQUIT", "Env": ["MODE=fast", "PATH=/bin"]}
    old = {"StopSignal": None, "Env": ["MODE=slow", "PATH=/bin"]}

    found = fault(cutting_suspensions(signal="SIGQUIT"), clean(), config=config, old=old)

    assert found.changed.endswith("changes STOPSIGNAL from none to `SIGQUIT`; ENV MODE")
    assert found.config == 'stop_signal="SIGTERM"'
    assert "the cause is in the image's files" in fault(cutting_suspensions(), old={}).changed
    assert fault(cutting_suspensions()).changed == ""


def test_a_pause_that_outlasts_the_grace_period_is_kept() -> None:
    found = fault(serving_until_killed(WRAPPED, later_processes=(*WRAPPED, SLEEP)))

    assert (found.code, found.config) == ("grace-too-short", "stop_grace_period=20")


def test_a_pause_that_is_too_short_is_raised() -> None:
    later = (*WRAPPED, structs.replace(SLEEP, argv=("sleep", "1")))

    found = fault(cutting_suspensions(WRAPPED, 1.0, later_processes=later, last_listening=1.0, last_new=1.0))

    assert found.code == "pause-too-short"
    assert "trap 'sleep 5; kill $!' TERM" in found.config


def test_a_pause_without_a_signal_afterwards_is_kept() -> None:
    later = (*WRAPPED, structs.replace(SLEEP, argv=("sleep", "3")))

    found = fault(serving_until_killed(WRAPPED, later_processes=later))

    assert (found.code, found.config) == ("signal-not-received", "")
    assert found.fix.startswith("Keep the pause")


def test_a_runtime_that_drops_its_default_handler_has_none() -> None:
    """Node does this. As PID 1, it then survives the signal that it raises."""
    assert fault(serving_until_killed(later_processes=tree(NODE, handles=False))).code == "signal-not-received"
    assert fault(serving_until_killed(later_processes=tree(NODE))).code == "signal-ignored"


def test_a_server_that_exits_by_itself_is_not_said_to_be_killed() -> None:
    late = FailedRequest(1.1, 1.11, 1.12, 0, False, previous=1.09)

    found = fault(clean(exit_seconds=1.12, last_reused=1.1, failures=(late,)))

    assert found.code == "keep-alive"
    assert "kill" not in f"{found.title} {found.seen}".lower()


def test_a_known_servers_signal_is_not_advised_where_it_would_skip_the_pause() -> None:
    processes = tree(("/bin/sh", "-c", "trap 'sleep 5; kill $!' TERM; nginx & wait"), "nginx")
    later = (*processes, structs.replace(SLEEP, argv=("sleep", "5")))

    found = fault(cutting_suspensions(processes, 5.0, later_processes=later, last_listening=5.0, longest_request=8.0))

    assert "trap 'sleep 10; kill $!' TERM" in found.config
    assert "stop_signal" not in found.config


def test_the_grace_period_is_raised_together_with_the_fix_of_a_shell() -> None:
    processes = tree(SHELL_FORM, NODE)
    direct = cutting_suspensions(processes, 10.0, was_killed=True, longest_request=30.0)

    found = fault(serving_until_killed(processes), direct)

    assert found.config == "CMD ./migrate && exec node server.js --port $PORT\nstop_grace_period=32"


def test_a_listener_that_stays_open_below_a_launcher_is_not_an_ignored_signal() -> None:
    stop = cutting_suspensions(tree("uv run gunicorn", "gunicorn"), 10.0, was_killed=True, last_listening=10.0)

    assert fault(stop, stop).code == "grace-too-short"


def test_another_timeout_with_the_same_value_is_left_alone() -> None:
    found = fault(cutting_suspensions(tree("gunicorn --timeout 3 --graceful-timeout=3"), 3.0))

    assert found.config == 'command=["gunicorn", "--timeout", "3", "--graceful-timeout=5"]'


def test_a_server_that_cuts_at_once_and_stays_is_said_neither_to_hang_nor_to_exit() -> None:
    found = fault(cut(was_killed=True, exit_seconds=10.0))

    assert (found.code, found.title) == (
        "exits-at-once",
        "the server cuts its requests at once, and then does not exit",
    )


def test_the_commands_before_a_pipeline_are_not_dropped() -> None:
    processes = (
        *tree(("/bin/sh", "-c", "./migrate && node server.js | tee log"), NODE),
        ObservedProcess(3, 1, ("tee",), False, False),
    )

    assert fault(serving_until_killed(processes), clean(processes)).config == ""


def test_a_server_that_exits_cleanly_had_a_handler() -> None:
    found = fault(cutting_suspensions(exit_code=0, later_processes=tree(NODE, handles=False)))

    assert "has no handler" not in found.in_code


def test_cut_slow_clients_alone_fit_both_explanations() -> None:
    found = fault(cutting_suspensions())

    assert (found.code, found.is_certain) == ("exits-at-once", False)
    assert found.title.endswith("or it waits only for its handlers")
    assert re.match(r"Test the shutdown on a route that uses the database.*gracefully.*workaround.*5 s:$", found.fix)


def test_a_cut_handler_or_a_signal_that_works_leaves_one_explanation() -> None:
    assert fault(at_dependency(0, 0.01)).is_certain
    assert fault(cutting_suspensions(), clean(signal="SIGINT")).is_certain


@pytest.mark.parametrize(
    "stop",
    [
        serving_until_killed(),
        serving_until_killed(tree(NODE, handles=False)),
        cutting_suspensions(after=7.0, longest_request=8.0),
        cut(after=10.0, was_killed=True),
        at_dependency(500),
        at_dependency(0),
        cutting_suspensions(signal="SIGQUIT"),
    ],
)
def test_no_delay_is_offered_where_it_could_cut_a_request_that_survives_today(stop: ObservedStop) -> None:
    assert [fix.key for fix in fault(stop).fixes] in ([], ["stop_grace_period"])


def test_a_raised_timeout_gets_the_grace_period_that_it_needs() -> None:
    found = fault(cutting_suspensions(after=7.0, longest_request=8.0))

    assert found.fix == "Raise the shutdown timeout of `node server.js` (about 7 s) to 10 s:"
    assert found.config == "stop_grace_period=15"


def test_a_timeout_is_never_raised_to_less_than_it_is() -> None:
    assert "(about 7 s) to 9 s" in fault(cut(after=7.0, latency=0.5)).fix


def test_a_timeout_behind_a_shell_is_not_advised_to_equal_the_grace_period() -> None:
    processes = tree(SHELL_FORM, NODE)

    found = fault(serving_until_killed(processes), cutting_suspensions(processes, 6.0))

    assert "(about 6 s) to 10 s. That needs a grace period of 15 s. Together" in found.fix


def test_an_unexplained_fault_quotes_the_masked_error_and_has_no_fix() -> None:
    found = fault(at_dependency(0, 1.2, logged="KeyError: hunter2"))

    assert (found.code, found.is_certain, found.logged) == ("unexplained", True, "KeyError: ***")
    assert (found.fix, found.config) == ("", "")


def test_a_pool_that_the_log_shows_closed_is_no_timeout() -> None:
    found = fault(at_dependency(0, 1.2, logged="SQLException: HikariDataSource (HikariPool-1) has been closed."))

    assert "closes a pool" in found.title
    assert "close pools" in found.fix
    assert "timeout" not in found.fix + found.seen


def test_a_timeout_behind_a_shell_is_raised_to_what_survives_today() -> None:
    processes = tree(("/bin/sh", "-c", "hypercorn app"), "python3 /bin/hypercorn app")

    found = fault(serving_until_killed(processes), cutting_suspensions(processes, 3.0))

    assert found.fix.startswith("Start hypercorn with `--graceful-timeout=10`. That needs a grace period of 15 s. Tog")
    assert found.config == ""


@pytest.mark.parametrize(
    ("command", "after", "expected"),
    [
        ("hypercorn app", 3.0, 'command=["hypercorn", "app", "--graceful-timeout=7"], stop_grace_period=12'),
        ("uwsgi --http=:80 --master", 0.0, '["uwsgi", "--http-socket=:80", "--master", "--die-on-term", "--hook-'),
        ("/bin/java -cp a org.apache.catalina.startup.Bootstrap start", 2.0, 'unloadDelay="7000"'),
        ("python3 -u manage.py runserver", 0.0, "gunicorn --bind 0.0.0.0:80"),
        ("python -m flask --app shop run", 0.0, "Flask's development server"),
        ("python daphne.py", 0.0, "Make `python daphne.py` shut down gracefully"),
        ("hypercorn app", 0.0, "Make `hypercorn app` shut down gracefully"),
    ],
)
def test_a_common_server_gets_its_own_setting(command: str, after: float, expected: str) -> None:
    found = fault(cutting_suspensions(tree(command), after, longest_request=5.0))

    assert expected in found.fix + found.config


def test_supervisord_gets_the_signal_that_worked() -> None:
    processes = tree("python3 /usr/bin/supervisord", "nginx")

    assert "`stopsignal=QUIT`" in fault(cut(processes), clean(processes, signal="SIGQUIT")).fix
    assert "`stopsignal=QUIT`" not in fault(cut(processes), cut(processes, signal="SIGQUIT")).fix


def test_a_pool_that_closes_first_is_named_although_open_connections_get_errors_too() -> None:
    assert "close pools" in fault(at_dependency(500, trapped={"a": 500})).fix


@pytest.mark.parametrize(("command", "is_named"), [("python app.py", True), ("haproxy", False)])
def test_a_development_server_in_a_script_is_known_by_its_header(command: str, is_named: bool) -> None:
    found = fault(serving_until_killed(tree(command, handles=False), server_header="Werkzeug/3.0 Python/3.12"))

    assert ("gunicorn" in found.fix) == is_named


def test_a_signal_that_ends_uploads_before_the_grace_period_is_advised_only_if_they_are_cut_today() -> None:
    suspensions = (SuspendedRequest("response", -0.3, 9.0, True, 200), SuspendedRequest("head", -0.3, 5.0, False, 400))
    tried = clean(signal="SIGINT", suspensions=suspensions)

    assert fault(serving_until_killed(), tried).config == ""
    assert fault(cut(), tried).config == 'stop_signal="SIGINT"'


def test_the_fix_of_a_shell_says_if_the_signal_could_not_be_tried() -> None:
    processes = tree(SHELL_FORM, NODE)

    assert "not confirmed" in fault(serving_until_killed(processes)).fix
    assert fault(serving_until_killed(processes), clean(processes)).fix.startswith("Let the server replace")
