"""How long a withdrawn task may still be sought by clients that have looked it up."""

import time

import pytest

from orchestrator import clock
from orchestrator.model.names import NAMES_REST_S, NamedTask, NetworkNames
from orchestrator.model.network import NetworkConfiguration
from orchestrator.network.names.dns_rules import RecentAnswers
from tests.unit.network.names.name_server import Rig, run

WEB = "10.0.1.5"
TASKS = (WEB, "10.0.1.6")
"""The tasks of the rig's service `web`."""
LONG_AFTER = 1000.0


def names(*, is_leaving: bool) -> tuple[NetworkNames, ...]:
    return (NetworkNames("net1", "webnet", tasks=(NamedTask("web.1.task", WEB, is_leaving=is_leaving),)),)


def test_until_the_last_answer_is_used_up() -> None:
    recent = RecentAnswers(0.0)
    recent.note(TASKS, LONG_AFTER)
    recent.follow(names(is_leaving=True), LONG_AFTER + 1.0)
    assert recent.may_be_in_use(WEB, LONG_AFTER + NAMES_REST_S - 0.1)
    assert not recent.may_be_in_use(WEB, LONG_AFTER + NAMES_REST_S)


def test_not_if_nobody_has_asked_lately() -> None:
    recent = RecentAnswers(0.0)
    recent.note((WEB,), 10.0)
    recent.follow(names(is_leaving=False), 11.0)
    recent.follow(names(is_leaving=True), LONG_AFTER)
    assert not recent.may_be_in_use(WEB, LONG_AFTER)


def test_a_server_that_has_just_started_does_not_know_who_asked_before() -> None:
    recent = RecentAnswers(LONG_AFTER)
    recent.follow(names(is_leaving=True), LONG_AFTER + 0.1)
    assert recent.may_be_in_use(WEB, LONG_AFTER + NAMES_REST_S - 0.1)
    assert not recent.may_be_in_use(WEB, LONG_AFTER + NAMES_REST_S)


def test_the_same_names_again_change_nothing() -> None:
    recent = RecentAnswers(0.0)
    recent.note((WEB,), LONG_AFTER)
    for later in (0.1, 2.0):
        recent.follow(names(is_leaving=True), LONG_AFTER + later)
    assert not recent.may_be_in_use(WEB, LONG_AFTER + NAMES_REST_S)


def test_an_address_that_comes_back_is_counted_anew() -> None:
    recent = RecentAnswers(0.0)
    recent.follow(names(is_leaving=True), LONG_AFTER)
    recent.follow(names(is_leaving=False), LONG_AFTER)
    recent.note((WEB,), LONG_AFTER)
    recent.follow(names(is_leaving=True), LONG_AFTER)
    assert recent.may_be_in_use(WEB, LONG_AFTER)


def test_the_name_server_notes_whom_it_names(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test(rig: Rig) -> None:
        monkeypatch.setattr(clock, "monotonic", lambda: time.monotonic() + LONG_AFTER)
        await rig.udp("web.1.task")
        await rig.tcp("web")  # its virtual address
        leaving = tuple(NamedTask(f"web.{n}.task", address, is_leaving=True) for n, address in enumerate(TASKS))
        await rig.server.apply(NetworkConfiguration(2, names=(NetworkNames("net1", "webnet", tasks=leaving),)))
        assert [rig.server.is_recently_resolved((address,)) for address in TASKS] == [False, True]

    run(test)
