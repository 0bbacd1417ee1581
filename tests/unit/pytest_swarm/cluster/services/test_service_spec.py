"""A deployment as the API's specification of a service."""

from __future__ import annotations

from pytest_swarm.cluster.services.service_spec import (
    Deployment,
    Healthcheck,
    service_spec,
    with_forced_update,
    with_image,
    with_replicas,
)


def test_a_specification_has_the_format_of_the_api() -> None:
    deployment = Deployment(
        image="web:1",
        name="web",
        publish={8080: 80},
        order="start-first",
        delay=1.5,
        monitor=2,
        stop_grace_period=3,
        command=["/run"],
        env={"A": "b"},
        labels={"swarm.drain": "off"},
        healthcheck=Healthcheck(["CMD", "true"]),
    )
    spec = service_spec(deployment)

    assert spec["TaskTemplate"]["ContainerSpec"]["Env"] == ["A=b"]
    assert spec["TaskTemplate"]["ContainerSpec"]["Command"] == ["/run"]
    assert spec["TaskTemplate"]["ContainerSpec"]["StopGracePeriod"] == 3_000_000_000
    assert spec["TaskTemplate"]["ContainerSpec"]["Healthcheck"]["Interval"] == 1_000_000_000
    assert spec["UpdateConfig"] == {
        "Parallelism": 1,
        "Delay": 1_500_000_000,
        "Order": "start-first",
        "FailureAction": "pause",
        "Monitor": 2_000_000_000,
    }
    assert spec["EndpointSpec"]["Ports"] == [
        {"Protocol": "tcp", "PublishedPort": 8080, "TargetPort": 80, "PublishMode": "ingress"}
    ]
    assert spec["EndpointSpec"]["Mode"] == "vip"
    assert spec["Labels"] == {"swarm.drain": "off"}


def test_a_service_can_have_no_virtual_ip() -> None:
    spec = service_spec(Deployment(image="web:1", name="web", endpoint_mode="dnsrr"))

    assert spec["EndpointSpec"] == {"Mode": "dnsrr", "Ports": []}


def test_arguments_are_given_to_the_image_s_own_command() -> None:
    container = service_spec(Deployment(image="web:1", name="web", args=["--port", "80"]))["TaskTemplate"][
        "ContainerSpec"
    ]

    assert container["Args"] == ["--port", "80"]
    assert "Command" not in container


def test_changes_leave_the_original_alone() -> None:
    spec = service_spec(Deployment(image="web:1", name="web"))

    assert with_image(spec, "web:2")["TaskTemplate"]["ContainerSpec"]["Image"] == "web:2"
    assert with_forced_update(with_forced_update(spec))["TaskTemplate"]["ForceUpdate"] == 2
    assert with_replicas(spec, 9)["Mode"] == {"Replicated": {"Replicas": 9}}
    assert spec == service_spec(Deployment(image="web:1", name="web"))
