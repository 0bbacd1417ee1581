"""The main loop of a broker's probe.

The first line of the input is the plan. The probe prints one report for that line and for each further one, and ends
with its input.
"""

from __future__ import annotations

import json
import signal
import sys
from collections.abc import Callable, Mapping
from typing import Any, Protocol

from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import Job

_IDLE_SECONDS = 1800


class BrokerFollower(Protocol):
    """Follows one kind of broker, and reports on request. The methods raise OSError."""

    def follow_until_input(self) -> None: ...

    def report(self, request: Mapping[str, Any]) -> dict[str, Any]:
        """Return all `jobs`, the `consumers`, and what else this broker shows."""


def serve(start: Callable[[Mapping[str, Any]], BrokerFollower]) -> None:
    """Respond to each request, with only those jobs that have changed."""
    sent: set[Job] = set()
    try:
        line = sys.stdin.readline()
        probe = start(json.loads(line))
        while line:
            signal.alarm(_IDLE_SECONDS)  # in case the engine does not close the input of a client that was killed
            report = probe.report(json.loads(line))
            jobs = set(report["jobs"])
            _print({**report, "jobs": sorted(jobs - sent)})
            sent = jobs
            probe.follow_until_input()
            line = sys.stdin.readline()
    except OSError as error:
        _print({"problem": str(error)})
        # Wait for the next request, which would otherwise get a closed connection instead of this message.
        sys.stdin.readline()


def _print(report: Mapping[str, Any]) -> None:
    sys.stdout.write(json.dumps(report) + "\n")
    sys.stdout.flush()
