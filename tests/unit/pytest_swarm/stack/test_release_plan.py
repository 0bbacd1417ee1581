"""What a release changes, in which order, and which service is measured."""

from __future__ import annotations

from typing import Any

import pytest

from pytest_swarm.cluster.compose.compose_files import Merged
from pytest_swarm.cluster.compose.drafts import draft_body, from_draft
from pytest_swarm.cluster.compose.plan import plan_stack
from pytest_swarm.cluster.compose.translation import BadStack
from pytest_swarm.cluster.services.one_shot import exit_of, temporary_spec, with_command
from pytest_swarm.cluster.services.service_spec import replaces_tasks
from pytest_swarm.runtime.waiting import Done, NotYet
from pytest_swarm.stack.preparation import with_new_images
from pytest_swarm.stack.release_plan import (
    Member,
    ReleaseRequest,
    in_dependency_order,
    left_behind,
    main_service,
    new_images,
    parse_command,
    repository_of,
)

MEMBERS = {
    "db": Member("postgres:16"),
    "edge": Member("nginx:1", publishes=True, depends_on=("web",)),
    "fill": Member("shop:1", is_one_shot=True, depends_on=("web",)),
    "migrate": Member("shop:1", is_one_shot=True, depends_on=("db", "inactive")),
    "mailer": Member("shop:1@sha256:aa"),
    "web": Member("shop:1", depends_on=("migrate",)),
}


@pytest.mark.parametrize(
    ("image", "repository"),
    [
        ("shop", "shop"),
        ("docker.io/library/shop:1", "shop"),
        ("localhost:5000/team/shop", "localhost:5000/team/shop"),
        ("localhost:5000/shop:2@sha256:aa", "localhost:5000/shop"),
    ],
)
def test_a_repository_has_no_tag_and_no_digest(image: str, repository: str) -> None:
    assert repository_of(image) == repository


def test_an_image_is_for_every_service_of_its_repository_unless_one_is_named() -> None:
    images = new_images(ReleaseRequest(("shop:2",), {"mailer": "shop:3"}), MEMBERS)

    assert images == {"mailer": "shop:3", "fill": "shop:2", "migrate": "shop:2", "web": "shop:2"}


@pytest.mark.parametrize(
    ("request_", "message"),
    [
        (ReleaseRequest(("shoe:2",)), "no service runs shoe: the stack runs nginx, postgres, shop"),
        (ReleaseRequest(("shop:2", "shop:3")), "names both shop:2 and shop:3"),
        (ReleaseRequest(updates={"api": "shop:2"}), "names api, but the stack has only db, edge, "),
    ],
)
def test_an_image_without_a_clear_service_is_rejected(request_: ReleaseRequest, message: str) -> None:
    with pytest.raises(BadStack, match=message):
        new_images(request_, MEMBERS)


def test_services_that_keep_a_replaced_image_are_found() -> None:
    assert left_behind(MEMBERS, {"web": "shop:2", "fill": "shop:2"}) == ["migrate", "mailer"]
    assert left_behind(MEMBERS, {"web": "shop:1"}) == []


@pytest.mark.parametrize(
    ("other", "is_behind"),
    [
        (Member("shop:1", is_one_shot=True), True),
        (Member("project-migrate:latest", is_one_shot=True, build="."), True),
        (Member("project-seed:latest", is_one_shot=True, build="seed"), False),
        (Member("shop:3", is_one_shot=True), False),
        (Member("shop:1"), False),
    ],
)
def test_a_one_shot_service_is_compared_by_repository_and_build(other: Member, is_behind: bool) -> None:
    members = {"web": Member("shop:2", build="."), "other": other}

    assert bool(left_behind(members, {"web": "shop:3"})) == is_behind


def test_one_shots_follow_their_indirect_dependencies() -> None:
    assert in_dependency_order(["fill", "migrate"], MEMBERS) == ["migrate", "fill"]
    with pytest.raises(BadStack, match="depends_on has a cycle through"):
        in_dependency_order(["fill", "migrate"], MEMBERS | {"db": Member("pg:1", depends_on=("fill",))})


@pytest.mark.parametrize(
    ("request_", "changed", "main"),
    [
        (ReleaseRequest(), ["migrate", "mailer", "web"], "web"),
        (ReleaseRequest(), ["migrate"], "edge"),
        (ReleaseRequest(updates={"mailer": "shop:2"}), ["mailer"], "mailer"),
        (ReleaseRequest(service="mailer"), ["mailer", "web"], "mailer"),
    ],
)
def test_the_changed_service_that_serves_the_requests_is_measured(request_, changed: list[str], main: str) -> None:
    assert main_service(request_, MEMBERS, changed, "") == main


def test_a_migration_command_is_split_like_a_compose_command() -> None:
    assert parse_command("sh -c 'a && b'") == ("sh", "-c", "a && b")
    for command, message in (("a --key hidden && b", "contains &&, but no shell"), ("a 'hidden", "no closing quot")):
        with pytest.raises(BadStack, match=message) as caught:
            parse_command(command)
        assert "hidden" not in str(caught.value)


def test_a_file_declares_one_shots_by_mode_or_by_a_dependency() -> None:
    once = {"image": "shop:1", "deploy": {"restart_policy": {"condition": "on-failure"}}}
    job, forever = {"image": "shop:1", "deploy": {"mode": "global-job"}}, {"image": "shop:1", "restart": "always"}
    services = {"migrate": once, "worker": once, "job": job, "forever": forever}

    plan = plan_stack("shop", Merged({"services": services}, awaited=frozenset(["migrate", "forever"])), "ingress")

    assert plan.one_shots == {"migrate", "job", "forever"}


def test_two_versions_with_one_name_get_two_names_in_the_nodes() -> None:
    def merged(digest: str, context: str) -> Merged:
        return Merged({"services": {"a": {"image": f"shop:1@sha256:{digest}"}, "b": {"build": {"context": context}}}})

    old = plan_stack("shop", merged("aa", "/old"), "ingress")
    new = plan_stack("shop", merged("bb", "/new"), "ingress", previous=old)

    assert (list(old.images), list(new.images)) == (["shop:1", "shop-b:latest"], ["shop:1-bb", "shop-b:latest-new"])
    assert with_new_images(old, ReleaseRequest(("shop:1@sha256:cc",)), old)[1].images == ("shop:1-cc",)


PIN = "node.labels.stands-in-for-the-machine-with-data == true"
PORT = {"Protocol": "tcp", "TargetPort": 80, "PublishedPort": 8080, "PublishMode": "ingress"}
BODY = {"ports": [{"target": 80, "published": 8080}], "deploy": {"replicas": 2}}


def spec(name: str, replicas: int, *constraints: str, **container: Any) -> dict[str, Any]:
    template = {
        "ContainerSpec": {"Image": "shop:1", **container},
        "Networks": [{"Target": "net", "Aliases": [name]}],
        "Placement": {"Constraints": list(constraints)},
    }
    endpoint = {"Mode": "vip", "Ports": [PORT] if replicas else []}
    mode = {"Replicated": {"Replicas": replicas}}
    return {"Name": f"shop_{name}", "TaskTemplate": template, "Mode": mode, "EndpointSpec": endpoint}


def test_a_draft_gets_back_its_name_ports_and_replicas() -> None:
    assert draft_body(BODY) == {"deploy": {"mode": "replicated", "replicas": 0}}
    assert from_draft(spec("draft", 0), "draft", "web", BODY, None) == spec("web", 2)


def test_our_pins_neither_change_a_service_nor_get_lost() -> None:
    old = spec("web", 2, PIN)

    assert from_draft(spec("draft", 0), "draft", "web", BODY, old) is old
    new = from_draft(spec("draft", 0, Env=["A=b"]), "draft", "web", BODY, old)
    assert new["TaskTemplate"]["Placement"] == {"Constraints": [PIN]}
    assert replaces_tasks(old, new)
    assert not replaces_tasks(old, spec("web", 3))


def test_a_migration_gets_no_requests_and_runs_beside_its_data() -> None:
    web = spec("web", 2, Env=["A=b"], Labels={"traefik.enable": "true"}, Mounts=[{"Source": "data"}])

    copy = temporary_spec(with_command(web, ["migrate"], "n2"), "x")

    template = copy["TaskTemplate"]
    assert (copy["EndpointSpec"], template["Networks"]) == ({"Mode": "dnsrr"}, [{"Target": "net"}])
    assert [template["ContainerSpec"][key] for key in ("Args", "Env", "Labels")] == [["migrate"], ["A=b"], {}]
    assert (copy["Mode"], template["Placement"]) == ({"Replicated": {"Replicas": 1}}, {"Constraints": ["node.id==n2"]})


@pytest.mark.parametrize(
    ("states", "expected"),
    [("", None), ("complete", None), ("complete running", None), ("complete complete", ""), ("running failed", "(3)")],
)
def test_a_one_shot_has_ended_when_all_tasks_completed_or_one_failed(states: str, expected: str | None) -> None:
    service = {"Spec": temporary_spec(spec("migrate", 2), "x")}
    task = {"DesiredState": "running", "Spec": service["Spec"]["TaskTemplate"]}
    statuses = [{"State": state, "Err": "(3)"} for state in states.split()]

    found = exit_of(service, [task | {"ID": n, "Slot": n, "Status": each} for n, each in enumerate(statuses, 1)])

    assert isinstance(found, NotYet) if expected is None else found == Done(expected)
