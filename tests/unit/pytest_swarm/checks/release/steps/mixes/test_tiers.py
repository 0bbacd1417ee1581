"""The role that each changed service has in the mixes."""

from types import SimpleNamespace as Fake

import pytest

from pytest_swarm.checks.release.stages.swarm.call_graph import Call, CallGraph
from pytest_swarm.checks.release.steps.mixes import tiers
from pytest_swarm.checks.release.steps.mixes.tiers import MixableStack
from pytest_swarm.stack.client.versions import CopyFailed

PATH = ("proxy", "web", "api")
SERVERS = (*PATH, "admin", "worker with a port")
GRAPH = CallGraph([Call("proxy", "web", 80), Call("web", "api", 80)], copyable=PATH)


def spec(version, replicas=1):
    return {"Mode": {"Replicated": {"Replicas": replicas}}, "TaskTemplate": {"ContainerSpec": {"Image": version}}}


def service(name, version):
    tasks = [] if name == "one-off" else [{"DesiredState": "running", "Status": {"State": "running"}}]
    return Fake(name=name, inspect=lambda: {"Spec": spec(version)}, tasks=lambda: tasks)


@pytest.fixture
def mixable(monkeypatch):
    def build(*changed, replicated=(), is_held=False, running="new", runs_old=False):
        services = {name: service(name, running) for name in (*PATH, *changed)}
        changes = {
            name: Fake(service=services[name], old_spec=spec("old"), new_spec=spec("new", 1 + (name in replicated)))
            for name in changed
        }
        stack = Fake(
            cluster=None,
            release=Fake(services=services, changes=changes, is_held=is_held),
            load=Fake(entrance=services["proxy"], service=services["web"]),
            observer=lambda _: Fake(roles=Fake(workers={"worker with a port"})),
        )
        return MixableStack(stack, Fake(entrance="proxy", request_path=lambda *_: PATH), GRAPH, runs_old=runs_old)

    monkeypatch.setattr(tiers, "listens", lambda _, own: own.name in SERVERS)
    return build


def test_each_changed_service_has_one_role(mixable):
    stack = mixable(*SERVERS, "worker", "one-off")

    assert (stack.tiers.web, stack.tiers.back_ends) == (("proxy", "web"), ("api",))
    assert (stack.tiers.workers, stack.left_out) == (("worker with a port", "worker"), ["admin"])
    assert stack.tiers.pairs == [("proxy", "web"), ("web", "api")]


def test_a_back_end_behind_unchanged_servers_is_the_web_service(mixable):
    assert mixable("api").tiers == tiers.Tiers(web=("api",), overlapping=[], pairs=[])


@pytest.mark.parametrize(
    ("changed", "settings", "overlapping"),
    [
        (PATH, {"replicated": ["proxy", "api"]}, ["api"]),
        (PATH, {"is_held": True}, ["web", "api"]),
        (["proxy"], {"replicated": ["proxy"]}, ["proxy"]),
    ],
)
def test_the_overlap_of_a_proxy_counts_only_if_no_other_server_changes(mixable, changed, settings, overlapping):
    assert mixable(*changed, **settings).tiers.overlapping == overlapping


@pytest.mark.parametrize(("running", "old", "new"), [("new", {"web"}, set()), ("old", set(), {"web"})])
def test_a_copy_has_the_version_that_the_stack_does_not_run(mixable, running, old, new):
    blueprint = mixable("web", running=running, runs_old=running == "old").blueprint("a copy", other=["web"])

    assert (set(blueprint.old), set(blueprint.new)) == (old, new)


@pytest.mark.parametrize(("running", "runs_old"), [("third", False), ("old", False), ("new", True)])
def test_a_service_that_the_test_has_changed_again_is_not_mixed(mixable, running, runs_old):
    with pytest.raises(CopyFailed, match="the test has changed web again"):
        mixable("web", running=running, runs_old=runs_old)
