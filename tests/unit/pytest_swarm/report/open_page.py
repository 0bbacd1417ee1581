"""A report that is open in a real browser."""

from __future__ import annotations

import io
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from PIL import Image, ImageColor

from pytest_swarm.report.figure import COLOURS

if TYPE_CHECKING:  # the gate collects these tests without running them
    from selenium.webdriver import Chrome

HOSTILE = "</script><img src=x onerror=document.title='gotcha'>"
DRAWN_SECONDS = 90.0
REACTION_SECONDS = 20.0

# Where a request's bar ends in the window. Chromium asked by its driver answers with such numbers only.
PLACE_OF_END = """
const [fate, index] = arguments;
const { plots, data } = figures.get(document.querySelector(".run[open]"));
const { right, row } = data.bars[fate];
const box = plots.requests.over.getBoundingClientRect();
return [box.left + plots.requests.valToPos(right[index], "x"), box.top + plots.requests.valToPos(row[index], "y")];
"""
PLACE_OF_LABELS = """
const { plots } = figures.get(document.querySelector(".run[open]"));
const [all, frame] = [plots.requests.root, plots.requests.over].map((each) => each.getBoundingClientRect());
return [all.left, frame.top, frame.left - 2, frame.bottom];
"""
STORIES = """
const shown = [...document.querySelectorAll(".tooltip")].filter((each) => each.checkVisibility());
return shown.map((each) => each.innerText);
"""


class Browser:
    """Chromium with one page of a report open."""

    def __init__(self, driver: Chrome) -> None:
        self.driver = driver

    def open(self, page: Path) -> None:
        self.driver.get(page.as_uri())
        self.wait(lambda: self.run('return document.querySelector(".run[open]")?.dataset.drawn'), DRAWN_SECONDS)

    def run(self, script: str, *arguments: Any) -> Any:
        return self.driver.execute_script(script, *arguments)

    def wait(self, condition: Any, seconds: float = REACTION_SECONDS) -> Any:
        from selenium.webdriver.support.wait import WebDriverWait

        return WebDriverWait(self.driver, seconds, poll_frequency=0.1).until(lambda _: condition())

    def emulate(self, command: str, **settings: Any) -> None:
        self.driver.execute_cdp_cmd(command, settings)

    def place_of(self, fate: str, index: int = 0) -> tuple[float, float]:
        x, y = self.run(PLACE_OF_END, fate, index)
        return x - 2, y

    def stories_at(self, fate: str) -> list[str]:
        """Point at the end of the first request of this fate, and return what is told there."""
        x, y = self.place_of(fate)
        self.emulate("Input.dispatchMouseEvent", type="mouseMoved", x=x, y=y)
        stories: list[str] = self.wait(lambda: self.run(STORIES))
        return [" ".join(story.split()) for story in stories]

    def colours_around(self, place: tuple[float, float]) -> set[Any]:
        image = Image.open(io.BytesIO(self.driver.get_screenshot_as_png())).convert("RGB")
        x, y = round(place[0]), round(place[1])
        return {image.getpixel((x + dx, y + dy)) for dx in range(-2, 3) for dy in range(-2, 3)}

    def shows(self, fate: str, place: tuple[float, float]) -> bool:
        return ImageColor.getrgb(COLOURS[fate]) in self.colours_around(place)

    def lightest_label(self) -> int:
        """How light the lightest pixel among the names of the lanes is, from 0 to 255."""
        left, top, right, bottom = self.run(PLACE_OF_LABELS)
        image = Image.open(io.BytesIO(self.driver.get_screenshot_as_png())).convert("L")
        _, lightest = image.crop((round(left), round(top), round(right), round(bottom))).getextrema()
        return int(lightest)

    def complaints(self) -> list[str]:
        log: Sequence[dict[str, Any]] = self.driver.get_log("browser")  # type: ignore[no-untyped-call]
        return [entry["message"] for entry in log if entry["level"] == "SEVERE"]
