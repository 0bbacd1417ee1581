"""The page in a real browser: it draws, tells, filters, takes on the user's colours, and fetches nothing."""

from __future__ import annotations

import dataclasses
import math
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.phases import Operation, split_into_phases
from pytest_swarm.analysis.task_spans import TaskSpan
from pytest_swarm.load.locust_report import mark_report
from pytest_swarm.report.drawing import draw
from pytest_swarm.report.figure import HELD
from pytest_swarm.report.page import write_page
from pytest_swarm.session.outcome import summarize
from tests.unit.pytest_swarm.books import record
from tests.unit.pytest_swarm.locust_runs import run_open
from tests.unit.pytest_swarm.report.open_page import DRAWN_SECONDS, HOSTILE, STORIES, Browser
from tests.unit.pytest_swarm.rollouts import books, load_run, session_of
from tests.unit.pytest_swarm.scripted_server import scripted_server

if TYPE_CHECKING:  # the gate collects these tests without running them
    from selenium.webdriver import Chrome

LOSS, REFUSED = 145, 148
SMALL, LARGE = 300, 100_000

pytestmark = pytest.mark.soak  # a browser is a large thing to install for every run of the gate

MIDDLE_OF_TASKS = """
const box = figures.get(document.querySelector(".run[open]")).plots.tasks.over.getBoundingClientRect();
return [box.left + box.width / 2, box.top + box.height / 2];
"""
# How much of Locust's first chart is light red.
SHADED_SHARE = """
const canvas = document.querySelector("canvas");
if (!canvas) return 0;
const { data } = canvas.getContext("2d").getImageData(0, 0, canvas.width, canvas.height);
return data.filter((red, index) => index % 4 === 0 && red - data[index + 1] > 15).length / (data.length / 4);
"""
SPAN = """
const { plots } = figures.get(document.querySelector(".run[open]"));
const { round } = Math;
return Object.values(plots).map(({ scales: { x } }) => [round(x.min * 1000) / 1000, round(x.max * 1000) / 1000]);
"""


@pytest.fixture(scope="module")
def page(tmp_path_factory: pytest.TempPathFactory) -> Path:
    good, update = books(30)
    ledger, long_update = books(SMALL, {LOSS: "reset", REFUSED: "refused"}, detail=HOSTILE)
    runs = [load_run(good, [update]), load_run(ledger, [long_update], name="load2")]
    return write_page(tmp_path_factory.mktemp("report"), summarize(session_of(*runs)), [draw(run) for run in runs])


def test_the_bad_run_is_open_and_its_loss_is_seen(browser: Browser, page: Path) -> None:
    browser.open(page)

    assert browser.run('return [...document.querySelectorAll(".run")].map((each) => each.open)') == [False, True]
    for fate in ("answered", "reset", "refused"):
        place = browser.place_of(fate)
        browser.wait(lambda fate=fate, place=place: browser.shows(fate, place))


def test_pointing_at_a_loss_tells_both_sides(browser: Browser, page: Path) -> None:
    browser.open(page)

    (story,) = browser.stories_at("reset")

    assert story.startswith(
        f"request: run-{LOSS:06d}: connection reset in phase update (while replacing slot 2) client: from "
    )
    assert "to 198.18.0.2:8080 on a fresh connection response: " in story
    assert story.endswith(
        "service: had received but not finished it on task web.2.nk3id8cs7epkf7pm1wfsp41ea at node n2 "
        "received 4.401 s, finished never"
    )


def test_pointing_at_a_task_names_its_node_and_its_end(browser: Browser, tmp_path: Path) -> None:
    ledger, update = books(SMALL)
    task = TaskSpan("n2", f"web.1.{HOSTILE}", ledger.began - 60, update.started + 8, "died with its node")
    run = dataclasses.replace(load_run(ledger, [update]), task_spans=(task,))
    browser.open(write_page(tmp_path, summarize(session_of(run)), [draw(run)]))

    x, y = browser.run(MIDDLE_OF_TASKS)
    browser.emulate("Input.dispatchMouseEvent", type="mouseMoved", x=x, y=y)

    (story,) = browser.wait(lambda: browser.run(STORIES))
    assert story == f"task: web.1.{HOSTILE} on n2\nrunning before the change; died with its node at 8.000 s"


def test_what_a_peer_sent_is_shown_and_not_run(browser: Browser, page: Path) -> None:
    browser.open(page)

    (story,) = browser.stories_at("refused")

    assert HOSTILE in story
    assert browser.run("return [document.title, document.images.length]") == ["FAILED 2 loads: 1 with problems", 0]


def test_locust_s_report_draws_a_fault(driver: Chrome, tmp_path: Path) -> None:
    with scripted_server(lambda request_id: "ok") as server:
        run_open(tmp_path, f"127.0.0.1:{server.port}", rate=20, requests=80, late_after=5)
    mark_report(tmp_path, [Operation("n2 killed", 0.0, math.inf, is_fault=True)])

    driver.get((tmp_path / "locust.html").as_uri())

    Browser(driver).wait(lambda: driver.execute_script(SHADED_SHARE) > 0.2, DRAWN_SECONDS)
    driver.get_log("browser")  # type: ignore[no-untyped-call]  # Locust's page lacks its icons


def test_a_class_can_be_hidden_and_shown_again(browser: Browser, page: Path) -> None:
    browser.open(page)
    place = browser.place_of("reset")
    box = 'document.querySelector(".run[open] input[value=reset]")'
    browser.wait(lambda: browser.shows("reset", place))

    browser.run(f"{box}.click()")
    browser.wait(lambda: not browser.shows("reset", place))

    assert browser.shows("refused", browser.place_of("refused"))
    browser.run(f"{box}.click()")
    browser.wait(lambda: browser.shows("reset", place))


def test_the_time_that_a_request_was_held_can_be_hidden_too(browser: Browser, tmp_path: Path) -> None:
    held = dataclasses.replace(record(1, seconds=3.0), held_seconds=2.0)
    run = load_run(balance([held], [], split_into_phases(0.0, 3.0, []), 1), [])
    browser.open(write_page(tmp_path, summarize(session_of(run)), [draw(run)]))
    place = browser.place_of(HELD)
    browser.wait(lambda: browser.shows(HELD, place))

    browser.run("document.querySelector('.run[open] input[value=held]').click()")

    browser.wait(lambda: browser.shows("answered", place))


def test_it_follows_the_users_colours(browser: Browser, page: Path) -> None:
    browser.open(page)

    browser.emulate("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": "dark"}])

    browser.wait(lambda: browser.lightest_label() > 180)
    red, green, blue = browser.colours_around((5, 300)).pop()
    assert max(red, green, blue) < 60


def test_dragging_across_a_span_enlarges_it_in_all_plots(browser: Browser, page: Path) -> None:
    browser.open(page)
    whole = browser.run(SPAN)
    left, y = browser.place_of("reset")
    right = left + 200

    for kind, x in (("mouseMoved", left), ("mousePressed", left), ("mouseMoved", right), ("mouseReleased", right)):
        browser.emulate("Input.dispatchMouseEvent", type=kind, x=x, y=y, button="left", clickCount=1)

    browser.wait(lambda: browser.run(SPAN) != whole)
    spans = browser.run(SPAN)
    assert spans == [spans[0]] * 4
    assert spans[0][0] == pytest.approx(5.35, abs=0.1)
    browser.run("document.querySelector('.run[open] button[value=whole]').click()")
    browser.wait(lambda: browser.run(SPAN) == whole)


def test_buttons_move_within_the_run(browser: Browser, page: Path) -> None:
    browser.open(page)
    start, end = browser.run(SPAN)[0]

    def press(name: str) -> list[float]:
        browser.run(f"document.querySelector('.run[open] button[value={name}]').click()")
        return [pytest.approx(value, abs=0.002) for value in browser.run(SPAN)[0]]

    length = end - start
    assert press("closer") == [start + length / 4, end - length / 4]
    assert press("later") == [end - length / 2, end]
    assert press("later") == [end - length / 2, end]
    assert press("earlier") == [end - 3 * length / 4, end - length / 4]
    assert press("wider") == [start, end]


def test_a_phone_shows_all_of_it_and_a_tap_tells_a_story(browser: Browser, page: Path) -> None:
    browser.emulate("Emulation.setDeviceMetricsOverride", width=390, height=1600, deviceScaleFactor=1, mobile=True)
    browser.emulate("Emulation.setTouchEmulationEnabled", enabled=True)
    try:
        browser.open(page)
        assert browser.run("return document.documentElement.scrollWidth") == 390
        x, y = browser.place_of("reset")
        browser.emulate("Input.dispatchTouchEvent", type="touchStart", touchPoints=[{"x": x, "y": y}])
        browser.emulate("Input.dispatchTouchEvent", type="touchEnd", touchPoints=[])
        (story,) = browser.wait(lambda: browser.run(STORIES))
        assert f"run-{LOSS:06d}" in story
    finally:
        browser.emulate("Emulation.setTouchEmulationEnabled", enabled=False)


def test_a_run_is_drawn_when_it_is_opened(browser: Browser, page: Path) -> None:
    browser.open(page)
    canvases = "return [...figures.values()].filter(Boolean).length"
    assert browser.run(canvases) == 1

    browser.run('document.querySelector(".run.good > summary").click()')

    browser.wait(lambda: browser.run(canvases) == 2)


def test_one_loss_among_a_hundred_thousand_is_found(browser: Browser, tmp_path: Path) -> None:
    ledger, update = books(LARGE, {LARGE // 2: "reset"}, users=40, seconds=0.024)
    run = load_run(ledger, [update])
    page = write_page(tmp_path, summarize(session_of(run)), [draw(run)])
    assert page.stat().st_size < 3_000_000

    browser.open(page)

    browser.wait(lambda: browser.shows("reset", browser.place_of("reset")))
    (story,) = browser.stories_at("reset")
    assert f"run-{LARGE // 2:06d}: connection reset" in story
