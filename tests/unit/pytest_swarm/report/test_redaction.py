"""An archive is passed on: it has the names of variables, arguments and labels, and none of their values."""

from __future__ import annotations

import json
from typing import Any

import pytest

from pytest_swarm.report.redaction import HIDDEN, without_values

SECRET = "s3cret-word"


def cleaned(document: Any) -> Any:
    return json.loads(without_values({"a.json": json.dumps(document)})["a.json"])


SERVICE = {
    "Spec": {
        "Name": "web",
        "Labels": {"swarm.ingress": "http", "traefik.users": f"admin:{SECRET}"},
        "TaskTemplate": {
            "ContainerSpec": {
                "Image": "shop:1",
                "Env": [f"DB_PASSWORD={SECRET}", "EMPTY", f"DB=postgres://shop:{SECRET}-2@db/shop"],
                "Command": ["redis-server", "--requirepass", SECRET, f"--user={SECRET}", f"-p{SECRET}", "-v"],
                "Args": [SECRET, "--port", "80"],
                "Healthcheck": {"Test": ["CMD-SHELL", f"redis-cli -a {SECRET} ping"], "Retries": 3},
                "Mounts": [{"VolumeOptions": {"DriverConfig": {"Options": {"o": f"password={SECRET}"}}}}],
            },
            "LogDriver": {"Name": "splunk", "Options": {"splunk-token": SECRET}},
        },
        "Mode": {"Replicated": {"Replicas": 3}},
    }
}


def test_a_service_keeps_its_names_and_figures_alone() -> None:
    spec = cleaned([SERVICE])[0]["Spec"]
    container = spec["TaskTemplate"]["ContainerSpec"]

    assert SECRET not in json.dumps(spec)
    assert spec["Labels"] == {"swarm.ingress": "http", "traefik.users": HIDDEN}
    assert container["Env"] == [f"DB_PASSWORD={HIDDEN}", "EMPTY", f"DB={HIDDEN}"]
    assert container["Command"] == ["redis-server", "--requirepass", HIDDEN, f"--user={HIDDEN}", HIDDEN, "-v"]
    assert container["Args"] == [HIDDEN, "--port", HIDDEN]
    assert container["Healthcheck"] == {"Test": ["CMD-SHELL", HIDDEN], "Retries": 3}
    assert (spec["Name"], container["Image"], spec["Mode"]) == ("web", "shop:1", SERVICE["Spec"]["Mode"])


def test_a_container_s_command_is_one_text() -> None:
    container = {"Names": ["/web.1"], "Command": f"/bin/redis --pass {SECRET}", "State": "running"}

    assert cleaned([container]) == [{"Names": ["/web.1"], "Command": f"/bin/redis {HIDDEN}", "State": "running"}]


def test_events_carry_labels_and_commands_too() -> None:
    health_check = {
        "Action": f"exec_create: /bin/sh -c redis-cli -a {SECRET}",
        "Actor": {"Attributes": {"name": "web.1", "exitCode": "0", "state.new": "ready", "login": SECRET}},
    }
    text = without_values({"events.jsonl": f"{json.dumps(health_check)}\n{json.dumps({'Action': 'die'})}\n"})

    first, second = map(json.loads, text["events.jsonl"].splitlines())
    assert first["Action"] == f"exec_create: {HIDDEN}"
    assert first["Actor"]["Attributes"] == {"name": "web.1", "exitCode": "0", "state.new": "ready", "login": HIDDEN}
    assert second == {"Action": "die"}


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        (f"web.1: cannot log in with {SECRET}", f"web.1: cannot log in with {HIDDEN}"),
        (f"cannot log in with '{SECRET}-2'", f"cannot log in with '{HIDDEN}'"),
        ("pull https://me:hunter2@registry/shop", f"pull https://{HIDDEN}@registry/shop"),
        ("the update of web is paused", "the update of web is paused"),
    ],
)
def test_logs_do_not_repeat_what_the_services_hide(line: str, expected: str) -> None:
    files = without_values({"services.json": json.dumps([SERVICE]), "n1/node.log": line})

    assert files["n1/node.log"] == expected


def test_a_name_that_is_also_a_value_can_be_read() -> None:
    service = {"Name": "orders-db", "Env": ["DB_HOST=orders-db", "MODE=on"]}

    files = without_values({"services.json": json.dumps([service]), "n1/node.log": "orders-db.1 is on"})

    assert files["n1/node.log"] == "orders-db.1 is on"
    assert json.loads(files["services.json"]) == [{"Name": "orders-db", "Env": [f"DB_HOST={HIDDEN}", f"MODE={HIDDEN}"]}]


def test_supplied_values_and_control_characters_are_removed_from_logs() -> None:
    cleaned = without_values({"n1/node.log": "\x1b[2Jcannot use wombat-walks"}, ["wombat-walks"])

    assert cleaned == {"n1/node.log": "cannot use *"}
