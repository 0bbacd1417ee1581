"""The browser of the tests of report.html."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

from tests.support.browser import NoBrowser, chrome
from tests.unit.pytest_swarm.report.open_page import DRAWN_SECONDS, Browser

if TYPE_CHECKING:  # the gate collects these tests without running them
    from selenium.webdriver import Chrome


@pytest.fixture(scope="module")
def driver() -> Iterator[Chrome]:
    try:
        with chrome() as driver:
            driver.set_page_load_timeout(DRAWN_SECONDS)
            yield driver
    except NoBrowser as reason:
        pytest.skip(str(reason))


@pytest.fixture
def browser(driver: Chrome) -> Iterator[Browser]:
    one = Browser(driver)
    one.emulate("Emulation.setDeviceMetricsOverride", width=1200, height=1600, deviceScaleFactor=1, mobile=False)
    one.emulate("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": "light"}])
    yield one
    assert one.complaints() == []
    assert one.run('return performance.getEntriesByType("resource").map((each) => each.name)') == []
