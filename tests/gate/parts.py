"""How the gate divides its work. With xdist, every worker would collect all tests, which takes a quarter longer."""

from __future__ import annotations

import dataclasses
import functools
import re
import sys
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

from tests.support.prefixes import group_of

ROOT = Path(__file__).parents[2]
_PLUGIN = "tests/unit/pytest_swarm"
WITHOUT_DOCKER = ("tests/unit", "tests/architecture", "tests/plugin", "tests/simulation", "tests/fuzz")
"""The folders that a plain `pytest` runs."""

QUICK = "quick"
INTEGRATION = "integration"
"""The gate's two tiers: `make test` runs the first, and `make integration` the tests with the marker of that name."""
_SELECTIONS = {QUICK: f" and not {INTEGRATION}", INTEGRATION: f" and {INTEGRATION}", None: ""}
_WHOLE_FILE = re.compile(rf"^pytestmark = .*pytest\.mark\.{INTEGRATION}\b", re.MULTILINE)
QUICK_ON_CLUSTERS = (
    "tests/cluster/test_dns.py::test_dns_during_an_update",
    "tests/cluster/test_failover.py::test_leader_failover",
)
"""An update with a DNS watch, and a leader failover. All other tests that are marked `gate` are integration tests."""

CHECKS = {
    "load": ("tests/unit/workloads",),
    "api": ("tests/fuzz", *(f"tests/unit/orchestrator/{name}" for name in ("api", "executor", "raft"))),
    "swarmd": ("tests/unit",),
    "commands": (f"{_PLUGIN}/cli",),
    "watch": (f"{_PLUGIN}/cli/test_watch",),
    "plugin": (_PLUGIN,),
    "analysis": (f"{_PLUGIN}/analysis", f"{_PLUGIN}/snapshots"),
    "release": (f"{_PLUGIN}/checks/release", f"{_PLUGIN}/checks/statements"),
    "measure": (f"{_PLUGIN}/load", f"{_PLUGIN}/measure", f"{_PLUGIN}/checks/shutdown", f"{_PLUGIN}/test_ruler"),
    "whole": ("tests",),
    "lint": ("tests/plugin/test_example_types",),
}
"""The tests without Docker, by the start of their paths. A file belongs to the part with the longest match.

The longest parts come first, so that no core is idle at the end. `commands`, `watch` and `measure` time real processes,
which stall for seconds while the clusters boot, so they must not be among the first three.
"""
_LONGEST_QUICK_PARTS = ("whole", "swarmd", "plugin", "analysis")
CLUSTERS = {
    "shared-cluster": ("tests",),
    "own-clusters": (
        "tests/cluster/release/test_example",
        "tests/cluster/release/test_readme",
        "tests/cluster/test_cluster_command",
    ),
}
"""The same for the tests marked `gate`."""


@dataclasses.dataclass(frozen=True)
class Part:
    name: str
    command: Sequence[str]
    needs_docker: bool = False
    after: str = ""
    """The part that must pass first."""


BYTECODE = Part(
    "bytecode", [sys.executable, "-m", "compileall", "-q", "-j0", "orchestrator", "pytest_swarm", "workloads"]
)
"""Otherwise all parts would compile and write the same modules at once."""
IMAGES = Part(
    "images", [sys.executable, "-m", "pytest_swarm.cluster.lifecycle.preflight"], needs_docker=True, after=BYTECODE.name
)


def check_parts(tier: str | None = None) -> list[Part]:
    """Return the parts without Docker: those of one tier, or of both."""
    files = _test_files(WITHOUT_DOCKER)
    parts = []
    for name, own in divide([file for file in files if _has_tests_of(tier, file)], CHECKS).items():
        plugins = ["-p", "hypothesispytest", "-p", "syrupy"]
        command = _pytest(*plugins, "-m", f"not weekly{_SELECTIONS[tier]}", *_as_folders(own, files))
        parts.append(Part(name, command, after=BYTECODE.name))
    if tier == QUICK:
        parts.sort(key=lambda part: part.name not in _LONGEST_QUICK_PARTS)
    return parts if tier == INTEGRATION else _with_linters(parts)


def _with_linters(parts: Sequence[Part]) -> list[Part]:
    """The test of the part `lint` reuses mypy's cache, so it runs after the linters, if it is in this tier."""
    tests = next((part.command for part in parts if part.name == "lint"), ["true"])
    command = ["sh", "-c", 'make --no-print-directory lint && exec "$@"', "sh", *tests]
    return [*(part for part in parts if part.name != "lint"), Part("lint", command, after=BYTECODE.name)]


def cluster_parts(nodes: int, report: Path, tier: str | None = None) -> list[Part]:
    """Return the parts on Docker: those of one tier, or of both."""
    if tier == QUICK:
        divided = {"shared-cluster": list(QUICK_ON_CLUSTERS)}
    else:
        # Collecting the other files would add seconds to each process.
        files = _test_files(["tests/cluster", "tests/article"])
        divided = divide([file for file in files if has_marker(ROOT / file, "gate")], CLUSTERS)
    parts = []
    for name, own in divided.items():
        options = [f"--swarm-nodes={nodes}", f"--swarm-report-dir={report / name}", "-m", f"gate{_SELECTIONS[tier]}"]
        parts.append(Part(name, _pytest(*options, *own), needs_docker=True, after=IMAGES.name))
    return parts


def _has_tests_of(tier: str | None, file: str) -> bool:
    """Whether the file may have tests of the tier. Its text decides, because importing it would take far longer."""
    if tier == QUICK:
        return not _WHOLE_FILE.search((ROOT / file).read_text("utf-8"))
    return tier is None or has_marker(ROOT / file, INTEGRATION)


@functools.cache
def has_marker(file: Path, marker: str) -> bool:
    return f"pytest.mark.{marker}" in file.read_text("utf-8")


def divide(files: Iterable[str], parts: Mapping[str, Sequence[str]]) -> dict[str, list[str]]:
    """Give each file to exactly one part."""
    divided: dict[str, list[str]] = {name: [] for name in parts}
    for file in files:
        divided[group_of(file, parts)].append(file)
    return {name: own for name, own in divided.items() if own}


def _as_folders(own: Sequence[str], files: Sequence[str]) -> list[str]:
    """Name whole folders where possible: pytest lists a folder again for each file argument."""
    shared = {folder for file in set(files).difference(own) for folder in Path(file).parents}
    paths = []
    for file in map(Path, own):
        whole = [folder for folder in file.parents if folder not in shared]
        paths.append(str(whole[-1] if whole else file))
    return list(dict.fromkeys(paths))


def _test_files(folders: Iterable[str]) -> list[str]:
    return sorted(str(path.relative_to(ROOT)) for folder in folders for path in (ROOT / folder).rglob("test_*.py"))


def _pytest(*arguments: str) -> list[str]:
    # Autoloading all installed plugins would add seconds to every process, and they would share pytest's cache.
    plugins = ["--disable-plugin-autoload", "-p", "swarm_rollout", "-p", "pytest_timeout", "-p", "no:cacheprovider"]
    return [str(Path(sys.executable).with_name("pytest")), *plugins, "-q", "--color=no", "--durations=10", *arguments]
