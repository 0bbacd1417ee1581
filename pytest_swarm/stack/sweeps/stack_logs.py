"""Finds the exceptions that the services of a stack have logged within a time, and had not logged before a release."""

from __future__ import annotations

import dataclasses
import math
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from pytest_swarm.analysis.log_errors import shortened
from pytest_swarm.analysis.task_lifetimes import lifetimes_of
from pytest_swarm.cluster.confidential import OutputFilter
from pytest_swarm.cluster.logs.log_files import RawLog
from pytest_swarm.cluster.logs.log_lines import parse_lines
from pytest_swarm.measure.saved_logs import read_logs
from pytest_swarm.skew.core.evidence import Occurrence, Symptom
from pytest_swarm.skew.core.logged_errors import logged_errors
from pytest_swarm.stack.client.versions import ServiceLine
from pytest_swarm.stack.release import Release
from pytest_swarm.stack.sweeps.plan import code_of

Errors = dict[Symptom, Occurrence]
_Filter = Callable[[RawLog, float], bool]
_READ_SECONDS = 20.0
"""Longer than for a log that is only saved: an unread exception would let the release pass."""


@dataclasses.dataclass(frozen=True)
class Span:
    since: float
    until: float = math.inf


class StackLogs:
    def __init__(self, release: Release) -> None:
        self._release = release
        self.known: set[Symptom] = set()
        """The errors that are no fault of the release."""
        self.unread: dict[str, str] = {}
        """Why the log of a service is incomplete."""

    def new_errors(self, since: float) -> Errors:
        """Read the logs now."""
        read_logs(self._release.swarm, self._release.services[self._release.main], _READ_SECONDS)
        return self._errors(lambda _, moment: moment >= since)

    def while_running(self, span: Span, excluded: list[Span]) -> Errors:
        """Return the new errors of the stack's own tasks, without those of their stops. This reads nothing."""
        stops = {
            f"tasks/{lifetime.task}": lifetime.stop_requested - lifetime.near
            for service in self._release.services.values()
            for lifetime in lifetimes_of(service.transitions)
        }

        def counts(log: RawLog, moment: float) -> bool:
            is_running = span.since <= moment < min(span.until, stops.get(log.source.path, math.inf))
            return is_running and not log.source.role and not any(gap.since <= moment <= gap.until for gap in excluded)

        return self._errors(counts)

    def _errors(self, counts: _Filter) -> Errors:
        found = logged_errors(self._lines(counts))
        return {symptom: error for symptom, error in found.items() if symptom not in self.known}

    def _lines(self, counts: _Filter) -> Iterator[ServiceLine]:
        swarm = self._release.swarm
        names = {service.name: name for name, service in self._release.services.items()}
        for log in swarm.log_archive.logs():
            name = names.get(log.source.spec["Name"])
            # The output of a migration or a seed is not that of a service.
            if name is None or log.source.role not in ("", "copy"):
                continue
            redact = OutputFilter(log.source.spec, swarm.confidential)
            if log.error:
                self.unread[name] = shortened(log.error, redact)
            is_new = self._is_new(name, log.source.spec)
            for line in parse_lines(log.lines):
                if counts(log, line.time):
                    yield ServiceLine(*line, redact, name, is_new)

    def _is_new(self, name: str, spec: Mapping[str, Any]) -> bool | None:
        if name in self._release.added:
            return True
        change = self._release.changes.get(name)
        if change is None or code_of(change.old_spec) == code_of(change.new_spec):
            return None
        return code_of(spec) != code_of(change.old_spec)
