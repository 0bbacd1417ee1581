"""Converting a task to the body of the engine's create call."""

import base64
import json

import pytest

from orchestrator.executor.container_rules import create_body, endpoint_settings
from orchestrator.model.container import ContainerSpec, DNSConfig, FileReference, HealthConfig, Mount, Ulimit
from orchestrator.model.errors import InvalidArgument
from orchestrator.model.node import NodeDescription
from orchestrator.model.replacing import replace
from orchestrator.model.service import LogDriver, NetworkReference, PortConfig, PublishMode, Resources, TaskSpec
from orchestrator.model.task import NetworkAttachment, Task

NODE = NodeDescription("host-1", "aarch64", "linux")
TASK = Task(
    "task-id",
    "service-id",
    "web",
    2,
    TaskSpec(ContainerSpec("web:1")),
    1,
    node_id="node-id",
    labels=(("tier", "front"),),
)


def with_container(**fields: object) -> Task:
    """The task with another container."""
    return replace(TASK, spec=TaskSpec(ContainerSpec("web:1", **fields)))  # type: ignore[arg-type]


def host_config(task: Task) -> dict[str, object]:
    """The `HostConfig` of the task's create body."""
    config: dict[str, object] = create_body(task, NODE)["HostConfig"]
    return config


def test_system_labels_identify_the_task() -> None:
    task = with_container(labels=(("own", "yes"), ("com.docker.swarm.task.id", "forged")))
    assert create_body(task, NODE)["Labels"] == {
        "own": "yes",
        "com.docker.swarm.node.id": "node-id",
        "com.docker.swarm.service.id": "service-id",
        "com.docker.swarm.service.name": "web",
        "com.docker.swarm.task": "",
        "com.docker.swarm.task.id": "task-id",
        "com.docker.swarm.task.name": "web.2.task-id",
    }


def test_unset_fields_keep_the_image_defaults() -> None:
    assert not {"Cmd", "Entrypoint", "StopSignal", "Healthcheck"} & create_body(TASK, NODE).keys()
    assert not {"Init", "Memory", "LogConfig"} & host_config(TASK).keys()


def test_hostname_that_is_too_long_after_expansion_is_rejected() -> None:
    task = with_container(hostname="{{.Node.Hostname}}")
    with pytest.raises(InvalidArgument, match=r"^hostname n{65} is too long: Linux allows at most 64 characters$"):
        create_body(task, NodeDescription("n" * 65))


@pytest.mark.parametrize(("grace_s", "timeout"), [(None, None), (40.0, 40), (1.5, 2), (0.0, 0)])
def test_stop_timeout_is_the_grace_period_rounded_up(grace_s: float | None, timeout: int | None) -> None:
    assert create_body(with_container(stop_grace_period=grace_s), NODE).get("StopTimeout") == timeout


def test_command_is_the_entrypoint_and_args_are_the_command() -> None:
    body = create_body(with_container(command=("serve",), args=("-v", "x"), stop_signal="SIGINT"), NODE)
    assert (body["Entrypoint"], body["Cmd"], body["StopSignal"]) == (["serve"], ["-v", "x"], "SIGINT")


def test_healthcheck_in_nanoseconds() -> None:
    check = HealthConfig(("CMD", "true"), interval=0.5, timeout=2.0, retries=3)
    assert create_body(with_container(healthcheck=check), NODE)["Healthcheck"] == {
        "Test": ["CMD", "true"],
        "Interval": 500_000_000,
        "Timeout": 2_000_000_000,
        "Retries": 3,
    }


def test_mounts_with_their_options() -> None:
    mounts = (
        Mount("volume", "/v", "data-{{.Task.Slot}}", read_only=True, options='{"NoCopy": true}'),
        Mount("tmpfs", "/t", options='{"SizeBytes": 4096}'),
    )
    assert host_config(with_container(mounts=mounts))["Mounts"] == [
        {"Type": "volume", "Source": "data-2", "Target": "/v", "ReadOnly": True, "VolumeOptions": {"NoCopy": True}},
        {"Type": "tmpfs", "Source": "", "Target": "/t", "ReadOnly": False, "TmpfsOptions": {"SizeBytes": 4096}},
    ]


def test_templates_in_volume_options_are_expanded() -> None:
    options = {
        "Labels": {"of": "{{.Service.Name}}"},
        "DriverConfig": {"Name": "local", "Options": {"device": "/x/{{.Task.Slot}}"}},
    }
    mount = Mount("volume", "/v", "data", options=json.dumps(options))
    expected = {"Labels": {"of": "web"}, "DriverConfig": {"Name": "local", "Options": {"device": "/x/2"}}}
    assert host_config(with_container(mounts=(mount,)))["Mounts"] == [
        {"Type": "volume", "Source": "data", "Target": "/v", "ReadOnly": False, "VolumeOptions": expected}
    ]


def test_host_ports_only() -> None:
    ports = (
        PortConfig(80, 8080),
        PortConfig(53, 5353, "udp", PublishMode.HOST),
        PortConfig(53, 5354, "udp", PublishMode.HOST),
        PortConfig(90, 0, "tcp", PublishMode.HOST),
    )
    body = create_body(replace(TASK, ports=ports), NODE)
    assert body["ExposedPorts"] == {"53/udp": {}, "90/tcp": {}}
    assert body["HostConfig"]["PortBindings"] == {
        "53/udp": [{"HostPort": "5353"}, {"HostPort": "5354"}],
        "90/tcp": [{"HostPort": ""}],
    }


def test_the_first_network_at_creation() -> None:
    attachments = (NetworkAttachment("net-a", "10.0.0.7", ("web",)), NetworkAttachment("net-b", "10.0.1.7"))
    body = create_body(replace(TASK, attachments=attachments), NODE)
    assert body["HostConfig"]["NetworkMode"] == "swarm-net-a"
    assert body["NetworkingConfig"] == {"EndpointsConfig": {"swarm-net-a": {"IPAMConfig": {"IPv4Address": "10.0.0.7"}}}}


def test_endpoint_settings_have_no_aliases() -> None:
    assert "Aliases" not in endpoint_settings(NetworkAttachment("net-a", "10.0.0.7", ("web",)))


def test_attachment_driver_options_are_passed_to_the_engine() -> None:
    references = (NetworkReference("net-a"), NetworkReference("net-b", driver_options=(("k", "v"),)))
    attachments = (NetworkAttachment("net-b", "10.0.0.7"), NetworkAttachment("net-a", "10.0.1.7"))
    task = replace(TASK, spec=replace(TASK.spec, networks=references), attachments=attachments)
    (endpoint,) = create_body(task, NODE)["NetworkingConfig"]["EndpointsConfig"].values()
    assert endpoint == {"IPAMConfig": {"IPv4Address": "10.0.0.7"}, "DriverOpts": {"k": "v"}}
    assert "DriverOpts" not in endpoint_settings(attachments[1], references)


@pytest.mark.parametrize("pids", [0, -1])
def test_non_positive_pids_limit_means_unlimited(pids: int) -> None:
    assert host_config(replace(TASK, spec=replace(TASK.spec, limits=Resources(pids=pids))))["PidsLimit"] == 0


def test_no_network_is_the_default_bridge() -> None:
    assert host_config(TASK)["NetworkMode"] == "default"


def test_limits_and_other_host_config_fields() -> None:
    container = ContainerSpec(
        "web:1",
        hosts=("10.0.0.1 db db.local", ""),
        dns=DNSConfig(("9.9.9.9",), ("local",), ("ndots:1", "rotate")),
        init=True,
        read_only=True,
        sysctls=(("net.core.somaxconn", "9"),),
        capability_add=("CAP_NET_ADMIN",),
        ulimits=(Ulimit("nofile", 1, 2),),
    )
    spec = TaskSpec(
        container,
        limits=Resources(500_000_000, 1 << 20, 10),
        reservations=Resources(memory_bytes=1 << 19),
        log_driver=LogDriver("none"),
    )
    config = create_body(replace(TASK, spec=spec), NODE, ("10.0.0.3",))["HostConfig"]
    expected = {
        "NanoCpus": 500_000_000,
        "Memory": 1 << 20,
        "PidsLimit": 10,
        "ExtraHosts": ["db:10.0.0.1", "db.local:10.0.0.1"],
        "Dns": ["10.0.0.3", "9.9.9.9"],
        "DnsSearch": ["local"],
        "DnsOptions": ["rotate"],
        "Init": True,
        "ReadonlyRootfs": True,
        "Sysctls": {"net.core.somaxconn": "9"},
        "CapAdd": ["CAP_NET_ADMIN"],
        "Ulimits": [{"Name": "nofile", "Soft": 1, "Hard": 2}],
        "LogConfig": {"Type": "none", "Config": {}},
        "RestartPolicy": {"Name": "no"},
    }
    assert expected.items() <= config.items()
    assert "MemoryReservation" not in config


def test_embedded_resolver_forwards_single_label_names() -> None:
    """The resolver does not forward them if `ndots` is set, and uses the node's options if the container has none."""
    options = create_body(TASK, NODE, ("10.0.0.3",))["HostConfig"]
    assert (options["Dns"], options["DnsOptions"]) == (["10.0.0.3"], ["attempts:2"])
    without_cluster_names = with_container(dns=DNSConfig(options=("ndots:1",)))
    assert host_config(without_cluster_names)["DnsOptions"] == ["ndots:1"]


def test_privileges() -> None:
    options = {
        "Seccomp": {"Mode": "custom", "Profile": base64.b64encode(b'{"x": 1}').decode()},
        "AppArmor": {"Mode": "disabled"},
        "SELinuxContext": {"User": "u", "Level": "s0"},
        "NoNewPrivileges": True,
    }
    assert host_config(with_container(privileges=json.dumps(options)))["SecurityOpt"] == [
        "label=user:u",
        "label=level:s0",
        'seccomp={"x": 1}',
        "apparmor=unconfined",
        "no-new-privileges=true",
    ]


@pytest.mark.parametrize(
    "fields",
    [
        {"privileges": "no json"},
        {"privileges": "[]"},
        {"privileges": '{"Seccomp": {"Mode": "custom", "Profile": "%"}}'},
        {"mounts": (Mount("bind", "/a", "/b", options="{"),)},
        {"secrets": (FileReference("id", "name", "target", uid="root"),)},
    ],
)
def test_invalid_spec_fields_are_rejected(fields: dict[str, object]) -> None:
    with pytest.raises(InvalidArgument):
        create_body(with_container(**fields), NODE)


def test_grace_period() -> None:
    assert TASK.spec.container.effective_stop_grace_period == 10.0
    assert with_container(stop_grace_period=0.0).spec.container.effective_stop_grace_period == 0.0


def test_generic_resources_are_passed_as_environment_variables() -> None:
    task = replace(TASK, assigned_generic_resources=(("gpu", "uuid-1"), ("gpu", "uuid-2"), ("SSD", "3")))
    assert create_body(task, NODE)["Env"] == ["DOCKER_RESOURCE_GPU=uuid-1,uuid-2", "DOCKER_RESOURCE_SSD=3"]
