"""Each rule has a scene that fires it, and a near miss for each of its conditions. A mutation run enforces that."""

from __future__ import annotations

import dataclasses
import math
from collections.abc import Sequence
from dataclasses import replace
from types import ModuleType

import pytest

from pytest_swarm.analysis.causes import cause_rules, circumstances
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.proxies import NGINX, TRAEFIK
from pytest_swarm.analysis.causes.service_facts import StaleAddress, TaskFacts
from pytest_swarm.analysis.connection_tracking import TaskPlace
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.phases import Operation, Replacement, split_into_phases
from pytest_swarm.analysis.task_lifetimes import TaskLifetime
from swarm_loadgen.record import Shape
from tests.mutations import mutants
from tests.unit.pytest_swarm.analysis.losses import TWO, UPDATE
from tests.unit.pytest_swarm.books import received, record

OLD = TaskLifetime(1, 0.0, 25.0, task="old")
NEW = TaskLifetime(1, 26.0, math.inf, task="new")
OTHER = TaskLifetime(2, 0.0, math.inf, task="other")
CRASHED = replace(OLD, has_failed=True)
WITHDRAWN = replace(OLD, stop_requested=22.0, finished=35.0)
FAULT = Operation("n2 paused", 20.0, 40.0, is_fault=True)
MIGRATION = Operation("migration", 20.0, 40.0)
REFUSED = {"outcome": "refused", "stage": "connect"}


@dataclasses.dataclass(frozen=True)
class Scene:
    """One lost request. By default, an update from 20 s to 40 s replaces one of two tasks at 25 s."""

    at: float = 28.0
    seconds: float = 0.5
    outcome: str | int = "reset"
    """A request class, or a status."""
    stage: str = "head"
    status: int | None = None
    task: str = ""
    reused: bool = False
    log: Sequence[int] = ()
    """The requests in the service's log: 0 is the lost one."""
    others: Sequence[tuple[float, str, str | int]] = ((1.0, "", "answered"), (70.0, "", "answered"))
    """The time, the task and the outcome of each further request."""
    tasks: Sequence[TaskLifetime] = (OLD, NEW, OTHER)
    operations: Sequence[Operation] = (UPDATE,)
    skew: Cause | None = None
    users_started: float | None = None
    shape: Shape | None = None


def loss_in(settings: dict, module: ModuleType = circumstances) -> circumstances.Loss:
    """The settings are fields of `Scene` and of `ServiceFacts`."""
    scene = Scene(**{name: value for name, value in settings.items() if name in Scene.__annotations__})
    facts = replace(TWO, **{name: value for name, value in settings.items() if name not in Scene.__annotations__})
    records = []
    led_to = {}
    for number, (at, task, outcome) in enumerate([(scene.at, scene.task, scene.outcome), *scene.others]):
        status = outcome if isinstance(outcome, int) else None
        request = record(number, "http-error" if status else outcome, at=at, seconds=0.1 if number else scene.seconds)
        records.append(replace(request, status=status))
        if task:
            led_to[request.request_id] = TaskPlace(f"web.1.{task}", "n1", "shop:1", frozenset(), 0.0)
    records[0] = replace(records[0], stage=scene.stage, reused=scene.reused, status=scene.status or records[0].status)
    records[0].shape = scene.shape
    events = [received(number, task=f"web.1.{scene.task if number == 0 else 'x'}") for number in scene.log]
    ledger = balance(records, events, split_into_phases(0.0, 99.0, scene.operations), len(records), led_to)
    ledger = replace(ledger, users_started=scene.users_started)
    lost_id = records[0].request_id
    run = module.Circumstances(ledger, scene.tasks, facts, {lost_id: scene.skew})
    return module.Loss(next(entry for entry in ledger.entries if entry.record.request_id == lost_id), run)


CASES = {}


def rule(name: str, fires: dict, cause: Cause, **variants: dict) -> None:
    """Each variant changes the scene that `fires` the rule. It has no cause, unless it names one."""
    CASES[f"{name}-fires"] = (name, fires, cause)
    for variant, changes in variants.items():
        settings = fires | changes
        CASES[f"{name}-{variant}"] = (name, settings, settings.pop("cause", None))


NEW_SERVES = [(32.0, "new", "answered")]
BOTH_SERVE = [(1.0, "old", "answered"), *NEW_SERVES]

rule("cause_of", REFUSED, Cause.NOT_LISTENING, no_rule={"at": 21.0, "cause": Cause.UNEXPLAINED})
rule(
    "rejected_by_application",
    {"outcome": 404, "users_started": 0.0},
    Cause.REJECTED,
    built_in_load={"users_started": None},
    server_error={"outcome": 500},
    truncated={"outcome": "truncated", "status": 404},
    only_new_version={"skew": Cause.NEW_VERSION_BROKEN, "cause": Cause.NEW_VERSION_BROKEN},
    of_traefik={"proxy": TRAEFIK, "shape": Shape(first_words="404 page not found")},
    behind_traefik={"proxy": TRAEFIK, "cause": Cause.REJECTED},
    of_go={"shape": Shape(first_words="404 page not found"), "cause": Cause.REJECTED},
)
rule(
    "route_hangs",
    {"outcome": "timed-out", "others": [(1.0, "", "answered")]},
    Cause.HANGS,
    reset={"outcome": "reset"},
    connecting={"stage": "connect"},
    proxied={"is_proxied": True},
    at_a_stop={"at": 24.8},
    recovers={"others": NEW_SERVES},
)
rule("at_another_service", {"other_ports": {8080}}, Cause.UNEXPLAINED, own_port={"other_ports": {80}})
rule("node_died", {"operations": [replace(FAULT, killed=("n2",))]}, Cause.NODE_DIED, alive={"operations": [FAULT]})
rule(
    "stale_address",
    {"stale_addresses": [StaleAddress("web", "api", 24.0, 35.0)]},
    Cause.STALE_ADDRESS,
    fault={"operations": [FAULT]},
    refused=REFUSED,
    error_of_proxy={"is_proxied": True, "outcome": 502},
    error_of_caller={"is_proxied": True, "outcome": 500, "cause": Cause.STALE_ADDRESS},
    earlier={"at": 22.0},
    after_a_success={"at": 71.0},
)
rule(
    "errors_until_first_success",
    {"outcome": 502, "task": "new", "skew": Cause.OWN_FAILURE, "others": NEW_SERVES},
    Cause.NOT_READY,
    no_pattern={"skew": Cause.UNEXPLAINED, "cause": Cause.NOT_READY},
    fault={"operations": [FAULT]},
    version_skew={"skew": Cause.NEW_VERSION_TOO_EARLY},
    outage={"others": [*BOTH_SERVE, (21.0, "old", 500)]},
    error_at_a_stop={"others": [*BOTH_SERVE, (24.8, "old", 500)], "cause": Cause.NOT_READY},
    unrelated_reset={"others": [*BOTH_SERVE, (21.0, "old", "reset")], "cause": Cause.NOT_READY},
    never_serves={"others": []},
    unknown_task={"task": ""},
)
rule(
    "version_skew",
    {"skew": Cause.UNEXPLAINED},
    Cause.UNEXPLAINED,
    no_pattern={"skew": None},
    fault={"operations": [FAULT]},
    migration={"operations": [MIGRATION], "cause": Cause.DURING_MIGRATION},
    known_in_migration={"operations": [MIGRATION], "skew": Cause.OWN_FAILURE, "cause": Cause.OWN_FAILURE},
)
rule(
    "task_crashed",
    {"at": 24.8, "tasks": [CRASHED, NEW, OTHER]},
    Cause.OWN_FAILURE,
    stopped={"tasks": [OLD, NEW, OTHER]},
    earlier={"at": 20.0},
    later={"at": 28.0},
    not_replaced_yet={"at": 28.0, "tasks": [CRASHED, replace(NEW, started=31.0)], "cause": Cause.OWN_FAILURE},
    killed={"operations": [replace(FAULT, replacements=(Replacement("", 24, 30),))], "cause": Cause.TASK_KILLED},
)
rule(
    "no_task_left",
    REFUSED | {"tasks": [OLD]},
    Cause.NO_TASK_LEFT,
    connected={"stage": "head"},
    unknown_tasks={"tasks": []},
    one_left={"tasks": [OLD, OTHER]},
)
rule("injected_fault", {"operations": [FAULT]}, Cause.FAULT, update={"operations": [UPDATE]})
rule(
    "during_migration",
    {"operations": [MIGRATION]},
    Cause.DURING_MIGRATION,
    later={"at": 50.0},
    beside_an_update={"operations": [MIGRATION, UPDATE]},
)
rule(
    "backlog_full",
    {"outcome": "timed-out", "stage": "connect", "task": "other"},
    Cause.BACKLOG_FULL,
    proxied={"is_proxied": True},
    refused=REFUSED,
    connected={"stage": "head"},
    stopped_task={"task": "old"},
    maybe_stopped_task={"task": ""},
    long_after_the_stop={"task": "", "at": 60.0, "cause": Cause.BACKLOG_FULL},
    before_any_task={"task": "", "at": 21.0, "tasks": [NEW]},
)
rule(
    "proxy_refused",
    REFUSED | {"is_proxied": True},
    Cause.PROXY_DOWN,
    direct={"is_proxied": False},
    proxy_is_busy={"outcome": "timed-out"},
)
rule("behind_proxy", {"is_proxied": True, "has_stale_upstreams": True}, Cause.PROXY, direct={"is_proxied": False})
rule(
    "nothing_changed",
    {"operations": []},
    Cause.OWN_FAILURE,
    update={"operations": [UPDATE]},
    refused_by_new_task=REFUSED,
    refused_much_later=REFUSED | {"at": 60.0, "cause": Cause.OWN_FAILURE},
    at_an_exit={"at": 24.0},
)
rule(
    "no_replica_ready",
    REFUSED | {"replicas": 1, "tasks": [OLD, NEW]},
    Cause.ONE_REPLICA,
    all_at_once={"replicas": 2, "parallelism": 0, "cause": Cause.ALL_REPLICAS},
    not_started_yet={"tasks": [OLD, replace(NEW, started=35.0)], "cause": Cause.ONE_REPLICA},
    connected={"stage": "head"},
    start_first={"order": "start-first"},
    one_at_a_time={"replicas": 2},
    one_serves={"tasks": [OLD, NEW, OTHER]},
)
rule(
    "old_task_not_ready",
    REFUSED | {"task": "other", "others": [(1.0, "other", "refused"), *NEW_SERVES]},
    Cause.NOT_LISTENING,
    no_earlier_loss={"others": NEW_SERVES},
    has_served={"others": [(1.0, "other", "refused"), (2.0, "other", "answered"), *NEW_SERVES]},
    too_old={"at": 31.0},
    never_works={"others": [(1.0, "other", "refused")]},
)
rule(
    "task_stopped",
    {"at": 24.8},
    Cause.STOPPED_BUSY,
    not_connected={"stage": "connect"},
    refused_in_a_locustfile={"outcome": "refused"},
    earlier={"at": 21.0},
    later={"at": 28.0},
    other_task={"task": "other"},
    before_the_exit={"task": "old", "tasks": [WITHDRAWN], "cause": Cause.STOPPED_BUSY},
    error={"outcome": 503, "cause": Cause.ERRORS_WHILE_STOPPING},
    error_of_ingress={"outcome": 502, "cause": Cause.STOPPED_BUSY},
    error_of_proxy={"outcome": 503, "is_proxied": True, "cause": Cause.STOPPED_BUSY},
    error_without_status={"outcome": "http-error", "cause": Cause.STOPPED_BUSY},
    truncated={"outcome": "truncated", "status": 200, "cause": Cause.STOPPED_BUSY},
    idle={"reused": True, "log": [1], "cause": Cause.CLOSED_IDLE},
    new_connection={"log": [1], "cause": Cause.STOPPED_BUSY},
    no_log={"reused": True, "cause": Cause.STOPPED_BUSY},
    received={"reused": True, "log": [0], "cause": Cause.STOPPED_BUSY},
)
rule(
    "task_starting",
    {"task": "new"},
    Cause.NOT_LISTENING,
    old_task={"task": "other"},
    before_the_change={"task": "other", "at": 5.0, "cause": Cause.NOT_LISTENING},
    earlier={"at": 21.0},
    error={"outcome": 503, "cause": Cause.NOT_READY},
    healthcheck={"has_healthcheck": True, "cause": Cause.HEALTHY_TOO_EARLY},
    only_old_healthcheck={"has_healthcheck": True, "stops": {"new": TaskFacts()}, "cause": Cause.NOT_LISTENING},
)
rule(
    "logged_request_cut",
    {"at": 24.5, "log": [0]},
    Cause.STOPPED_BUSY,
    not_received={"log": [1]},
    earlier={"at": 21.0},
    later={"at": 24.75},
    timeout_at_another_task={"seconds": 9.0, "task": "other"},
    timeout_at_the_task={"seconds": 9.0, "task": "old", "cause": Cause.STOPPED_BUSY},
)
rule(
    "between_tasks",
    {"outcome": 502, "replicas": 1, "tasks": [OLD, NEW]},
    Cause.ONE_REPLICA,
    one_at_a_time={"replicas": 2},
    none_stopped={"tasks": [NEW]},
    error_of_task={"outcome": 500},
    slow={"seconds": 2.0},
    stale_proxy={"has_stale_upstreams": True},
    start_first={"order": "start-first"},
    in_flight={"at": 24.5, "cause": Cause.STOPPED_BUSY},
    refused_at_the_exit={"at": 24.6, "seconds": 0.2, "cause": Cause.ONE_REPLICA},
)
rule(
    "new_tasks_never_reached",
    {"others": []},
    Cause.PROXY,
    before_the_exit={"at": 21.0},
    reached={"others": NEW_SERVES},
    not_listening={"listens": False},
)
rule(
    "unlogged_request_cut",
    {"at": 24.5, "outcome": 502},
    Cause.STOPPED_BUSY,
    error_of_task={"outcome": 500},
    later={"at": 28.0},
    logged={"log": [1]},
)
rule(
    "new_task_refused_proxy",
    {"outcome": 502, "is_proxied": True},
    Cause.NOT_LISTENING,
    error_of_task={"outcome": 500},
    slow={"seconds": 2.0},
    much_later={"at": 60.0},
    healthcheck={"has_healthcheck": True},
    virtual_ip={"has_healthcheck": True, "proxy": NGINX, "cause": Cause.HEALTHY_TOO_EARLY},
)
rule(
    "stale_upstream",
    {"outcome": 502, "proxy": TRAEFIK},
    Cause.PROXY,
    timeout={"outcome": "timed-out", "cause": Cause.PROXY},
    before_the_exit={"tasks": [WITHDRAWN], "cause": Cause.PROXY},
    error_of_task={"outcome": 500},
    earlier={"at": 21.0},
    virtual_ip={"proxy": NGINX},
    dns_round_robin={"proxy": NGINX, "is_dnsrr": True, "cause": Cause.PROXY},
    resolves_tasks={"proxy": NGINX, "proxy_finds_tasks": True, "cause": Cause.PROXY},
    never_recovers={"proxy": NGINX, "others": [], "cause": Cause.PROXY},
)


@pytest.mark.parametrize(("name", "settings", "cause"), CASES.values(), ids=CASES)
def test_a_rule_applies_only_if_all_of_its_conditions_hold(name: str, settings: dict, cause: Cause | None) -> None:
    assert getattr(cause_rules, name)(loss_in(settings)) is cause


def test_each_rule_has_cases_and_a_place_in_the_order() -> None:
    ordered = {rule.__name__ for rule in (*cause_rules.RULES, *cause_rules.PROXY_RULES)}

    assert {name for name, _, _ in CASES.values()} == {*ordered, "cause_of"}


def passes(rules: ModuleType, losses: object) -> bool:
    try:
        return all(
            getattr(rules, name)(loss) is cause for (name, _, cause), loss in zip(CASES.values(), losses, strict=True)
        )
    except (AttributeError, LookupError, TypeError):
        return False


def test_no_condition_of_a_rule_can_be_removed() -> None:
    losses = [loss_in(settings) for _, settings, _ in CASES.values()]
    assert passes(cause_rules, losses)

    assert [description for description, mutant in mutants(cause_rules) if passes(mutant, losses)] == []


def test_no_condition_of_the_circumstances_can_be_removed() -> None:
    def survives(module: ModuleType) -> bool:
        return passes(cause_rules, (loss_in(settings, module) for _, settings, _ in CASES.values()))

    assert survives(circumstances)
    assert [description for description, mutant in mutants(circumstances) if survives(mutant)] == []
