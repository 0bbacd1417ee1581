"""Takes the pictures for the docs from a report folder.

    python -m tests.manual.pictures REPORT docs/images TEST=NAME ...

TEST is a part of a test's name. The picture is the chart of its run, except for three names: `report` is the top of
the page, `grid` the sweeps, and `locust` the chart in Locust's own report. The reports come from these runs:

- `pytest tests/manual/picture_scenarios.py --swarm-nodes=1 --swarm-no-shutdown-check --swarm-report-dir=REPORT`:
  single=single not_ready=not-ready stopped=stopped sessions=sessions missing_file=missing-file cache=cache
- the test that the README's search prints: test_update=disturbed
- the README's release of examples/shop: test_release=grid test_release=locust test_release=report
- `swarm-rollout check compose.yml --image shop:2 --run 'pytest tests' --rollback` in that folder: web=old-version
"""

from __future__ import annotations

import sys
import time
from pathlib import Path

from tests.support.browser import chrome

WIDTH = 1050
USUAL_PLOTS = ["bands", "tasks", "requests"]
PLOTS = {"disturbed": ["bands", "replicas0", "rates", "latency"]}
FIGURE = """
const names = [...document.querySelectorAll(".run .scenario")];
const run = names.find((name) => name.innerText.includes(arguments[0])).closest(".run");
for (const each of document.querySelectorAll(".run")) each.open = each === run;
return run;
"""
ONLY_PLOTS = """
for (const [name, plot] of Object.entries(figures.get(arguments[0]).plots)) {
  plot.root.hidden = plot.root.previousSibling.hidden = !arguments[1].includes(name);
}
for (const each of arguments[0].querySelectorAll(".plots > [hidden]")) each.style.display = "none";
return arguments[0].querySelector(".plots");
"""
UP_TO_CHART = """
for (let each = arguments[0].querySelector(".figure"); (each = each.nextElementSibling); ) each.style.display = "none";
for (const each of document.querySelectorAll("footer, .legend ul, .tools")) each.style.display = "none";
return document.body;
"""
ANIMATION_SECONDS = 2


def main(report: str, folder: str, *pictures: str) -> None:
    with chrome() as driver:
        for picture in pictures:
            test, _, name = picture.partition("=")
            scale = 1.5 if name == "report" else 1
            driver.execute_cdp_cmd(
                "Emulation.setDeviceMetricsOverride",
                {"width": WIDTH, "height": 3000, "deviceScaleFactor": scale, "mobile": False},
            )
            driver.get((Path(report) / "report.html").resolve().as_uri())
            subject(driver, test, name).screenshot(str(Path(folder) / f"{name}.png"))


def subject(driver, test: str, name: str):
    """Return the element to picture, once it is drawn."""
    from selenium.webdriver.support.wait import WebDriverWait

    run = driver.execute_script(FIGURE, test)
    WebDriverWait(driver, 60).until(lambda _: run.get_attribute("data-drawn"))
    chart = driver.execute_script(ONLY_PLOTS, run, PLOTS.get(name, USUAL_PLOTS))
    if name == "report":
        return driver.execute_script(UP_TO_CHART, run)
    if name == "grid":
        return run.find_element("css selector", ".matrix")
    if name == "locust":
        driver.get(run.find_element("link text", "Locust's report").get_attribute("href"))
        chart = WebDriverWait(driver, 60).until(lambda _: driver.find_element("css selector", "canvas"))
        time.sleep(ANIMATION_SECONDS)
    return chart


if __name__ == "__main__":
    main(*sys.argv[1:])
