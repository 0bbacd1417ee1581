"""The settings of workers, and what cannot be combined with them."""

from __future__ import annotations

from typing import Any

import pytest

from pytest_swarm.analysis.load_settings.settings import BadLoad, parse_settings
from pytest_swarm.load.generator_config import build_config, builtin_workload
from pytest_swarm.watch.url_workload import WatchOptions, url_workload
from swarm_loadgen.config import Config, Workers
from swarm_loadgen.locust_command import locust_arguments


def config(**keywords: Any) -> Config:
    settings = parse_settings(keywords)
    return Config.from_json(build_config(settings, builtin_workload(settings), "run", "", "/in", "/out").to_json())


@pytest.mark.parametrize(
    ("keywords", "workers"),
    [
        ({}, None),
        ({"workers": 1}, None),
        ({"workers": 3}, Workers(3, 0, "127.0.0.1", 0)),
        ({"remote_workers": 2}, Workers(1, 2, "127.0.0.1", 5557)),
        ({"workers": 0, "remote_workers": 1, "master_address": "10.0.0.5:6000"}, Workers(0, 1, "10.0.0.5", 6000)),
    ],
)
def test_the_master_listens_on_loopback_unless_an_address_is_named(
    keywords: dict[str, Any], workers: Workers | None
) -> None:
    arguments = locust_arguments(config(**keywords))

    assert config(**keywords).workers == workers
    if workers is None:
        assert "--master" not in arguments
    else:
        assert arguments[arguments.index("--master-bind-host") + 1] == workers.host


@pytest.mark.parametrize(
    ("keywords", "message"),
    [
        ({"workers": 0}, "workers is 0: expected 1 to 64"),
        ({"workers": "many"}, "workers is 'many': expected an integer"),
        ({"remote_workers": -1}, "remote_workers is -1: expected an integer from 0 to 64"),
        ({"master_address": "10.0.0.5"}, "master_address is only for workers on other machines"),
        ({"remote_workers": 1, "master_address": "*"}, "master_address is '*': expected an IPv4 address"),
        ({"remote_workers": 1, "master_address": "10.0.0.5:0"}, "master_address is '10.0.0.5:0': expected"),
        ({"workers": 3, "users": 2}, "users is 2: expected at least one for each of the 3 workers"),
        ({"workers": 2, "rate": 5, "assets": True}, "assets simulates a single visitor, and cannot be distributed"),
        ({"workers": 2, "first_source_port": 40000}, "first_source_port numbers the users of one process"),
        ({"workers": 2, "body": "{id}", "read_back": "/{id}"}, "read_back tracks all writes in one process"),
        ({"remote_workers": 1, "locustfile": "a.py", "env": {"A": "1"}}, "env does not reach remote workers"),
    ],
)
def test_a_setting_that_cannot_work_is_refused(keywords: dict[str, Any], message: str) -> None:
    with pytest.raises(BadLoad) as raised:
        parse_settings(keywords)

    assert str(raised.value).startswith(message)


def test_each_worker_raises_the_highest_rate_of_watch() -> None:
    request = {"url": "http://127.0.0.1/", "workers": 2}
    url_workload(request, WatchOptions(rate=2000))

    with pytest.raises(BadLoad, match="expected 1 to 2000 requests per second, or more workers"):
        url_workload(request, WatchOptions(rate=2001))


def test_remote_workers_cannot_watch_a_loopback_address() -> None:
    request = {"url": "http://localhost/", "remote_workers": 1, "master_address": "10.0.0.5"}

    with pytest.raises(BadLoad, match="would send requests to localhost on their own machines"):
        url_workload(request, WatchOptions())
