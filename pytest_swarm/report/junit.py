"""Keeps the figures of a test's loads as properties of its report: they appear in a JUnit file, and a worker of
pytest-xdist can send them.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING
from xml.etree import ElementTree

from pytest_swarm.analysis.baseline import Figures
from pytest_swarm.analysis.budget import figures_of, is_figure
from pytest_swarm.host.writable import naming_full_disk
from swarm_loadgen.masking import printable

if TYPE_CHECKING:
    from pytest_swarm.analysis.url_findings import WatchRun
    from pytest_swarm.measure.load import LoadRun

_PREFIX = "swarm"
_VALID = "valid"


def properties_of(runs: Iterable[LoadRun | WatchRun]) -> Iterator[tuple[str, object]]:
    """Yield the name and value of each property, such as `swarm.load1.lost`. Times are seconds."""
    for run in runs:
        if not run.has_ended:
            continue
        prefix = f"{_PREFIX}.{run.name}"
        yield f"{prefix}.sent", run.ledger.sent
        for key, value in figures_of(run.ledger).items():
            if value is not None:
                yield f"{prefix}.{key}", value
        yield f"{prefix}.{_VALID}", "no" if run.violations else "yes"
        yield f"{prefix}.proves", "no" if run.violations or run.gaps else "yes"
        yield f"{prefix}.budget", "broken" if run.broken else "kept" if run.verdicts else "none"
        yield f"{prefix}.verdict", run.verdict


def write_junit(path: Path, run: WatchRun, failure: str) -> None:
    """Write a file with one test: the update that was watched. It failed if there is a text that says why."""
    # As pytest lays it out.
    root = ElementTree.Element("testsuites")
    counts = {"tests": "1", "failures": str(int(bool(failure))), "errors": "0", "skipped": "0"}
    duration = f"{run.update.seconds:.3f}"
    suite = ElementTree.SubElement(root, "testsuite", {"name": "swarm-rollout", **counts, "time": duration})
    case = {"classname": "watch", "name": run.address, "time": duration}
    test = ElementTree.SubElement(suite, "testcase", case)
    properties = ElementTree.SubElement(test, "properties")
    for name, value in properties_of([run]):
        ElementTree.SubElement(properties, "property", {"name": name, "value": str(value)})
    if failure:
        ElementTree.SubElement(test, "failure", {"message": failure.partition("\n")[0]}).text = failure
    path.parent.mkdir(parents=True, exist_ok=True)
    # ElementTree writes control characters as they are, and XML has no place for them.
    text = printable(ElementTree.tostring(root, encoding="unicode"))
    with naming_full_disk(path):
        path.write_text(f"<?xml version='1.0' encoding='utf-8'?>\n{text}", encoding="utf-8")


def tells_of_a_load(properties: Iterable[tuple[str, object]]) -> bool:
    """Whether any of these properties belongs to a load."""
    return any(name.startswith(f"{_PREFIX}.") for name, _ in properties)


def figures_in(properties: Iterable[tuple[str, object]]) -> Mapping[str, Figures]:
    """Return the figures of each valid run among these properties, by the name of the run."""
    figures: dict[str, dict[str, float | None]] = defaultdict(dict)
    valid = []
    for name, value in properties:
        prefix, _, rest = name.partition(".")
        run, _, key = rest.partition(".")
        if prefix != _PREFIX or not key:
            continue
        if key == _VALID and value == "yes":
            valid.append(run)
        elif is_figure(key) and isinstance(value, int | float):
            figures[run][key] = value
    return {run: figures[run] for run in valid}
