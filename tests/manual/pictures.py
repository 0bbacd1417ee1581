"""Takes the pictures for the docs from a report.html: the request chart of a load.

    python -m tests.manual.pictures examples/shop/swarm-report docs/images web=old-version web=report

Each argument after the folder is a part of a test's name and the name of its picture. The picture `report` is the
verdict and the matrix instead. Both come from `check compose.yml --image shop:2 --run 'pytest tests' --rollback`.
The picture `single` is the README's failing test: `report docs/images test_update=single`.
The picture `grid` is the sweeps of the README's release: `report docs/images test_release=grid`.
"""

from __future__ import annotations

import sys
from pathlib import Path

from tests.support.browser import chrome

WIDTH = 1050
FIGURE = """
const run = [...document.querySelectorAll(".run")].find((each) => each.innerText.includes(arguments[0]));
for (const each of document.querySelectorAll(".run")) each.open = each === run;
return run;
"""
ONLY_REQUESTS = """
const { plots } = figures.get(arguments[0]);
for (const name of ["rates", "latency"]) plots[name].root.style.display = "none";
return arguments[0].querySelector(".plots");
"""
UP_TO_MATRIX = """
for (let each = arguments[0].querySelector(".matrix"); (each = each.nextElementSibling); ) each.style.display = "none";
for (const each of document.querySelectorAll("footer, .legend ul")) each.style.display = "none";
return document.body;
"""


def main(report: str, folder: str, *pictures: str) -> None:
    from selenium.webdriver.support.wait import WebDriverWait

    with chrome() as driver:
        for picture in pictures:
            test, _, name = picture.partition("=")
            is_page = name == "report"
            driver.execute_cdp_cmd(
                "Emulation.setDeviceMetricsOverride",
                {"width": WIDTH, "height": 3000, "deviceScaleFactor": 1.5 if is_page else 1, "mobile": False},
            )
            driver.get((Path(report) / "report.html").resolve().as_uri())
            run = driver.execute_script(FIGURE, test)
            WebDriverWait(driver, 60).until(lambda _, run=run: run.get_attribute("data-drawn"))
            figure = driver.execute_script(ONLY_REQUESTS, run)
            if is_page:
                figure = driver.execute_script(UP_TO_MATRIX, run)
            elif name == "grid":
                figure = run.find_element("css selector", ".matrix")
            figure.screenshot(str(Path(folder) / f"{name}.png"))


if __name__ == "__main__":
    main(*sys.argv[1:])
