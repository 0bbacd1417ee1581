"""The rules of `watch`: its request rate, the shortest downtime that it detects, and its verdict."""

from __future__ import annotations

import dataclasses
import random
from bisect import bisect_left
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest

from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.guards import Control, LoadOutput
from pytest_swarm.analysis.load_settings.settings import BadLoad, parse_settings
from pytest_swarm.analysis.phases import Replacement
from pytest_swarm.analysis.resolution import shortest_seen
from pytest_swarm.analysis.responses.classification import classify
from pytest_swarm.cli.main import _parser
from pytest_swarm.cli.reporting import exit_status
from pytest_swarm.load.first_responses import diagnose
from pytest_swarm.load.host_target import choose_address
from pytest_swarm.measure.observers.held_connections import HeldConnections
from pytest_swarm.measure.process import display_name
from pytest_swarm.measure.result import ChangeOutcome, MeasureConfig, Result, Undo, evaluate
from pytest_swarm.report.junit import properties_of
from pytest_swarm.report.summary import summarize_run
from pytest_swarm.report.terminal import run_lines
from pytest_swarm.runtime.console import Console
from pytest_swarm.runtime.errors import message_of
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.verdict.problems import problems_of
from pytest_swarm.verdict.text import brief, warnings
from pytest_swarm.watch.container_events import pair_replacements
from pytest_swarm.watch.rate_selection import rate_for, settle_rate
from pytest_swarm.watch.url_findings import as_sent
from pytest_swarm.watch.url_target import UrlTarget
from pytest_swarm.watch.url_workload import WatchOptions
from swarm_loadgen.record import ANSWERED, HTTP_ERROR, MISSING_OLD_ASSET, REFUSED, TIMED_OUT, ClientRecord, Shape
from swarm_loadgen.targets import BACKOFF_IN_FLIGHT, Pace
from tests.support.printed import unwrapped
from tests.unit.pytest_swarm.rollouts import EXPLAINERS
from tests.unit.pytest_swarm.verdicts import conclusion_of, evidence


def record(due: float, seconds: float = 0.01, fate: str = ANSWERED, *, late: float = 0.0) -> ClientRecord:
    return ClientRecord(
        f"watch-{round(due * 1000):09d}",
        "127.0.0.1:80",
        due,
        due,
        lateness=late,
        request_class=fate,
        finished=due + seconds,
        finished_monotonic=due + seconds,
        error="ECONNREFUSED" if fate == REFUSED else None,
    )


WATCH = _parser().parse_args(["watch", "http://shop/", "x"]).dialect


def run_of(records: Sequence[ClientRecord], began: float = 10.0, finished: float = 20.0, **change: Any) -> Result:
    """The result of a deploy with these requests, by the analysis of a real target."""
    target = UrlTarget(WatchOptions(), Console(Progress(None)))
    target.workload = parse_settings({"url": "http://shop/", "rate": 20.0})
    target._began, target._finished, target._since, target._rate = began, finished, -1.0, 20.0
    target._websockets = target._streams = HeldConnections("streams", Path("none"))
    observed = target._observe(LoadOutput(records, len(records), in_flight=0, control=Control(1, 0, 0.1)))
    config = MeasureConfig("watch::http://shop/", Path(), Budget.parse("lost=0"), explainers=EXPLAINERS)
    return evaluate(observed, config, ChangeOutcome(**{"command": "./deploy.sh", **change}))


def lines_of(result: Result) -> list[str]:
    """The warnings and the verdict."""
    problems, conclusion = problems_of(result, WATCH), conclusion_of(result, WATCH)
    return [each.text for each in (*warnings(conclusion, problems), *brief(conclusion, problems))]


def losses_of(result: Result) -> list[str]:
    return [text for each in problems_of(result) for text in evidence(each, "lost")]


def status_of(result: Result) -> int:
    return exit_status(result, if_invalid=6)


@pytest.mark.parametrize(("seconds", "rate"), [(0.001, 250), (0.008, 250), (0.02, 100), (0.5, 20), (5.0, 4), (60.0, 1)])
def test_the_rate_follows_the_latency_within_bounds(seconds: float, rate: float) -> None:
    assert rate_for([record(n, seconds) for n in range(9)]) == pytest.approx(rate)


def test_a_rate_that_the_service_or_this_machine_cannot_sustain_is_lowered() -> None:
    slowly = [record(n / 20) for n in range(20)]
    assert settle_rate(250, slowly, [record(n / 250) for n in range(500)]) == (250, "")
    limited = [record(n / 250, fate=REFUSED if n % 5 == 0 else ANSWERED) for n in range(500)]
    assert settle_rate(250, slowly, limited) == (20, "100 of 500 requests failed at 250 per second")
    assert settle_rate(250, slowly, [record(n / 250, 0.2) for n in range(500)])[0] == 20
    assert settle_rate(250, slowly, [record(n / 250, 1.01 if n == 50 else 0.01) for n in range(500)])[0] == 20
    rate, reason = settle_rate(250, slowly, [record(n / 250, 2.01, late=2.0) for n in range(500)])
    assert 20 < rate < 100
    assert reason.startswith("this machine is too busy")


@pytest.mark.parametrize("rate", [20, 250])
def test_a_gap_of_the_named_length_is_seen_19_times_out_of_20(rate: float) -> None:
    chance = random.Random(7)
    moments = [n / rate + chance.uniform(0, 0.5 / rate) for n in range(int(rate * 30))]
    length = shortest_seen(moments, 0.0, 29.0)
    assert length is not None
    begins = [chance.uniform(0, 29 - length) for _ in range(4000)]
    seen = sum(bisect_left(moments, begin) < bisect_left(moments, begin + length) for begin in begins)
    assert seen / 4000 == pytest.approx(0.95, abs=0.02)


def test_without_a_request_nothing_would_have_been_seen() -> None:
    assert shortest_seen([1.0, 9.0], 2.0, 8.0) is None


def test_losses_are_reported_by_kind_and_in_time() -> None:
    gone = (12.0, 12.5, 12.6, 17.0)
    records = [record(n / 10, fate=REFUSED if n / 10 in gone else ANSWERED) for n in range(250)]
    run = run_of(records)
    lines = lines_of(run)
    assert lines == [
        "FAILED  http://shop/  `./deploy.sh` in 10.0 s",
        "",
        "1. The service was unavailable or dropped requests during the deploy (4 requests lost)",
        "   lost     GET /: connection refused, 4 times from 2.0 s to 7.0 s",
        "   version  neither old nor new responded to these requests",
        "   down     downtime: 300 ms, from 2.4 s after the command began",
        "   fix      Start the new version first, switch to it when it is ready, and shut the old one down",
        "            gracefully.",
        "",
        "4 of 250 lost. Tested 1 route, no writes, not logged in.",
        "p99 latency: 10 ms before, 10 ms during, 10 ms after",
    ]
    assert status_of(run) == 1
    assert status_of(run_of(records, exit_status=2)) == 2


def test_a_new_text_alone_is_not_called_an_update() -> None:
    """For example, news that changes without a deploy."""
    records = [dataclasses.replace(record(n / 10), imprint=f"0.{n > 120}..") for n in range(250)]
    run = run_of(records)
    assert lines_of(run)[:3] == [
        "warning: the only detected change is in the response bodies",
        "PASSED  http://shop/  `./deploy.sh` in 10.0 s    (1 warning above)",
        "0 of 250 lost. Tested 1 route, no writes, not logged in.",
    ]
    # The reports have the caveat, too.
    summary = summarize_run(run)
    assert summary.verdict == dict(properties_of([run]))["swarm.load1.verdict"] == run.verdict()
    assert "\n".join(run_lines(summary)).count("the only detected change") == 1


def test_higher_latency_alone_is_no_evidence_of_a_deploy() -> None:
    """A busy machine causes it too."""
    records = [dataclasses.replace(record(n / 10, 0.01 if n < 100 else 0.3), shape=Shape()) for n in range(250)]
    run = run_of(records)
    assert "takes more than 3 times as long as before" in unwrapped(*lines_of(run))
    assert status_of(run) == 6


def test_undo_failures_are_the_first_problems() -> None:
    run = run_of(
        [record(n / 10) for n in range(250)],
        exit_status=3,
        has_survived=True,
        undo=Undo("./back.sh", [], 21.0, 21.0, 22.0, "failed with status 4"),
    )
    undo, survived, command = (each.title for each in problems_of(run))
    assert undo.startswith("The undo failed with status 4")
    assert survived.startswith("The deploy could not be ended before the undo")
    assert command == "The deploy command failed with status 3"


def reconnecting(**fields: Any) -> list[ClientRecord]:
    """Four keep-alive clients, all of which must reconnect during the command."""
    return [
        dataclasses.replace(
            record(n / 10),
            connection=f"u{n % 4}-{n // 150}",
            reused=n % 150 >= 4,
            nth_on_connection=n % 150 // 4 + 1,
            connection_age=n % 150 / 10 + n % 4,
            **fields,
        )
        for n in range(250)
    ]


@pytest.mark.parametrize(
    ("fields", "status", "message"),
    [
        ({}, 0, "warning: the only detected change is that all connections were replaced"),
        ({"version": "4.2"}, 6, "all responses name version 4.2"),
        ({"cached": True}, 6, "1. A cache served all responses since the deploy began"),
    ],
)
def test_new_connections_alone_are_not_called_an_update(fields: dict[str, Any], status: int, message: str) -> None:
    records = reconnecting(**fields)
    run = run_of(records)
    output = unwrapped(*lines_of(run))
    assert message in output
    assert "0 of 250 lost. " in output
    assert status_of(run) == status


def test_a_new_server_with_the_old_version_is_not_called_an_update() -> None:
    records = [dataclasses.replace(record(n / 10), version="4.2", task=f"web.{n > 120}") for n in range(250)]
    run = run_of(records)
    assert lines_of(run)[0] == "warning: all responses still name version 4.2"
    assert conclusion_of(run).totals.startswith("0 of 250 lost. ")


def test_a_request_in_flight_when_the_command_began_is_attributed_to_it() -> None:
    waited = [record(9.0, 1.3, fate=REFUSED), record(10.5, fate=REFUSED)]
    successful = [record(n / 10) for n in range(250) if n not in (90, 105)]
    run = run_of(sorted([*successful, *waited], key=lambda each: each.scheduled))
    assert losses_of(run) == ["GET /: connection refused, 2 times from 0.0 s to 0.5 s"]


def test_losses_begin_when_the_first_lost_request_was_sent() -> None:
    """Not when its client timed out."""
    records = [record(n / 10, *((5.0, TIMED_OUT) if 120 <= n < 130 and n % 2 else ())) for n in range(250)]
    assert losses_of(run_of(records)) == ["GET /: connect timeout, 5 times from 2.1 s to 7.9 s"]


def test_many_old_assets_hide_no_other_loss() -> None:
    gone = {"request_class": HTTP_ERROR, "status": 404, "error": MISSING_OLD_ASSET}
    files = [dataclasses.replace(record(15 + n / 100), path=f"/{'abcdefgh'[n % 8]}.js", **gone) for n in range(40)]
    pages = [record(n / 10, fate=REFUSED if n == 120 else ANSWERED) for n in range(250)]
    records = [dataclasses.replace(each, request_id=f"w-{n:04}") for n, each in enumerate([*files, *pages])]
    assert [line for line in lines_of(run_of(records)) if line.startswith("   lost")] == [
        "   lost     asset of the previous page not found, 40 times",
        "   lost     GET /: connection refused, once at 2.0 s",
    ]


def test_a_gap_that_begins_with_the_command_begins_after_it() -> None:
    records = [record(n / 10 - 0.03) for n in range(250) if not 101 <= n < 104]
    for each in records:
        each.version = "1" if each.scheduled < 10 else "2"
    assert "downtime: 400 ms, from 0.0 s after the command began" in unwrapped(*lines_of(run_of(records)))


def test_an_address_that_always_loses_something_proves_nothing() -> None:
    run = run_of([record(n / 10, fate=REFUSED if n % 50 == 0 else ANSWERED) for n in range(250)])
    assert "unproven: 2 of 100 requests were lost before the deploy began" in run.verdict()
    assert losses_of(run) == [
        "GET /: connection refused, 3 times from 0.0 s to 10.0 s",
        "GET /: connection refused, 2 times from -10.0 s to -5.0 s",
    ]
    assert status_of(run) == 6


def test_an_update_that_was_over_at_once_has_a_request_in_it() -> None:
    run = run_of([record(n / 10) for n in range(250)], 10.01, 10.02)
    assert [phase.name for phase in run.ledger.phases] == ["before", "update", "after"]
    assert any(entry.phase.name == "update" for entry in run.ledger.entries)


def test_a_busy_machine_is_not_the_service_s_fault() -> None:
    sent = as_sent(record(1.0, 3.01, late=3.0))
    assert sent.seconds == pytest.approx(0.01)
    assert sent.scheduled == 4.0


def test_versions_that_only_the_new_one_names_are_no_loss() -> None:
    old, new = record(1.0), record(2.0)
    new.version = "2"
    assert [each.version for each in classify([old, new], 1.5, 1.6, strict_versions=False).records] == [None, None]
    old.version = "1"
    assert [each.version for each in classify([old, new], 1.5, 1.6, strict_versions=False).records] == ["1", "2"]


@pytest.mark.parametrize(
    ("command", "name"),
    [
        ("kamal deploy --token s3cret", "kamal deploy"),
        ("env TOKEN=s3cret ./deploy.sh https://me:s3cret@shop/?key=s3cret", "env ./deploy.sh"),
        ("./release production opensesame", "./release"),
        ("bash ci/deploy.sh opensesame", "bash ci/deploy.sh"),
        ("ship Tr0ub4dor", "ship"),
        ("ship opensesame", "ship"),
        ("KEY=opensesame", "the command"),
    ],
)
def test_a_command_is_shown_without_possible_secrets(command, name, monkeypatch) -> None:
    monkeypatch.setenv("DEPLOY_KEY", "opensesame")
    assert display_name(command.split()) == name


def test_advice_names_the_options_of_the_command() -> None:
    records = [record(1.0)]
    records[0].request_class, records[0].status = HTTP_ERROR, 404
    assert (
        diagnose(records, has_locustfile=False).render(WATCH)
        == "/ returns 404; use another URL, or check the host name if a proxy routes by it"
    )
    records[0].status = 401
    assert diagnose(records, has_locustfile=False).render(WATCH) == "/ returns 401; use --header"
    records[0].status = 308
    assert (
        diagnose(records, has_locustfile=False)
        .render(WATCH)
        .endswith("use another URL, or --expect 308 if that is correct")
    )


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"url": "ftp://shop"}, "the URL is 'ftp://shop': expected one such as"),
        (
            {"url": "http://shop/", "contains": "x", "method": "HEAD"},
            "--contains needs a body, which a response to HEAD lacks: remove it, or change --method",
        ),
        ({"url": "http://shop/", "expect": "2xx"}, "--expect is '2xx': expected statuses such as 200"),
    ],
)
def test_an_invalid_setting_is_named_as_an_option(settings: dict[str, Any], message: str) -> None:
    with pytest.raises(BadLoad) as caught:
        parse_settings(settings)

    assert message in message_of(caught.value, WATCH)


def test_an_address_is_kept_while_dns_still_returns_it() -> None:
    assert choose_address(["10.0.0.2", "10.0.0.1"], "10.0.0.1") == "10.0.0.1"
    assert choose_address(["10.0.0.2"], "10.0.0.1") == "10.0.0.2"
    assert choose_address([], "10.0.0.1") == "10.0.0.1"


def test_the_rate_drops_while_a_service_hangs(tmp_path: Path) -> None:
    file = tmp_path / "rate"
    file.write_text("250")
    pace = Pace(file)
    assert pace.interval(0) == 1 / 250
    assert pace.interval(BACKOFF_IN_FLIGHT + 1) == 1 / 20
    (tmp_path / "new").write_text("50")
    (tmp_path / "new").rename(file)
    assert pace.interval(0) == 1 / 50
    assert Pace(100.0).interval(BACKOFF_IN_FLIGHT + 1) == 1 / 100


def test_a_container_that_took_the_name_of_another_has_replaced_it() -> None:
    def event(action: str, name: str, second: int) -> dict[str, Any]:
        return {"Action": action, "Actor": {"ID": "0" * 64, "Attributes": {"name": name}}, "timeNano": second * 10**9}

    events = [event("die", "web-1", 3), event("start", "web-1", 5), event("start", "green", 6), event("die", "blue", 7)]
    assert pair_replacements(events) == [
        Replacement("web-1", 3, 5),
        Replacement("green", 6, 6),
        Replacement("blue", 7, 7),
    ]


def test_the_interval_between_requests_is_no_downtime() -> None:
    run = run_of([dataclasses.replace(record(n / 2), version=str(n > 24)) for n in range(50)])
    slow = dataclasses.replace(run, settings=dataclasses.replace(run.settings, rate=2.0))

    assert any(line.startswith("downtime: 500 ms") for line in lines_of(run))
    assert not any("downtime: " in line for line in (*lines_of(slow), *conclusion_of(slow).facts))
