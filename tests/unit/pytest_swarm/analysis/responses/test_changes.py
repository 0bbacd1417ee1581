"""Changes that clients see after a deploy, compared with the variation before it."""

from __future__ import annotations

import dataclasses
import itertools
import random
import time
from collections.abc import Iterable, Sequence

import pytest

from pytest_swarm.analysis.responses.changes import compare
from swarm_loadgen.record import ANSWERED, HTTP_ERROR, ClientRecord, Shape

BEGAN, ENDED = 10.0, 15.0
PAGE = Shape(media_type="text/html", title="Shop", had_cookies=True)
ACCOUNT = Shape(media_type="application/json", keys=("id", "owner", "owner.name"))
LOGIN = Shape(media_type="text/html", location="/login")


def responses(shapes: Iterable[Shape], since: float = 0.0, status: int = 200, size: int = 500) -> list[ClientRecord]:
    """Twenty responses per second, starting at `since`."""
    return [
        ClientRecord(
            f"r{since + number / 20:06.2f}",
            "n1:80",
            scheduled=since + number / 20,
            started_monotonic=0.0,
            finished=since + number / 20,
            request_class=ANSWERED,
            status=status,
            body_bytes=size,
            shape=shape,
        )
        for number, shape in enumerate(shapes)
    ]


def reported(records: Sequence[ClientRecord]) -> tuple[list[str], list[str]]:
    """Return the reported changes and the kinds of losses."""
    judged, changes = compare(records, BEGAN, ENDED)
    return list(map(str, changes)), sorted({each.error or "" for each in judged if each.request_class == HTTP_ERROR})


@pytest.mark.parametrize(
    ("before", "after", "line"),
    [
        (ACCOUNT, dataclasses.replace(ACCOUNT, keys=("id",)), 'lacks "owner" in its JSON'),
        (PAGE, ACCOUNT, "returns application/json instead of text/html"),
        (PAGE, dataclasses.replace(PAGE, title="Market"), "has another title"),
        (dataclasses.replace(LOGIN, location="/en"), dataclasses.replace(LOGIN, location="/de"), "redirects to /de"),
    ],
    ids=["a name less", "another type", "another title", "another place"],
)
def test_a_difference_since_the_change_is_reported_once(before: Shape, after: Shape, line: str) -> None:
    records = [*responses([before] * 100), *responses([before] * 40, 10.0), *responses([after] * 160, 12.0)]

    ((reported_line,), losses) = reported(records)

    assert reported_line.startswith(f"/ {line}")
    assert reported_line.endswith(", persistently: 160 responses")
    assert losses == []


def test_a_size_counts_when_it_is_three_times_as_large() -> None:
    records = [*responses([PAGE] * 100), *responses([PAGE] * 100, 12.0, size=1400)]
    assert reported(records) == ([], [])

    records = [*responses([PAGE] * 100), *responses([PAGE] * 100, 12.0, size=2000)]
    assert reported(records) == (["/ is more than 3 times as large as before, persistently: 100 responses"], [])


@pytest.mark.parametrize(
    ("before", "after", "line"),
    [
        (0.05, 0.5, "/ takes more than 3 times as long as before, persistently: 100 responses"),
        (0.05, 0.2, ""),
        (1, 2, ""),
    ],
)
def test_slower_responses_are_a_change(before: float, after: float, line: str) -> None:
    records = [*responses([PAGE] * 100), *responses([PAGE] * 20, 12.0), *responses([PAGE] * 100, 15.0)]
    for record in records:
        record.finished_monotonic = after if record.scheduled >= ENDED else before

    assert reported(records) == ([line] if line else [], [])


def test_a_temporary_difference_is_not_persistent() -> None:
    other = dataclasses.replace(PAGE, title="Market")
    records = [*responses([PAGE] * 100), *responses([other] * 40, 11.0), *responses([PAGE] * 100, 15.0)]

    assert reported(records) == (["/ has another title: 40 responses"], [])


@pytest.mark.parametrize(
    ("shape", "status", "error"),
    [
        (LOGIN, 302, "signed-out"),
        (PAGE, 401, "signed-out"),
        (dataclasses.replace(PAGE, title="Welcome", asks_to_log_in=True), 200, "signed-out"),
        (dataclasses.replace(PAGE, replaced_cookies=("session",)), 200, "signed-out"),
        (dataclasses.replace(PAGE, title="500 Internal Server Error"), 200, "error-page"),
    ],
)
def test_a_sign_out_and_an_error_page_are_losses_whatever_their_status(shape: Shape, status: int, error: str) -> None:
    records = [*responses([PAGE] * 100), *responses([shape] * 100, 12.0, status)]

    assert reported(records) == ([], [error])


@pytest.mark.parametrize(
    "instead",
    [
        dataclasses.replace(PAGE, title="Site Maintenance"),
        dataclasses.replace(PAGE, title="Acme | Down for maintenance"),
        dataclasses.replace(PAGE, title="We'll be right back!"),
        dataclasses.replace(PAGE, title="Directory listing for /"),
        dataclasses.replace(PAGE, title="Welcome to nginx!"),
        dataclasses.replace(PAGE, title="Apache2 Debian Default Page: It works"),
        Shape(media_type="text/html", location="/maintenance.html"),
    ],
    ids=lambda shape: shape.title or shape.location,
)
def test_a_page_that_replaces_the_service_s_own_is_a_loss(instead: Shape) -> None:
    records = [*responses([PAGE] * 100), *responses([instead] * 40, 11.0), *responses([PAGE] * 100, 15.0)]

    assert reported(records) == ([], ["error-page"])


@pytest.mark.parametrize(
    ("keys", "left", "line"),
    [
        (("items", "items[].id", "total"), ("items", "total"), 'has nothing in "items", persistently: 100 responses'),
        (("[].id",), (), "has nothing in its JSON, persistently: 100 responses"),
    ],
)
def test_empty_results_of_the_new_version_are_not_lost_fields(
    keys: tuple[str, ...], left: tuple[str, ...], line: str
) -> None:
    full, empty = (dataclasses.replace(ACCOUNT, keys=each) for each in (keys, left))

    assert reported([*responses([full] * 100), *responses([empty] * 100, 12.0)]) == ([f"/ {line}"], [])
    assert reported([*responses([full, empty] * 50), *responses([empty] * 100, 12.0)]) == ([], [])


def test_json_that_newly_reports_a_failure_is_a_loss() -> None:
    failed = dataclasses.replace(ACCOUNT, failure='"success": false')

    assert reported([*responses([ACCOUNT] * 100), *responses([failed] * 100, 12.0)]) == ([], ["error-page"])
    assert reported([*responses([ACCOUNT, failed] * 50), *responses([failed] * 100, 12.0)]) == ([], [])


def test_a_value_of_another_type_is_a_change() -> None:
    """Unless the type varied before, or is unknown."""
    number, text, either = (dataclasses.replace(ACCOUNT, types=types) for types in ("nos", "sos", "-os"))

    line = '/ has a string instead of a number in "id", persistently: 100 responses'
    assert reported([*responses([number] * 100), *responses([text] * 100, 12.0)]) == ([line], [])
    for before in ([number, text] * 50, [either] * 100, [ACCOUNT] * 100):
        assert reported([*responses(before), *responses([text] * 100, 12.0)]) == ([], [])


def test_a_page_instead_of_json_is_a_loss() -> None:
    assert reported([*responses([ACCOUNT] * 100), *responses([PAGE] * 100, 12.0)]) == ([], ["error-page"])


def test_a_blank_page_is_a_loss_where_there_was_none() -> None:
    blank = responses([Shape(media_type="text/html")] * 40, 11.0, size=0)

    assert reported([*responses([PAGE] * 100), *blank]) == ([], ["error-page"])
    assert reported([*responses([PAGE] * 100, size=0), *blank])[1] == []


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        (ACCOUNT.keys, ("errors",), ["error-page"]),
        (ACCOUNT.keys, ("errors", "id", "owner"), ["error-page"]),
        # GraphQL keeps the key of a field that it could not resolve.
        (("data", "data.shop", "data.shop.id"), ("data", "data.shop", "errors", "errors[].message"), ["error-page"]),
    ],
)
def test_an_error_in_json_is_a_loss_if_data_is_missing(
    before: tuple[str, ...], after: tuple[str, ...], expected: list[str]
) -> None:
    old, new = (dataclasses.replace(ACCOUNT, keys=keys) for keys in (before, after))

    assert reported([*responses([old] * 100), *responses([new] * 100, 12.0)]) == ([], expected)


@pytest.mark.parametrize(
    ("before", "after", "status"),
    [
        (PAGE, dataclasses.replace(PAGE, title="Shop: 500 new books"), 200),
        (dataclasses.replace(PAGE, title="Error tracking"), dataclasses.replace(PAGE, title="Error monitoring"), 200),
        (PAGE, dataclasses.replace(PAGE, replaced_cookies=("SERVERID",)), 200),
        (dataclasses.replace(PAGE, asks_to_log_in=True), LOGIN, 302),
    ],
    ids=["a number", "the service's own word", "a proxy's cookie", "signed out already"],
)
def test_a_new_version_that_only_resembles_a_failure_is_no_loss(before: Shape, after: Shape, status: int) -> None:
    assert reported([*responses([before] * 100), *responses([after] * 100, 12.0, status)])[1] == []


def test_normal_variation_is_no_change() -> None:
    """Titles with a clock, cookies that are new in each response, keys that are data, and a rare redirect."""
    numbers = itertools.count()
    busy = [
        Shape("text/html", title=f"{next(numbers)} in stock", replaced_cookies=("csrf",), keys=("id", f"k{each}"))
        for each in range(300)
    ]
    records = [*responses(busy[:100]), *responses(busy[100:], 10.0)]
    for rare in (records[140], records[222], records[290]):
        rare.shape, rare.status = LOGIN, 302

    assert reported(records) == ([], [])


def test_nothing_is_a_change_without_a_baseline() -> None:
    assert reported(responses([LOGIN] * 100, 12.0, 302)) == ([], [])


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (ACCOUNT, dataclasses.replace(ACCOUNT, keys=("id", "owner", "owner.name", "total"))),
        (("items",), ("items", "items[].id")),
        (("prices", "prices.*", "prices.*.net"), ("prices", "prices.shoe", "prices.shoe.net")),
        (("prices", "prices.shoe", "prices.shoe.net"), ("prices", "prices.*", "prices.*.net")),
        (dataclasses.replace(PAGE, title="Shop, 12:59"), dataclasses.replace(PAGE, title="Shop, 13:00")),
        (PAGE, dataclasses.replace(PAGE, replaced_cookies=("AWSALB", "SERVERID", "_1d52e"))),
        (dataclasses.replace(LOGIN, had_cookies=True), dataclasses.replace(LOGIN, replaced_cookies=("SERVERID",))),
    ],
    ids=["a new name", "full list", "few rows", "many rows", "clock", "balancer", "no session"],
)
def test_other_data_and_another_server_are_no_change(before: object, after: object) -> None:
    old, new = (each if isinstance(each, Shape) else Shape("application/json", keys=each) for each in (before, after))  # type: ignore[arg-type]

    assert reported([*responses([old] * 100), *responses([new] * 100, 12.0, size=5000 if old.keys else 500)]) == (
        [],
        [],
    )


@pytest.mark.parametrize(
    ("shape", "line"),
    [
        (dataclasses.replace(PAGE, asks_to_log_in=True), "/ prompts for a password"),
        (dataclasses.replace(PAGE, replaced_cookies=("csrftoken",)), '/ replaces the cookie "csrftoken"'),
        (dataclasses.replace(PAGE, replaced_cookies=("experiment",)), '/ replaces the cookie "experiment"'),
        (dataclasses.replace(PAGE, title="More than 500 shoes"), None),
        (dataclasses.replace(PAGE, title="Maintenance of bikes"), None),
        (dataclasses.replace(PAGE, title="Shop - maintenance-free"), None),
    ],
    ids=["a corner for the login", "a form's key", "an experiment", "a number", "a word", "a part of a word"],
)
def test_a_difference_other_than_a_sign_out_or_an_error_is_at_most_a_change(shape: Shape, line: str | None) -> None:
    lines, losses = reported([*responses([PAGE] * 100), *responses([shape] * 100, 12.0)])

    assert losses == []
    assert lines[0].startswith(line or "/ has another title")


def test_a_session_that_is_renewed_with_each_response_is_no_change() -> None:
    """The first responses start the sessions, so they cannot replace a cookie."""
    new, renewed = (
        dataclasses.replace(PAGE, had_cookies=False),
        dataclasses.replace(PAGE, replaced_cookies=("session",)),
    )

    assert reported([*responses([new] * 20), *responses([renewed] * 100, 12.0)]) == ([], [])


def test_a_login_is_seen_where_redirects_vary_and_paths_have_ids() -> None:
    """A user's Locust file requests each order once. Each response redirects to a unique URL, later to the login."""
    places = [Shape("text/html", location=f"/done/{'abcdefgh'[number % 8]}") for number in range(20)]
    records = [*responses(places, status=302), *responses([LOGIN] * 40, 12.0, 302)]
    for number, record in enumerate(records):
        record.path = f"/orders/{number}"

    assert reported(records) == ([], ["signed-out"])


def test_a_change_common_to_many_paths_is_reported_once() -> None:
    records = []
    for name in "abcde":
        of_path = [*responses([ACCOUNT] * 50), *responses([dataclasses.replace(ACCOUNT, keys=("id",))] * 50, 12.0)]
        records += [dataclasses.replace(each, path=f"/{name}", request_id=each.request_id + name) for each in of_path]

    assert reported(records) == (['/a (and 4 more) lacks "owner" in its JSON, persistently: 250 responses'], [])


@pytest.mark.integration
def test_a_rare_variant_that_the_baseline_missed_is_no_change() -> None:
    """One response in 20 has another title, across a hundred different requests."""
    chance = random.Random(1)
    other = dataclasses.replace(PAGE, title="Shop for you")
    for _ in range(100):
        shapes = [other if chance.random() < 0.05 else PAGE for _ in range(360)]
        assert reported([*responses(shapes[:60]), *responses(shapes[60:], 10.0)])[0] == []


@pytest.mark.integration
def test_responses_that_all_differ_are_compared_in_seconds() -> None:
    shapes = [Shape("text/html", title=f"Article {'x' * (each % 300)}{each}") for each in range(10_000)]
    other = [dataclasses.replace(each, location=f"/{'y' * (number % 300)}") for number, each in enumerate(shapes)]
    records = [*responses(shapes), *responses(other, 5000.0)]
    began = time.process_time()

    compare(records, 4000.0, 5000.0)

    assert time.process_time() - began < 5


def test_a_lost_field_is_lost_persistently_though_users_are_signed_out_meanwhile() -> None:
    account = dataclasses.replace(ACCOUNT, had_cookies=True)
    less = dataclasses.replace(account, keys=("id",))
    out = dataclasses.replace(less, replaced_cookies=("session",))

    lines, losses = reported([*responses([account] * 100), *responses([less, out] * 100, 12.0)])

    assert lines == ['/ lacks "owner" in its JSON, persistently: 100 responses']
    assert losses == ["signed-out"]
