"""The result of stopping a service's new version while requests were in flight. Pure."""

from __future__ import annotations

import re
import textwrap
from collections.abc import Mapping
from typing import Annotated

from msgspec import Meta, Struct

from pytest_swarm.analysis.audits.base import Audit
from pytest_swarm.analysis.budget import ABANDONED_KEY

_FAST_SECONDS = 0.005
"""A faster route may have no request in flight for long enough to be seen."""
_COMMANDS_SHOWN = 6
_WIDTH = 100
_LABEL_WIDTH = 11


class TaskProcess(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A process of the task just before the signal."""

    pid: int
    parent: int
    command: Annotated[str, Meta(description="Shortened, and with secrets masked.")]
    listens: Annotated[bool, Meta(description="Whether it, or a worker of it, has the listening socket.")]


class TaskStop(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """One stop of one task."""

    signal: str
    exit_seconds: Annotated[float, Meta(description="From the signal until the exit, or until SIGKILL.")]
    exit_code: int | None
    was_killed: Annotated[bool, Meta(description="Whether the task outlasted its grace period.")]
    abandoned: Annotated[int, Meta(description="In-flight requests without a complete response, or with a 5xx.")]
    completed: Annotated[int, Meta(description="Requests from before the signal that got their response after it.")]
    rejected: Annotated[int, Meta(description="Requests from after the signal that got a 5xx.")]

    def __str__(self) -> str:
        ending = "SIGKILL" if self.was_killed else "exit"
        code = "" if self.exit_code is None else f" (exit code {self.exit_code})"
        return f"{self.signal}, then {ending} after {self.exit_seconds:.2f} s{code}"


class ShutdownFault(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Why a task abandons requests, and how to fix that."""

    code: Annotated[str, Meta(description="A stable identifier, such as `signal-not-received`.")]
    title: str
    seen: Annotated[str, Meta(description="The observation that identifies this fault.")]
    cost: Annotated[str, Meta(description="What it costs in an update on the tested orchestrator.")]
    fix: str
    config: Annotated[str, Meta(description="The Dockerfile line, Compose key or keyword of the fix.")] = ""


class ShutdownAudit(Audit, frozen=True, kw_only=True):
    """Whether a version of a service finishes its in-flight requests when a task is stopped."""

    service: str
    image: str = ""
    not_tested: str = ""
    """Why the shutdown was not tested; empty if it was."""
    abandoned: int = 0
    """The requests that the first stop abandoned, if another stop confirmed it; else 0."""
    fault: ShutdownFault | None = None
    """The cause and its fix, if requests were abandoned."""
    request: str = ""
    """The method and the path, without the query."""
    port: int = 0
    """The container's port that received it."""
    status: int = 0
    """The status of that request before the signal."""
    is_own_request: bool = False
    """False if `GET /` replaced the load's request."""
    latency_seconds: float = 0.0
    """The latency of that request without other clients."""
    stops: tuple[TaskStop, ...] = ()
    """The signal, the time until the exit, the exit code and the counts of each stop."""
    processes: tuple[TaskProcess, ...] = ()
    fault_of_old: ShutdownFault | None = None
    """The old version's fault. It is tested only if its stops lost requests, and the new version has passed."""
    other_services: tuple[str, ...] = ()
    """Changed too, and not tested."""

    def metrics(self) -> Mapping[str, float]:
        return {} if self.not_tested else {ABANDONED_KEY: self.abandoned}

    @property
    def is_route_too_fast(self) -> bool:
        return self.latency_seconds < _FAST_SECONDS

    @property
    def headline(self) -> str:
        """One line with the result."""
        subject = f"the shutdown of {self.image or self.service}"
        if self.not_tested:
            return f"{subject} was not tested: {self.not_tested}"
        if self.fault is not None:
            return f"{subject} abandons requests: {self.fault.title}"
        which = " in two of three stops" if self.stops[0].abandoned else ""
        return f"{subject} abandoned no request to {self.request}{which}: {self.stops[-1]}"

    def evidence(self) -> list[tuple[str, str]]:
        """Return the observations behind a fault, each with a label."""
        if self.fault is None:
            return []
        counts = ", ".join(str(stop.abandoned) for stop in self.stops)
        return [
            ("stop", str(self.stops[0])),
            ("count", f"{self.request}, abandoned in each of {len(self.stops)} stops: {counts}"),
            ("seen", self.fault.seen),
            ("PIDs", self._process_list()),
            ("cost", self.fault.cost),
        ]

    def caveats(self) -> list[str]:
        """Return what may harm users although no request counts as abandoned."""
        if self.not_tested or self.fault is not None:
            return []
        first = self.stops[0]
        last = self.stops[-1]
        caveats = []
        if first.abandoned:
            caveats.append(f"one stop abandoned requests ({first.abandoned}): test the shutdown on a slower route")
        if last.was_killed:
            caveats.append(
                f"the task did not exit on {last.signal}, so each stop takes its whole grace period: make all of its "
                f"processes exit ({self._process_list()})"
            )
        return caveats

    def limits(self) -> list[str]:
        """Return what a pass did not test."""
        if self.not_tested:
            return []
        limits = []
        if self.fault is None:
            limits.append(self._route_limit())
        if self.fault is None and self.stops[-1].rejected:
            limits.append(
                f"requests that arrived after the signal got a 5xx ({self.stops[-1].rejected}), which is allowed"
            )
        if self.other_services:
            limits.append(f"the shutdown of {', '.join(self.other_services)} was not tested")
        return limits

    def explain(self) -> str:
        """Return the result with its evidence and its fix, or with what it did not test."""
        rows = [*self.evidence(), *(("warning", text) for text in self.caveats())]
        if self.fault is not None:
            rows.append(("fix", self.fault.fix))
        headline = textwrap.fill(self.headline, _WIDTH, subsequent_indent="  ", break_on_hyphens=False)
        lines = [headline, *(_labelled(label, text) for label, text in rows)]
        if self.fault is not None and self.fault.config:
            lines.append(textwrap.indent(self.fault.config, " " * (_LABEL_WIDTH + 2)))
        lines += [_labelled("note", text) for text in self.limits()]
        return "\n".join(lines)

    def _route_limit(self) -> str:
        milliseconds = self.latency_seconds * 1000
        route = f"{self.request} ({milliseconds:.{0 if milliseconds >= 10 else 1}f} ms, status {self.status})"
        if self.is_route_too_fast:
            return (
                f"{route} is too fast to show a server that exits at once: test the shutdown on a slower route. "
                "Streams and background work were not tested"
            )
        return f"the shutdown was not tested with routes slower than {route}, streams or background work"

    def _process_list(self) -> str:
        """Workers whose commands differ only in numbers are counted, not listed."""
        groups: dict[str, list[TaskProcess]] = {}
        for process in self.processes:
            groups.setdefault(re.sub(r"\d+", "", process.command), []).append(process)
        parts = []
        for first, *others in groups.values():
            more = f" (and {len(others)} like it)" if others else ""
            parts.append(f"{first.pid} `{first.command}`{more}")
        return ", ".join(parts[:_COMMANDS_SHOWN]) + (", ..." if parts[_COMMANDS_SHOWN:] else "")


def _labelled(label: str, text: str) -> str:
    margin = f"  {label}".ljust(_LABEL_WIDTH)
    return textwrap.fill(
        text, _WIDTH, initial_indent=margin, subsequent_indent=" " * _LABEL_WIDTH, break_on_hyphens=False
    )
