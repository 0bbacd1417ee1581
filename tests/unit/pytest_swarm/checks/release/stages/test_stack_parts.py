"""The parts of a stack that an experiment can replace with fresh ones."""

from types import SimpleNamespace as Fake

import pytest

from pytest_swarm.analysis.audits.release.experiments import Part, PartKind
from pytest_swarm.checks.release.stages.swarm import parts
from pytest_swarm.checks.release.stages.swarm.call_graph import Call, CallGraph

RUNNING = {"DesiredState": "running", "Status": {"State": "running"}}
PORTS = {"db": {5432}, "pooler": {6432}, "cache": {6379}}
VOLUMES = {"web": ["uploads", "static"], "thumbnails": ["uploads"], "collect": ["static"], "db": ["data"]}
NAMES = (*PORTS, "web", "worker", "thumbnails", "metrics", "collect")
GRAPH = CallGraph([Call("web", "pooler", 6432)], {"db", "cache"}, {"web", "worker", "thumbnails", "metrics", "pooler"})


def service(name):
    mounts = [{"Type": "volume", "Source": f"shop_{volume}"} for volume in VOLUMES.get(name, ())]
    mounts += [{"Type": "bind", "Source": "/srv/files", "Target": "/files"}] if name == "web" else []
    details = {"CreatedAt": "2026-01-01T00:00:00Z", "Spec": {"TaskTemplate": {"ContainerSpec": {"Mounts": mounts}}}}
    tasks = [] if name == "collect" else [RUNNING]
    return Fake(id=name, name=f"shop_{name}", deployment=Fake(stack="shop"), inspect=lambda: details, tasks=tasks.copy)


@pytest.fixture
def find(monkeypatch):
    def run(search="."):
        """`search` is the output of the search for written files in a bind mount."""
        monkeypatch.setattr(parts, "run_script", lambda *_: search)
        swarm = Fake(stack_facts={"shop": Fake(own_services={"web", "worker"})})
        services = {name: service(name) for name in NAMES}
        release = Fake(services=services, changes={}, added={}, migrations=[], main="web", swarm=swarm)
        return parts.find_parts(release, GRAPH, "web", workers=["worker"], with_schema=["db"])

    recent = Fake(
        ports_of=lambda store: PORTS[store.id],
        callers_of=lambda store: [{"ServiceID": "pooler" if store.id == "db" else "web"}],
    )
    monkeypatch.setattr(parts, "RecentConnections", lambda _: recent)
    monkeypatch.setattr(parts, "has_run_once", lambda _, tasks: not tasks)
    return run


def test_a_private_stack_has_the_workers_and_the_services_that_share_a_volume(find):
    found = find()

    assert (found.servers, found.helpers, found.one_shots) == (["web"], ["worker", "thumbnails"], ["collect"])
    assert (set(found.store_ports), found.inner_stores) == ({"db", "pooler", "cache"}, ["db"])


def test_the_parts_that_work_empty_come_before_those_that_need_a_set_up(find):
    sources = find().sources

    needs_setup = [part.needs_setup for part in sources]
    assert needs_setup == sorted(needs_setup)
    assert sources[Part(PartKind.STORE, "cache")] == []
    assert sources[Part(PartKind.VOLUME, "uploads")] == ["shop_uploads"]
    assert sources[Part(PartKind.STORE, "db", needs_setup=True)] == ["shop_data"]
    assert sources[Part(PartKind.VOLUME, "static", needs_setup=True)] == ["shop_static"]


@pytest.mark.parametrize(("search", "is_part"), [(".\n", False), ("written\n.\n", True), ("", True)])
def test_a_bind_mount_is_a_part_unless_it_is_known_to_be_unwritten(find, search, is_part):
    assert (Part(PartKind.VOLUME, "at /files of web") in find(search).sources) is is_part
