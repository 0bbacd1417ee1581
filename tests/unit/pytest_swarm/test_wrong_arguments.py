"""Every public method gets wrong types and sizes. It must work or raise a documented error, quickly and cheaply."""

from __future__ import annotations

import contextlib
import datetime
import inspect
import itertools
import json
import math
import random
import resource
import time
from pathlib import Path
from types import SimpleNamespace

import pytest

import pytest_swarm
from pytest_swarm import BadArgument, Cluster, Healthcheck, Load, Service, Stack, Watch
from pytest_swarm.analysis.load_settings.keywords import LoadOptions, RequestOptions
from pytest_swarm.checks.registry import checks_for
from pytest_swarm.cluster.compose import service_keywords
from pytest_swarm.cluster.engines import Orchestrator
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.service_options import ServiceOptions
from pytest_swarm.cluster.services.service_spec import Deployment, service_spec
from pytest_swarm.measure.series import Series
from pytest_swarm.plugin.watch import WatchKeywords
from pytest_swarm.runtime.progress import Progress

DOCUMENTED = tuple(
    found for name in pytest_swarm.__all__ if issubclass(found := getattr(pytest_swarm, name), Exception)
)
LONG = "x" * 2_000_000
VALUES = [
    *(None, True, False, 0, -1, 3, 70_000, 10**30, 10**5000, 0.5, -0.5, 1e300, math.nan, math.inf, 1j),
    *(
        "",
        " ",
        "30s",
        "n1",
        "web",
        "/",
        "a b 'c",
        "a\x00b",
        "\udc80",
        "é",
        "{x}",
        "A=1",
        "9" * 5000,
        LONG,
        "a " * 400_000,
    ),
    *(b"bytes", Path(), Path("/absent/file"), Path(LONG), datetime.timedelta(seconds=2), object(), dict),
    *([], [None], [1, 2], ["a", "b"], [["a"]], [10**5000], ["a"] * 100_000, [LONG[:900_000]] * 5000, range(10**12)),
    *({}, {"a": "b"}, {"a": None}, {1: 2}, {None: None}, {"a": {"b": []}}, {"test": 5}, {"a": LONG}, {"a"}),
    itertools.count(),
]


class Accepted(BaseException):
    """The arguments were accepted, and the method went on to use the engine."""


def accept(*arguments: object, **keywords: object) -> None:
    raise Accepted


class Engine:
    """Answers lookups, and ends a call at its first change."""

    base_url, api_version, timeout = "http://manager", "1.45", 1.0

    def inspect_service(self, identity: str) -> dict:
        spec = service_spec(Deployment("app:1", "web"))
        return {"ID": identity, "Version": {"Index": 1}, "Spec": spec, "PreviousSpec": spec}

    def inspect_image(self, image: str) -> dict:
        return {"RootFS": {}}

    def networks(self) -> list:
        return [{"Name": "web", "Id": "id", "Scope": "swarm"}]

    def tasks(self, filters: object = None) -> list:
        return []

    def post(self, url: str, **request: object) -> None:
        json.dumps(request, allow_nan=False)
        raise Accepted

    def __getattr__(self, name: str) -> object:
        return accept


class OfflineNode(Node):
    name, address, is_down = "n1", "127.0.0.1", False
    client = SimpleNamespace(api=Engine(), images=SimpleNamespace(get=str))  # it has every image

    def __init__(self) -> None:
        pass

    __getattr__ = accept
    __hash__ = object.__hash__


@pytest.fixture
def subjects(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> dict[str, object]:
    monkeypatch.setattr("pytest_swarm.cluster.services.observer.TaskObserver.start", lambda self: None)
    monkeypatch.setattr(
        "pytest_swarm.cluster.services.observer.TaskObserver.follow", lambda self: contextlib.nullcontext()
    )
    for name in (
        "cluster.services.service.wait_until",
        "cluster.services.waits.wait_until",
        "cluster.manager_methods.wait_until",
        "checks.shutdown.explicit._check_running_version",
    ):
        monkeypatch.setattr(f"pytest_swarm.{name}", accept)
    monkeypatch.setattr(service_keywords, "normalize", accept)
    monkeypatch.setattr("pytest_swarm.cluster.faults.faults.Faults.begin", accept)
    for name in ("project.resolve", "project.built_versions", "selected.outline"):
        monkeypatch.setattr(f"pytest_swarm.stack.{name}", accept)
    monkeypatch.setattr("pytest_swarm.cluster.images.services.build_image", accept)
    host = SimpleNamespace(images=Engine())
    owner = SimpleNamespace(run="run")
    plan = SimpleNamespace(host=host, owner=owner, directory=tmp_path, engine=Orchestrator(), image="", managers=1)
    plan.unpacked = None
    plan.shares_layers = False
    plan.host_ports = ()
    network = SimpleNamespace(attrs={"IPAM": {"Config": [{"Gateway": "127.0.0.1"}]}})
    booted = SimpleNamespace(nodes=(OfflineNode(),), network=network, times=None, docker_version="")
    booted.link, booted.close = None, None
    monkeypatch.setattr("pytest_swarm.cluster.local.guard_addresses", lambda *_: contextlib.nullcontext())
    cluster = Cluster(plan, booted, Progress(None))
    cluster._manager_client = OfflineNode.client
    service = Service(cluster, "id", Deployment("app:1", "web", publish={8080: 8080}))
    return {
        "swarm": cluster,
        "service": service,
        "stack": Stack("shop", {"web": service}),
        "load": Load(Series(cluster, accept, checks_for)),
        "watch": Watch(accept, SimpleNamespace(), contextlib.ExitStack()),
    }


METHODS = {
    "swarm": """deploy create_network deploy_stack service dns node node_of client load_images drain activate kill_task
        kill restart pause resume kill_engine skew_clock partition isolate drop wait_for_leader failover_seconds""",
    "service": "update rollback scale check_shutdown reconfigure wait_converged last_words",
    "stack": "release prepare_release",
    "load": "__call__",
    "watch": "__call__",
}
SETTINGS = {
    "deploy": ServiceOptions,
    "update": ServiceOptions,
    "check_shutdown": RequestOptions,
    "load": LoadOptions,
    "watch": WatchKeywords,
}


def valid_arguments(method, service: Service) -> dict[str, object]:
    task = {"ID": "a", "DesiredState": "shutdown", "Status": {"State": "failed"}}
    known = {
        "image": "app:2",
        "url": "http://127.0.0.1:9/",
        "service": service,
        "seconds": 1,
        "percent": 5,
        "change": dict,
    }
    known |= {"images": {}, "replicas": 1, "task": task, "fault": SimpleNamespace(), "network": "web"}
    parameters = inspect.signature(method).parameters.values()
    required = [one.name for one in parameters if one.default is one.empty and "VAR" not in one.kind.name]
    return {name: known.get(name, "n1") for name in required}


@pytest.mark.integration
@pytest.mark.parametrize(
    ("subject", "name"), [(subject, name) for subject in METHODS for name in METHODS[subject].split()]
)
def test_a_call_works_or_raises_a_documented_error(subjects: dict, subject: str, name: str) -> None:
    method = getattr(subjects[subject], name)
    valid = valid_arguments(method, subjects["service"])
    parameters = inspect.signature(method).parameters
    settings = SETTINGS.get(name) or SETTINGS.get(subject) or dict
    keywords = [*parameters.keys() - {"settings", "request", "files"}, *getattr(settings, "__annotations__", ())]
    chance = random.Random(128)
    calls = [{keyword: value} for keyword in sorted(keywords) for value in VALUES]
    calls += [{chance.choice(sorted(keywords)): chance.choice(VALUES) for _ in range(3)} for _ in range(50)]
    peak_before = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    problems = {}

    for call in calls:
        began = time.thread_time()
        try:
            files = call.values() if "files" in parameters else ()
            with contextlib.suppress(Accepted, *DOCUMENTED):
                method(*files, **{**valid, **call})
        except Exception as error:  # noqa: BLE001 - all are listed below
            problems[f"{type(error).__name__}: {str(error)[:80]}"] = [(key, type(value)) for key, value in call.items()]
        if time.thread_time() - began > 1:
            problems["slow"] = list(call)

    assert problems == {}
    assert resource.getrusage(resource.RUSAGE_SELF).ru_maxrss - peak_before < 300_000


def test_a_healthcheck_works_or_raises_a_documented_error() -> None:
    for keyword, value in itertools.product(Healthcheck.__annotations__, VALUES):
        with contextlib.suppress(BadArgument):
            healthcheck = Healthcheck(**{"test": "true", keyword: value})
            json.dumps(service_spec(Deployment("app:1", "web", healthcheck=healthcheck)), allow_nan=False)


@pytest.mark.parametrize(
    ("subject", "name", "keywords", "advice"),
    [
        ("swarm", "deploy", {"image": "app:1", "replica": 2}, "did you mean replicas?"),
        ("swarm", "deploy", {"image": "app:1", "environment": {}}, "use env"),
        ("swarm", "deploy", {"image": "app:1", "networks": "absent"}, "networks has 'absent'"),
        ("swarm", "kill", {"node": "n1", "limt": 2}, "did you mean limit?"),
        ("swarm", "drain", {"name": "n1", "timeout": "soon"}, "timeout is 'soon'"),
        ("service", "update", {"replicas": 2}, "use scale()"),
        ("service", "update", {"env": {"PASSWORD": ["hunter2"]}}, "env has the type list"),
        ("load", "__call__", {"service": "web", "rat": 20}, "did you mean rate?"),
        ("load", "__call__", {"service": "web", "targets": "all"}, "all-nodes"),
        ("watch", "__call__", {"url": "http://127.0.0.1:9/", "ratee": 20}, "did you mean rate?"),
    ],
)
def test_the_error_says_what_to_write(subjects: dict, subject: str, name: str, keywords: dict, advice: str) -> None:
    with pytest.raises(DOCUMENTED) as raised:
        getattr(subjects[subject], name)(**keywords)

    assert advice in str(raised.value)
    assert "hunter2" not in str(raised.value)
