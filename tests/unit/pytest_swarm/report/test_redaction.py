"""An archive is passed on: it has the names of variables, arguments and labels, and none of their values."""

from __future__ import annotations

import json
from typing import Any

import pytest

from pytest_swarm.report.redaction import REDACTED, redact

SECRET = "s3cret-word"


def cleaned(document: Any) -> Any:
    return json.loads(redact({"a.json": json.dumps(document)})["a.json"])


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
    assert spec["Labels"] == {"swarm.ingress": "http", "traefik.users": REDACTED}
    assert container["Env"] == [f"DB_PASSWORD={REDACTED}", "EMPTY", f"DB={REDACTED}"]
    assert container["Command"] == ["redis-server", "--requirepass", REDACTED, f"--user={REDACTED}", REDACTED, "-v"]
    assert container["Args"] == [REDACTED, "--port", REDACTED]
    assert container["Healthcheck"] == {"Test": ["CMD-SHELL", REDACTED], "Retries": 3}
    assert (spec["Name"], container["Image"], spec["Mode"]) == ("web", "shop:1", SERVICE["Spec"]["Mode"])


def test_a_container_s_command_is_one_text() -> None:
    container = {"Names": ["/web.1"], "Command": f"/bin/redis --pass {SECRET}", "State": "running"}

    assert cleaned([container]) == [{"Names": ["/web.1"], "Command": f"/bin/redis {REDACTED}", "State": "running"}]


def test_events_carry_labels_and_commands_too() -> None:
    health_check = {
        "Action": f"exec_create: /bin/sh -c redis-cli -a {SECRET}",
        "Actor": {"Attributes": {"name": "web.1", "exitCode": "0", "state.new": "ready", "login": SECRET}},
    }
    text = redact({"events.jsonl": f"{json.dumps(health_check)}\n{json.dumps({'Action': 'die'})}\n"})

    first, second = map(json.loads, text["events.jsonl"].splitlines())
    assert first["Action"] == f"exec_create: {REDACTED}"
    assert first["Actor"]["Attributes"] == {"name": "web.1", "exitCode": "0", "state.new": "ready", "login": REDACTED}
    assert second == {"Action": "die"}


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        (f"web.1: cannot log in with {SECRET}", f"web.1: cannot log in with {REDACTED}"),
        (f"cannot log in with '{SECRET}-2'", f"cannot log in with '{REDACTED}'"),
        ("pull https://me:hunter2@registry/shop", f"pull https://{REDACTED}@registry/shop"),
        ("the update of web is paused", "the update of web is paused"),
    ],
)
def test_logs_do_not_repeat_what_the_services_hide(line: str, expected: str) -> None:
    files = redact({"services.json": json.dumps([SERVICE]), "n1/node.log": line})

    assert files["n1/node.log"] == expected


def test_a_name_that_is_also_a_value_can_be_read() -> None:
    service = {"Name": "orders-db", "Env": ["DB_HOST=orders-db", "MODE=on"]}

    files = redact({"services.json": json.dumps([service]), "n1/node.log": "orders-db.1 is on"})

    assert files["n1/node.log"] == "orders-db.1 is on"
    assert json.loads(files["services.json"]) == [
        {"Name": "orders-db", "Env": [f"DB_HOST={REDACTED}", f"MODE={REDACTED}"]}
    ]


def test_supplied_values_and_control_characters_are_removed_from_logs() -> None:
    cleaned = redact({"n1/node.log": "\x1b[2Jcannot use wombat-walks"}, ["wombat-walks"])

    assert cleaned == {"n1/node.log": "cannot use *"}


def test_a_password_with_unencoded_characters_is_removed_from_a_url():
    for sign in "#?@'":
        assert redact({"a.log": f"no amqp://app:ot{sign}ter@queue/x"}) == {"a.log": "no amqp://***@queue/x"}
