"""Placeholders in a task's settings, and in its secrets and configs."""

import time

import pytest

from orchestrator.model.container import ContainerSpec, FileReference
from orchestrator.model.errors import InvalidArgument
from orchestrator.model.files import FilePayload
from orchestrator.model.node import NodeDescription
from orchestrator.model.replacing import replace
from orchestrator.model.service import TaskSpec
from orchestrator.model.task import Task
from orchestrator.model.templates import expand_payload, expand_template

MAX_CPU_TIME_S = 1.0
"""CPU time limit: 100 times the normal duration. A pattern that backtracks from every brace takes minutes."""

NODE = NodeDescription("host-1", "aarch64", "linux")
CONTAINER = ContainerSpec(
    "web:1",
    env=("A=first", "B=x=y", "A=second", "BARE"),
    secrets=(FileReference("s1", "key", "password"),),
    configs=(FileReference("c1", "conf", "/etc/conf"),),
)
TASK = Task(
    "task-id",
    "service-id",
    "web",
    2,
    TaskSpec(CONTAINER),
    1,
    node_id="node-id",
    labels=(("tier", "front"),),
)
PAYLOADS = {"s1": FilePayload("s1", b"pa55 {{.Task.ID}}"), "c1": FilePayload("c1", b"color=red")}


@pytest.mark.parametrize(
    ("text", "expanded"),
    [
        ("plain", "plain"),
        ("{{.Service.Name}}/{{ .Service.ID }}", "web/service-id"),
        ("{{.Task.Slot}}-{{.Task.ID}}-{{.Task.Name}}", "2-task-id-web.2.task-id"),
        ("{{.Node.ID}}@{{.Node.Hostname}}", "node-id@host-1"),
        ("{{.Node.Platform.OS}}/{{.Node.Platform.Architecture}}", "linux/aarch64"),
        ('{{index .Service.Labels "tier"}}', "front"),
        ("{{.Service.Labels.tier}}", "front"),
        ('<{{index .Service.Labels "none"}}>', "<>"),
        ("{{index .Service.Labels `tier`}}", "front"),
        ("x {{- .Task.Slot -}} y", "x2y"),
        ("x {{- .Task.Slot }} y", "x2 y"),
        ("x {{ .Task.Slot -}}\n\t{{- .Task.Slot -}} ", "x 22"),
        # Escaping passes the application's own templates through.
        ('{{"{{"}}x', "{{x"),
        ('{{"{{.Names}}"}}', "{{.Names}}"),
        ("{{`}}`}}", "}}"),
        (r'{{"a\"\x41\u00e9\\"}}', 'a"A\xe9\\'),
        ('{{join "-" .Service.Name .Task.Slot "x"}}', "web-2-x"),
        ('{{join "-" (index .Service.Labels "tier") (print "a" "b")}}', "front-ab"),
        ('{{ .Task.Slot | join "." "a" }}', "a.2"),
        ("a{{/* {{ of no account */}}b {{- /* nor this */ -}} c", "abc"),
    ],
)
def test_templates(text: str, expanded: str) -> None:
    assert expand_template(text, TASK, NODE) == expanded


@pytest.mark.parametrize(
    "text",
    [
        *(
            "{{.Node.Nothing}}",
            "{{.Task.ID",
            "{{env}}",
            "{{}}",
            "{{- -}}",
            "{{-}}",
            "{{-.Task.ID}}",
            "{{.Service.Labels}}",
        ),
        *(
            '{{"x}}',
            r'{{"\ud800"}}',
            '{{"\\q"}}',
            "{{join}}",
            "{{join .Service.Labels}}",
            "{{index}}",
            '{{index "a" "b"}}',
            '{{"a" "b"}}',
        ),
        *("{{(.Task.ID}}", "{{.Task.ID)}}", "{{.Task.ID |}}", '{{"a" | "b"}}', "{{/* x }}", "{{.Task.ID.x}}", "{{$x}}"),
        "{{" + "(" * 10_000 + ".Task.ID" + ")" * 10_000 + "}}",
    ],
)
def test_bad_templates(text: str) -> None:
    with pytest.raises(InvalidArgument, match="template"):
        expand_template(text, TASK, NODE)


@pytest.mark.parametrize(
    "text",
    [
        *("{{" * 100_000, "{{" + " " * 200_000, "{{ " * 50_000 + "}}" + " -" * 50_000, "{{" + "/*" * 100_000),
        *('{{"' * 100_000, "{{" + '"\\"' * 50_000, "{{" + ".a" * 100_000, "{{/* */}}" * 20_000 + "{{"),
    ],
)
def test_long_invalid_template_is_rejected_quickly(text: str) -> None:
    began = time.process_time()
    with pytest.raises(InvalidArgument, match="template"):
        expand_template(text, TASK, NODE)
    assert time.process_time() - began < MAX_CPU_TIME_S


def test_global_task_slot_is_its_node_id() -> None:
    assert expand_template("{{.Task.Slot}}", replace(TASK, slot=0), NODE) == "node-id"


@pytest.mark.parametrize(
    ("text", "expanded"),
    [
        (b"{{.Service.Name}} on {{.Node.Hostname}}", b"web on host-1"),
        (b'{{env "A"}}|{{env "B"}}|{{env "BARE"}}|{{env "NONE"}}', b"first|x=y||"),
        # Inserted content is not expanded again.
        (b'{{ secret "password" }} {{config "/etc/conf"}}', b"pa55 {{.Task.ID}} color=red"),
        (b"\xff{{.Task.Slot}}\x00", b"\xff2\x00"),
    ],
)
def test_payload_templates(text: bytes, expanded: bytes) -> None:
    assert expand_payload(FilePayload("x", text, "golang"), TASK, NODE, PAYLOADS) == expanded


def test_payload_without_templating_is_unchanged() -> None:
    assert expand_payload(FilePayload("x", b"{{nonsense"), TASK, NODE, {}) == b"{{nonsense"


@pytest.mark.parametrize("text", [b'{{secret "other"}}', b"{{if .Task.ID}}x{{end}}", b"{{.Task.ID"])
def test_invalid_payload_templates(text: bytes) -> None:
    with pytest.raises(InvalidArgument, match="template"):
        expand_payload(FilePayload("x", text, "golang"), TASK, NODE, PAYLOADS)


def test_payload_functions_are_unavailable_in_container_settings() -> None:
    with pytest.raises(InvalidArgument, match="template"):
        expand_template('{{env "A"}}', TASK, NODE)
