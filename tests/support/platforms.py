"""Which test files need Linux. Elsewhere they are skipped without an import, which might fail."""

from __future__ import annotations

import pytest

from tests.support.prefixes import group_of

_PLUGIN = "tests/unit/pytest_swarm/"
_GENERATOR = "tests/unit/workloads/generator/swarm_loadgen/"
_REASONS = {
    "swarmd runs only there": ("tests/unit/", "tests/simulation/", "tests/fuzz/"),
    "they import the tests of swarmd": ("tests/plugin/test_by_hand",),
    "they run a node's programs": (
        f"{_PLUGIN}checks/shutdown/probe/",
        f"{_PLUGIN}checks/shutdown/test_task_stop",
        f"{_PLUGIN}checks/release/observers/jobs/test_stop_probe",
        "tests/unit/workloads/blocking/",
    ),
    "they use /proc or /dev/full": (
        f"{_PLUGIN}cli/test_watch_safety",
        f"{_PLUGIN}cli/test_watch_undo",
        f"{_PLUGIN}runtime/host/test_writable",
        f"{_GENERATOR}test_generator",
        f"{_GENERATOR}test_launch",
    ),
    "they use loopback addresses other than 127.0.0.1": (
        f"{_PLUGIN}cli/test_sent_requests",
        f"{_GENERATOR}test_dead_node",
        f"{_GENERATOR}test_own_locust_files",
    ),
    "": (_PLUGIN, "tests/unit/workloads/", "tests/unit/benchmarks/", "tests/unit/gate/", ""),
}
"""By the start of a path; the longest match applies. `reserved_port` skips its own callers."""


def why_linux(path: str) -> str:
    """Return why a test file needs Linux, or ""."""
    return group_of(path, _REASONS)


class LinuxModule(pytest.Module):
    def collect(self):
        pytest.skip(f"these tests need Linux: {why_linux(self.nodeid)}")
