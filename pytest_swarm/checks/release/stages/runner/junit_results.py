"""Reads the results of a test runner from JUnit XML, and from the records of our hooks. Pure."""

from __future__ import annotations

import contextlib
import dataclasses
import json
import math
import re
from collections import Counter
from collections.abc import Container, Iterable, Iterator
from datetime import datetime
from urllib.parse import urlsplit
from xml.etree import ElementTree

from pytest_swarm.analysis.audits.release.combinations import Outcome
from pytest_swarm.checks.release.stages.runner.places import place_in, without_colours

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
    selectors: tuple[str, ...] = ()
    """The selectors with which the runner can run only this test; empty if it cannot."""


def reported(records: Iterable[bytes], documents: Iterable[tuple[float, bytes]]) -> list[Case]:
    """Return the tests that the hooks have recorded, and all others in the JUnit files, given with their times."""
    recorded = []
    known = set()
    for line in records:
        with contextlib.suppress(ValueError):  # a killed runner may leave half a line
            record = json.loads(line)
            times = record["times"] or [0.0]
            message = without_colours(record.get("message", ""))
            case = Case(record["name"], Outcome(record["outcome"]), message, min(times), max(times))
            place = place_in(record.get("trace", ""))
            recorded.append(dataclasses.replace(case, place=place, selectors=tuple(record["selectors"])))
            known.update([case.name, *record.get("aliases", [])])
    others: list[Case] = []
    next_started = math.inf
    for written, document in sorted(documents, reverse=True):
        # Some runners write all files at the end. A file's tests may then have run before the next file's.
        delay = max(0.0, written - next_started)
        others[:0] = cases = [
            dataclasses.replace(case, started=case.started - delay) if case.is_estimated else case
            for case in cases_in(document, written, known)
        ]
        next_started = min((case.started + _SLACK_SECONDS for case in cases), default=next_started)
    return recorded + others


def cases_in(document: bytes, written: float, known: Container[str] = ()) -> list[Case]:
    """Return the unknown tests of a file that was written at a Unix time; none if it is not JUnit XML."""
    try:
        elements = list(ElementTree.fromstring(document).iter("testcase"))
    except (ElementTree.ParseError, ValueError, LookupError):
        return []
    seen: Counter[str] = Counter()
    cases = []
    for element, times in zip(elements, _times(elements, written), strict=True):
        name = "::".join(filter(None, [element.get("classname"), element.get("name")]))
        if name in known or not (name or len(element)):  # pytest leaves an empty element for an interrupted test
            continue
        seen[name] += 1  # Playwright repeats a name for each browser
        failure = next((child for child in element if child.tag in ("failure", "error")), None)
        message = "" if failure is None else failure.get("message") or failure.text or ""
        outcome = Outcome.PASSED if element.find("skipped") is None else Outcome.SKIPPED
        name += f" ({seen[name]})" if seen[name] > 1 else ""
        place = "" if failure is None else place_in(failure.text or message)
        cases.append(Case(name, outcome if failure is None else Outcome.FAILED, message, *times, place))
    return cases


def combined(cases: Iterable[Case], base_url: str) -> list[Case]:
    """Merge the reports of one command: a test fails if it fails in any. Names lose the port, which varies by run."""
    port = re.compile(rf"(:|%3A|(?<=127.0.0.1).){urlsplit(base_url).port}(?!\d)", re.IGNORECASE)
    found: dict[str, Case] = {}
    for case in cases:
        name = port.sub(r"\1PORT", case.name)
        if base_url:
            name = name.replace(port.sub(r"\1PORT", base_url), "$BASE_URL")
        if name not in found or _PRECEDENCE.index(case.outcome) > _PRECEDENCE.index(found[name].outcome):
            found[name] = dataclasses.replace(case, name=name)
    return list(found.values())


def _times(elements: list[ElementTree.Element], written: float) -> Iterator[tuple[float, float, bool]]:
    """Yield each test's start and end, and whether they are estimated: most runners report only durations."""
    durations = [_number(element.get("time")) for element in elements]
    started = written - sum(durations)
    for element, seconds in zip(elements, durations, strict=True):
        exact = _timestamp(element.get("timestamp", ""))
        is_exact = exact > 0 and exact + seconds <= written + _SLACK_SECONDS
        yield (exact, exact + seconds, False) if is_exact else (started - _SLACK_SECONDS, started + seconds, True)
        started += seconds


def _timestamp(text: str) -> float:
    """Parse an ISO timestamp as a Unix time. Return 0 if it has no time zone or no fractions of a second."""
    with contextlib.suppress(ValueError):
        if "." in text and (moment := datetime.fromisoformat(text)).tzinfo:
            return moment.timestamp()
    return 0.0


def _number(text: str | None) -> float:
    with contextlib.suppress(ValueError):
        return number if math.isfinite(number := float(text or 0)) else 0.0
    return 0.0
