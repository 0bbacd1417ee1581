"""Which responses are evidence of a new version, and which are normal variation."""

from __future__ import annotations

import random
from collections.abc import Callable

import pytest

from pytest_swarm.watch.version_evidence import ResponseHistory, have_all_reconnected
from swarm_loadgen.record import ANSWERED, ClientRecord

BEGAN = 5.0


def responses(version: Callable[[float], str], rate: int = 40, seconds: int = 11) -> list[ClientRecord]:
    """Responses whose X-Version header and body depend on the time."""
    found = []
    for number in range(rate * seconds):
        due = number / rate
        value = version(due)
        found.append(
            ClientRecord(
                f"w-{number}", "", due, due, request_class=ANSWERED, finished=due, version=value, imprint=f"0.{value}.."
            )
        )
    return found


def new_after(moment: float) -> Callable[[float], str]:
    return lambda due: "2" if due > moment else "1"


@pytest.mark.parametrize("rate", [1, 2, 20, 250])
def test_a_new_version_is_seen_at_any_rate(rate: int) -> None:
    records = responses(new_after(6.5), rate)
    seen = ResponseHistory(records, BEGAN)
    assert seen.have_changed()
    assert seen.has_new_body()
    assert not seen.are_mixed(6.0)


def test_one_new_server_of_three_is_seen_as_mixed_versions() -> None:
    turns = iter(range(10_000))
    records = responses(lambda due: "2" if next(turns) % 3 == 0 and due > 6 else "1")
    seen = ResponseHistory(records, BEGAN)
    assert seen.have_changed()
    assert seen.are_mixed(5.1)


@pytest.mark.parametrize("seed", range(20))
@pytest.mark.parametrize(
    "vary",
    [
        lambda chance, due: "1",
        lambda chance, due: str(chance.random()),
        lambda chance, due: chance.choice("abc"),
        lambda chance, due: "rare" if chance.random() < 0.005 else "usual",
        lambda chance, due: str(chance.random()) if chance.random() < 0.01 else "usual",
        lambda chance, due: str(int(due)),
        lambda chance, due: str(int(due / 2)),
    ],
    ids=["nothing", "tokens", "servers", "rare", "rare-and-unique", "clock", "news"],
)
def test_normal_variation_is_no_change(vary: Callable[[random.Random, float], str], seed: int) -> None:
    chance = random.Random(seed)
    assert not ResponseHistory(responses(lambda due: vary(chance, due)), BEGAN).have_changed()


@pytest.mark.parametrize("count", [1, 2, 3, 5])
def test_a_few_responses_of_a_slow_service_are_evidence(count: int) -> None:
    before, since = responses(lambda due: "1", 1, count), responses(lambda due: "2", 1, 5 + count)[5:]

    assert ResponseHistory([*before, *since], BEGAN).have_changed()


def test_an_early_outlier_does_not_hide_a_late_change() -> None:
    records = responses(lambda due: "2" if due == 6 or due > 59.5 else "1", seconds=60)

    assert ResponseHistory(records, BEGAN).have_changed()


def test_values_that_keep_appearing_once_are_no_change_in_a_long_run() -> None:
    chance = random.Random(1)
    records = responses(lambda due: str(due) if chance.random() < 0.01 else "usual", 250, 60)

    assert not ResponseHistory(records, BEGAN).have_changed()


def keep_alive_records(ends: Callable[[int, float, int], bool]) -> list[ClientRecord]:
    """Four keep-alive clients take turns; `ends` decides by age and request count when the server closes one."""
    opened = [0.2 * client for client in range(4)]
    serial, served, found = [1] * 4, [0] * 4, []
    for number in range(600):
        client, due = number % 4, 1 + number / 60
        if served[client] and ends(served[client], due - opened[client], number):
            serial[client], served[client], opened[client] = serial[client] + 1, 0, due
        served[client] += 1
        record = ClientRecord(f"w-{number}", "", due, due, request_class=ANSWERED, finished=due)
        record.connection, record.nth_on_connection = f"u{client}-{serial[client]}", served[client]
        record.reused, record.connection_age = served[client] > 1, due - opened[client]
        found.append(record)
    return found


@pytest.mark.parametrize(
    "ends",
    [
        lambda served, age, number: 402 <= number < 406,
        lambda served, age, number: served == 100 or 520 <= number < 524,
        lambda served, age, number: age > 7 or 520 <= number < 524,
    ],
    ids=["at-once", "after-a-limit", "after-an-age"],
)
def test_a_server_is_new_if_all_clients_lost_their_connections_to_the_old_one(
    ends: Callable[[int, float, int], bool],
) -> None:
    assert have_all_reconnected(keep_alive_records(ends), BEGAN)


@pytest.mark.parametrize(
    "ends",
    [
        lambda served, age, number: False,
        lambda served, age, number: served == 100,
        lambda served, age, number: age > 8,
        lambda served, age, number: age > 1,
        lambda served, age, number: number == 402,
        lambda served, age, number: True,
    ],
    ids=["kept", "hundred-requests", "old", "short-lived", "one-of-them", "never-kept"],
)
def test_connections_that_end_by_themselves_are_no_evidence(ends: Callable[[int, float, int], bool]) -> None:
    assert not have_all_reconnected(keep_alive_records(ends), BEGAN)


def on_routes(count: int, version: Callable[[int, bool], str], body: Callable[[int, bool], str]) -> ResponseHistory:
    """Each route is requested once, and 60 more requests follow before the deploy. 100 follow after it."""
    records = []
    for number in range(count + 160):
        route, is_new = number % count, number >= count + 60
        due = number / 1000 + (BEGAN if is_new else 0)
        record = ClientRecord("", "", due, due, path=f"/{route}", request_class=ANSWERED, finished=due)
        record.version, record.imprint = version(route, is_new), f"0.{body(route, is_new)}.."
        records.append(record)
    return ResponseHistory(records, BEGAN)


@pytest.mark.parametrize("count", [2, 60, 300])
def test_all_routes_form_one_sample(count: int) -> None:
    def own(route: int, _: bool) -> str:
        return str(route)

    updated = on_routes(count, lambda _, is_new: "2" if is_new else "1", own)
    assert (updated.have_changed(), updated.has_new_body(), updated.are_mixed(BEGAN)) == (True, False, False)
    # A round-robin balancer may send each route to the same server every time.
    assert on_routes(count, lambda route, is_new: "2" if is_new and route % 2 else "1", own).are_mixed(BEGAN)


def test_routes_that_a_release_leaves_alone_are_not_the_old_version() -> None:
    other_service = on_routes(60, lambda route, is_new: "7" if route % 2 else str(is_new), lambda *_: "")
    some_pages = on_routes(60, lambda *_: "", lambda route, is_new: "same" if route % 2 else str(is_new))

    assert (other_service.have_changed(), other_service.are_mixed(BEGAN)) == (True, False)
    assert (some_pages.has_new_body(), some_pages.are_mixed(BEGAN)) == (True, False)
