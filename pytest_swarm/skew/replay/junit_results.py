"""Reads the results of a test runner from JUnit XML. Pure."""

from __future__ import annotations

import contextlib
import dataclasses
import math
import re
from collections import Counter
from collections.abc import Iterable, Iterator
from urllib.parse import urlsplit
from xml.etree import ElementTree

from pytest_swarm.audits.combinations import Outcome
from pytest_swarm.runtime.case_times import PROPERTY

_SLACK_SECONDS = 0.3
_PRECEDENCE = (Outcome.SKIPPED, Outcome.PASSED, Outcome.FAILED)


@dataclasses.dataclass(frozen=True)
class Case:
    """One test. `started` and `finished` are Unix times that enclose its requests."""

    name: str
    outcome: Outcome
    message: str = dataclasses.field(default="", repr=False)
    started: float = 0.0
    finished: float = math.inf
    is_estimated: bool = False
    """Whether the times may enclose the requests of a neighbouring test instead."""
    place: str = ""
    """Where in its code the test failed. Two runs that fail at the same statement have the same place."""


def cases_in(document: bytes, written: float) -> list[Case]:
    """Return the tests of a file that was written at a Unix time; none if it is not JUnit XML."""
    try:
        elements = list(ElementTree.fromstring(document).iter("testcase"))
    except (ElementTree.ParseError, ValueError, LookupError):
        return []
    seen: Counter[str] = Counter()
    cases = []
    for element, times in zip(elements, _times(elements, written), strict=True):
        name = "::".join(filter(None, [element.get("classname"), element.get("name")]))
        seen[name] += 1  # Playwright repeats a name for each browser
        failure = next((each for each in element if each.tag in ("failure", "error")), None)
        message = "" if failure is None else failure.get("message") or failure.text or ""
        outcome = Outcome.PASSED if element.find("skipped") is None else Outcome.SKIPPED
        name += f" ({seen[name]})" * (seen[name] > 1)
        cases.append(Case(name, outcome if failure is None else Outcome.FAILED, message, *times))
    return cases


def combined(cases: Iterable[Case], base_url: str) -> list[Case]:
    """Merge the reports of one command: a test fails if it fails in any. Names lose the port, which varies by run."""
    port = re.compile(rf"(:|%3A|(?<=127.0.0.1).){urlsplit(base_url).port}(?!\d)", re.IGNORECASE)
    found: dict[str, Case] = {}
    for case in cases:
        name = port.sub(r"\1PORT", case.name).replace(port.sub(r"\1PORT", base_url), "$BASE_URL")
        if name not in found or _PRECEDENCE.index(case.outcome) > _PRECEDENCE.index(found[name].outcome):
            found[name] = dataclasses.replace(case, name=name)
    return list(found.values())


def _times(elements: list[ElementTree.Element], written: float) -> Iterator[tuple[float, float, bool]]:
    """JUnit has only durations, so the times are estimated from the end, unless our pytest plugin has added them."""
    durations = [_number(each.get("time")) for each in elements]
    started = written - sum(durations)
    for element, seconds in zip(elements, durations, strict=True):
        exact = [_number(each.get("value")) for each in element.iter("property") if each.get("name") == PROPERTY]
        yield (min(exact), max(exact), False) if exact else (started - _SLACK_SECONDS, started + seconds, True)
        started += seconds


def _number(text: str | None) -> float:
    with contextlib.suppress(ValueError):
        return number if math.isfinite(number := float(text or 0)) else 0.0
    return 0.0
