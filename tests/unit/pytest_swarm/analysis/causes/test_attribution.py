"""A loss belongs to the service on its path that explains it."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import replace

import pytest

from pytest_swarm.analysis.causes.causes import Cause, LossCause, ServiceFacts, find_causes
from pytest_swarm.analysis.causes.proxies import NGINX
from pytest_swarm.analysis.causes.proxy_config import Routing
from pytest_swarm.analysis.causes.service_facts import StaleAddress
from pytest_swarm.analysis.causes.upstream_errors import Failure, UpstreamError
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.phases import Operation, split_into_phases
from pytest_swarm.analysis.task_lifetimes import TaskLifetime
from tests.unit.pytest_swarm.analysis.losses import UPDATE
from tests.unit.pytest_swarm.books import record

BEHIND = ServiceFacts(1, "stop-first", False, is_proxied=True, is_measured=False, routing=Routing(finds_tasks=False))
STACK = {
    "web": replace(BEHIND, is_measured=True, proxy=NGINX, caller="edge", callees=frozenset({"api"})),
    "edge": replace(BEHIND, is_entrance=True, is_proxy=True, callees=frozenset({"web"})),
    "api": replace(BEHIND, caller="web", own_ports=frozenset({9000})),
    "worker": replace(BEHIND, callees=frozenset({"api"})),
}
STEADY = [TaskLifetime(1, 0.0, math.inf)]
DOWN = {"tasks": [TaskLifetime(1, 0.0, 25.0), TaskLifetime(1, 30.0, math.inf)]}
STARTING = {"tasks": [*STEADY, TaskLifetime(2, 26.5, math.inf)]}
STARTED_EARLIER = {"tasks": [*STEADY, TaskLifetime(2, 21.0, math.inf)]}
STOPPING = {"tasks": [*STEADY, TaskLifetime(2, 0.0, 27.1)]}
HEALTHY = {"has_healthcheck": True}
REFUSAL = {"upstream_errors": [UpstreamError(27.1, Failure.NOT_CONNECTED)]}
NAMED = {"upstream_errors": [UpstreamError(27.1, Failure.NOT_CONNECTED, "10.0.0.2", "refused for hunter2")]}
SLOW = {"upstream_errors": [UpstreamError(27.1, Failure.NO_RESPONSE, "10.0.0.2")]}
OK = "answered"
GONE = "only-replica-stopped"


def causes_of(
    requests: Sequence[tuple] = ((27.0, 500),),
    port: int = 80,
    operations: Sequence[Operation] = (UPDATE,),
    replayed: dict | None = None,
    **changes: dict,
) -> Sequence[LossCause]:
    """Each request has a time, a class or a status, and optionally a path. `changes` has facts and tasks by service."""
    records = []
    for number, (at, outcome, *path) in enumerate([(1.0, OK), *requests, (70.0, OK)]):
        status = outcome if isinstance(outcome, int) else None
        request = record(number, "http-error" if status else outcome, at=at, seconds=0.1)
        records.append(replace(request, status=status, target=f"n1:{port}", path="".join(path) or "/", stage="done"))
    ledger = balance(records, [], split_into_phases(0.0, 99.0, operations), len(records))
    services = []
    for name, facts in STACK.items():
        own = dict(changes.get(name, {}))
        tasks = [replace(task, task=f"{name}{number}") for number, task in enumerate(own.pop("tasks", STEADY))]
        services.append((tasks, replace(facts, name=name, **own)))
    return find_causes(replace(ledger, untouched_until=10.0), *services[0], replayed, others=services[1:])


def blamed(scene: dict) -> str:
    found = [cause for first in causes_of(**scene) for cause in (first, *first.hidden)]
    return ", ".join(f"{cause.count} {cause.service or 'web'} {cause.code}" for cause in found)


def at_27(outcome: str | int, *later: tuple) -> dict:
    return {"requests": [(27.0, outcome), *later]}


CASES = {
    "behind two others": ({"api": DOWN}, f"1 api {GONE}"),
    "down outweighs starting": ({"api": DOWN, "web": STARTING}, f"1 api {GONE}"),
    "a worker": ({"worker": DOWN}, "1 web unknown"),
    "both down": ({"web": DOWN, "api": DOWN, "worker": DOWN}, f"1 web {GONE}, 0 api {GONE}"),
    "served without it": ({"api": DOWN} | at_27(500, (28.0, OK)), "1 web unknown"),
    "a cache hit": ({"api": DOWN | NAMED} | at_27(500, (28.0, OK)), f"1 api {GONE}"),
    "its own port": ({"web": DOWN, "api": DOWN, "port": 9000} | at_27("refused"), f"1 api {GONE}"),
    "unknown at its own port": ({"web": DOWN, "port": 9000}, "1 api unknown"),
    "the proxy too": ({"edge": DOWN, "web": DOWN} | at_27("refused"), f"1 edge proxy-down, 0 web {GONE}"),
    "refused by a new proxy": (
        {"edge": STARTING, "web": DOWN} | at_27("refused"),
        f"1 edge not-listening, 0 web {GONE}",
    ),
    "cut by the proxy": ({"edge": STOPPING, "web": STOPPING} | at_27("reset"), "1 edge stopped-in-flight"),
    "cut behind the proxy": ({"web": STOPPING} | at_27("reset"), "1 web stopped-in-flight"),
    "passed on by a new proxy": ({"edge": STARTING, "api": STARTING}, "1 api not-ready"),
    "a new proxy without routes": ({"edge": STARTING} | at_27(404), "1 edge not-ready"),
    "named": ({"web": STARTING | NAMED, "api": DOWN} | at_27(502), f"1 web not-listening, 0 api {GONE}"),
    "named, but unchanged": ({"web": NAMED, "api": DOWN} | at_27(502), f"1 api {GONE}"),
    "logged": ({"web": STARTING, "api": STARTING | REFUSAL}, "1 api not-listening"),
    "the later start": ({"web": STARTED_EARLIER, "api": STARTING}, "1 api not-ready"),
    "one healthcheck": ({"web": STARTING | HEALTHY, "api": STARTING}, "1 api not-ready"),
    "a weak healthcheck": ({"api": STARTING | HEALTHY}, "1 api healthy-too-early"),
    "no healthcheck": ({"web": STARTING, "api": STARTING}, "1 web not-ready, 0 api not-ready"),
    "no operation": ({"api": DOWN, "operations": []}, f"1 api {GONE}"),
    "a line about no task": (
        {"web": STARTING, "api": {"tasks": [*STEADY, TaskLifetime(2, 0.0, 21.0)]} | REFUSAL},
        "1 web not-ready",
    ),
    "unchanged": ({"api": {"upstream_errors": [UpstreamError(27.1, Failure.NO_UPSTREAM)]}}, "1 web unknown"),
    "waits for another": ({"web": STARTING | SLOW, "api": DOWN} | at_27(504), f"1 api {GONE}"),
    "a stale caller": (
        {"web": STARTING, "api": STOPPING | {"stale_addresses": [StaleAddress("web", "api", 26, 30)]}},
        "1 api stale-address",
    ),
    "a fault": ({"api": DOWN, "operations": [replace(UPDATE, is_fault=True)]}, "1 web injected-fault"),
    "replayed": ({"replayed": {("GET", "/", 500): Cause.VERSIONS_CLASH}}, "1 web incompatible-versions"),
    "before the change": ({"requests": [(5.0, 500)]}, ""),
    "outlasts the update": ({"web": STARTING} | at_27(500, (45.0, 500)), "2 web not-ready"),
    "another route works": ({"web": STARTING} | at_27(500, (35.0, OK, "/a"), (45.0, 500)), "2 web not-ready"),
    "another replica works": ({"web": STARTING} | at_27(500, (39.5, 500), (40.0, OK), (41.0, 500)), "3 web not-ready"),
    "a second outage": (
        {"web": STARTING} | at_27(500, (35.0, OK), (36.0, OK, "/a"), (45.0, 500)),
        "1 web not-ready, 1 web service-failure",
    ),
    "then a crash": (
        {"web": {"tasks": [*STEADY, TaskLifetime(2, 26.5, 45.0, has_failed=True)]}} | at_27(500, (45.0, 500)),
        "1 web not-ready, 1 web service-failure",
    ),
    "then down": (
        {"web": STARTED_EARLIER, "api": DOWN, "requests": [(22.0, 500), (27.0, 500)]},
        f"1 web not-ready, 1 api {GONE}",
    ),
    "a stop does not last": (
        {"web": STOPPING} | at_27("reset", (35.0, "reset")),
        "1 web stopped-in-flight, 1 web unknown",
    ),
    "down, then not listening": ({"web": DOWN} | at_27(502, (31.0, "reset")), f"2 web {GONE}"),
}


@pytest.mark.parametrize(("scene", "expected"), CASES.values(), ids=CASES)
def test_a_loss_belongs_to_the_service_that_explains_it(scene: dict, expected: str) -> None:
    assert blamed(scene) == expected


def test_a_tie_names_both_faults_and_what_would_decide() -> None:
    (cause,) = causes_of(web=STARTING | HEALTHY, api=STARTING | HEALTHY)

    # Nothing shows which task had the request, so the title names no mechanism.
    early = "requests got errors just after a new task had started"
    assert str(cause).startswith(f"1 lost because either at web, {early}, or at api, {early}.")
    assert "update web and api one at a time" in dict(cause.evidence)["decide"]


def test_a_loss_that_a_reported_fault_explains_is_no_second_problem() -> None:
    changes = {"web": STARTED_EARLIER, "api": STARTING}

    assert blamed(changes | {"requests": [(27.0, 500)]}) == "1 api not-ready"
    assert blamed(changes | {"requests": [(21.5, 500), (27.0, 500)]}) == "2 web not-ready"


def test_the_fix_names_its_service_and_the_quote_is_masked() -> None:
    (cause,) = causes_of(api=DOWN | NAMED | {"redact": lambda text: text.replace("hunter2", "*")})

    assert cause.config.startswith("# in the service api\ndeploy:")
    assert cause.evidence == (("log", "web: refused for *"),)


def test_an_unknown_cause_shows_the_tasks_and_the_logs_of_that_moment() -> None:
    (cause,) = causes_of(api={"log": [(5.0, "earlier"), (27.0, "cache is cold"), (29.0, "later")]})

    assert cause.evidence[-2:] == (
        ("tasks", "api, at the first loss: task 1 running for 27.1 s"),
        ("log", "api: cache is cold"),
    )


def test_beside_an_error_no_ordinary_line_of_another_service_is_quoted() -> None:
    access = {"log": [(27.0, '"GET / HTTP/1.1" 200 935')]}

    (cause,) = causes_of(edge=access, api={"log": [(27.0, "IndexError: 12")]})

    assert [text for label, text in cause.evidence if label == "log"] == ["api: IndexError: 12"]


def test_one_loss_of_a_second_fault_is_found_among_many_of_the_first():
    errors = [(25.0 + number / 200, 500) for number in range(1000)]
    scene = {"requests": [*errors, (27.001, "reset")], "api": DOWN, "edge": STOPPING}

    found = [(cause.count, cause.service, cause.cause) for cause in causes_of(**scene)]

    assert found == [(1000, "api", Cause.ONE_REPLICA), (1, "edge", Cause.STOPPED_BUSY)]
