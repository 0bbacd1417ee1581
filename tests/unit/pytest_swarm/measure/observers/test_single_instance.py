"""A service that must not run twice is recognised, and its fix starts no second task."""

import fcntl
import os
import subprocess
import sys

import pytest

from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.service_facts import ServiceFacts
from pytest_swarm.analysis.single_instances import harm_of_second_task
from pytest_swarm.measure.observers.single_instance import LOCKED_FILES, changed_settings
from tests.support.advice import advice_for_cause


@pytest.mark.parametrize(
    ("image", "port", "command", "harm"),
    [
        ("localhost:5000/bitnami/kafka:3@sha256:0a", 9092, "java", "a database or a broker"),
        ("own-db:1", 5432, "start", "a database or a broker"),
        ("app:1", 8000, "/usr/bin/python3 /usr/bin/celery -A app beat", "a scheduler (beat)"),
        ("app:1", 8000, "/usr/sbin/cron -f", "a scheduler (cron)"),
        ("redis-admin:1", 8000, "gunicorn scheduler.wsgi --without-heartbeat", ""),
    ],
)
def test_the_image_the_ports_and_the_processes_show_the_harm(image, port, command, harm):
    found = harm_of_second_task(image, {port}, [command])

    assert harm in found
    assert bool(found) is bool(harm)


@pytest.mark.integration
@pytest.mark.skipif(sys.platform != "linux", reason="the script reads a node's /proc")
def test_the_kernel_shows_an_exclusive_lock_but_not_a_shared_one(tmp_path):
    with (tmp_path / "own data").open("w") as own, (tmp_path / "shared").open("w") as shared:
        fcntl.flock(own, fcntl.LOCK_EX)
        fcntl.flock(shared, fcntl.LOCK_SH)
        output = subprocess.check_output(["sh", "-c", LOCKED_FILES, "sh", str(os.getpid())], text=True)

    assert [file for file in output.splitlines() if file.startswith(str(tmp_path))] == [own.name]


@pytest.mark.parametrize("order", ["stop-first", "start-first"])
@pytest.mark.parametrize("cause", [Cause.ONE_REPLICA, Cause.ALL_REPLICAS, Cause.PROXY_DOWN, Cause.OVERLOADED])
def test_the_fix_names_the_setting_that_restarted_it(cause, order):
    before = {"TaskTemplate": {"ContainerSpec": {"Image": "db:1", "Env": ["A=1"]}, "Resources": {}}}
    after = {"TaskTemplate": {"ContainerSpec": {"Image": "db:1", "Env": ["A=2"]}, "LogDriver": {"Name": "local"}}}
    harm = harm_of_second_task("db:1", (), (), ["/data/db"])
    changed = changed_settings(before, after)
    facts = ServiceFacts(1, order, False, harm_of_second_task=harm, changed_settings=changed, was_replaced=True)

    advice, lines = advice_for_cause(cause, facts, 1.0)

    assert "an exclusive lock on /data/db" in advice
    assert "restarted it (environment, logging)" in advice
    assert not lines
    assert "start-first" not in advice
    assert "replica" not in advice
