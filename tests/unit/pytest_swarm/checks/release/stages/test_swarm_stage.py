"""Which copies the stage makes for a blueprint, and when it removes them."""

import contextlib
from types import SimpleNamespace as Fake

import pytest

from pytest_swarm.checks.release.stages.swarm import stage
from pytest_swarm.checks.release.stages.swarm.blueprint import Blueprint
from pytest_swarm.stack.client.versions import CopyFailed

OLD_WEB = Blueprint("a copy of web", ("proxy", "web"), old=frozenset({"web"}))
WITH_WORKER = Blueprint("a copy of web", ("proxy", "web"), ("worker",), old=frozenset({"web", "worker"}))


def spec(name, version):
    return {"Name": f"shop_{name}", "version": version}


def versions(specs):
    return " ".join(each["version"] for each in specs.values())


@pytest.fixture
def events():
    return []


@pytest.fixture
def swarm_stage(monkeypatch, events):
    class Servers:
        address = "copy:80"

        def __init__(self, _cluster, _label, _services, specs, changed, _workload):
            self.ids = {name: f"id of {name}" for name in specs}
            self.changed = changed
            self.start = lambda: events.append(f"start {versions(specs)}")
            self.close = lambda: events.append("close")

    def workers(word):
        @contextlib.contextmanager
        def running(specs):
            events.append(f"{word} {versions(specs)}")
            try:
                yield dict.fromkeys(specs, "id")
            finally:
                events.append("resume")

        return running

    def taking_over(_cluster, _release, _jobs, specs, _suffix):
        return Fake(ids=dict.fromkeys(specs, "id"), running=lambda: workers("take over")(specs))

    def service(name):
        return Fake(name=f"shop_{name}", inspect=lambda: {"Spec": spec(name, "live")})

    monkeypatch.setattr(stage, "SwarmCopy", Servers)
    monkeypatch.setattr(stage, "WorkerCopies", taking_over)
    monkeypatch.setattr(stage, "sharing_jobs", lambda _cluster, _release, specs: workers("share")(specs))
    monkeypatch.setattr(stage.SwarmStage, "_await", lambda *_: events.append("ready"))
    services = {name: service(name) for name in ("proxy", "web", "worker")}
    changes = {name: Fake(old_spec=spec(name, "old"), new_spec=spec(name, "new")) for name in ("web", "worker")}
    return stage.SwarmStage(None, Fake(services=services, changes=changes, added={}), services["proxy"], None)


def test_an_empty_blueprint_is_the_stack_itself(swarm_stage, events):
    with swarm_stage.enter(Blueprint()) as site:
        site.check()

    assert (site.address, events) == ("", [])


@pytest.mark.parametrize(("jobs", "word"), [(object(), "take over"), (None, "share")])
def test_the_workers_run_only_while_the_servers_are_ready(swarm_stage, events, jobs, word):
    with swarm_stage.enter(WITH_WORKER, jobs) as site:
        assert site.service_ids == {"proxy": "id of shop_proxy", "web": "id of shop_web", "worker": "id"}
        assert site.servers.changed == ["shop_web"]

    assert events == ["start live old", "ready", f"{word} old", "resume", "close"]


def test_prepared_and_kept_servers_start_once(swarm_stage, events):
    swarm_stage.prepare(OLD_WEB)
    with swarm_stage.enter(WITH_WORKER, object(), keep=True):
        pass
    with swarm_stage.enter(OLD_WEB):
        pass
    swarm_stage.clear()

    assert events == ["start live old", "ready", "take over old", "resume", "close"]


def test_another_version_does_not_get_the_prepared_servers(swarm_stage, events):
    swarm_stage.prepare(OLD_WEB)
    with swarm_stage.enter(Blueprint(OLD_WEB.label, OLD_WEB.servers, new=OLD_WEB.old)):
        pass
    swarm_stage.clear()

    assert events == ["start live old", "start live new", "ready", "close", "close"]


def test_servers_that_have_failed_are_not_kept(swarm_stage, events):
    with pytest.raises(CopyFailed), swarm_stage.enter(OLD_WEB, keep=True):
        raise CopyFailed("web exited")

    assert events[-1] == "close"


def test_an_entrance_outside_the_stack_is_refused(swarm_stage):
    with pytest.raises(CopyFailed, match="edge cannot be copied"):
        swarm_stage.prepare(Blueprint("a copy of web", ("edge", "web")))
