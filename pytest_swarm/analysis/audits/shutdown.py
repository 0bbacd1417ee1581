"""The result of stopping a service's new version while requests were in flight. Pure."""

from __future__ import annotations

import enum
import re
import textwrap
from collections.abc import Iterator, Mapping
from http import HTTPStatus
from typing import Annotated, Literal

from msgspec import Meta, Struct, structs

from pytest_swarm.analysis.audits.base import Audit
from pytest_swarm.analysis.causes.fixes import Fix
from pytest_swarm.analysis.metrics import ABANDONED_KEY
from pytest_swarm.analysis.task_lifetimes import KILLED_EXIT_CODE
from pytest_swarm.runtime.messages import KEYWORDS, Detail, Dialect

StopOutcome = Literal["finished", "abandoned", "rejected", "allowed"]
SUSPENDED_CLIENTS = {kind: f"held {kind}" for kind in ("head", "body", "response", "pipeline", "dependency")}
"""The `client` of a request that the check suspended, by the kind of the suspension."""

_PAUSE_SECONDS = 1.0
_SUSPENDED_SHARE = 0.25
_COMMANDS_SHOWN = 6
_AT_DEPENDENCY = Detail(
    "the request was suspended inside its handler, at a dependency. Slow uploads and downloads were not tested"
)
_WIDTH = 100
_LABEL_WIDTH = 11


class Exemption(enum.StrEnum):
    """The values of `not_tested` for a service that needs no check."""

    WORKER = "it accepts no connections"
    STORE = "it is a database or a broker"
    DASHBOARD = "it is a dashboard or a tool, and not the load's target"
    UNUSED = "it got none of the load's requests"
    UNCHANGED = "the release replaced none of its tasks"
    DOWNTIME_ACCEPTED = "its downtime is accepted"
    REHEARSED = "it speaks no HTTP/1.1, so the rehearsal has tested its stop"


class TaskProcess(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A process of the task just before the signal."""

    pid: int
    parent: int
    command: Annotated[str, Meta(description="Shortened, and with secrets masked.")]
    listens: Annotated[bool, Meta(description="Whether it, or a worker of it, has the listening socket.")]


class StopRequest(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """One request during a stop, or a run of them with one client and outcome. Times are seconds since the signal."""

    client: Annotated[str, Meta(description="Such as `held response`, `keep-alive client 1` or `client 2`.")]
    sent: float
    ended: float
    outcome: Annotated[
        StopOutcome,
        Meta(description="`rejected` is a 5xx that is allowed, and `allowed` a cut that does not count."),
    ]
    count: int = 1

    @property
    def is_suspended(self) -> bool:
        return self.client in SUSPENDED_CLIENTS.values()

    @property
    def is_at_dependency(self) -> bool:
        return self.client == SUSPENDED_CLIENTS["dependency"]


class TaskStop(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """One stop of one task."""

    signal: str
    exit_seconds: Annotated[float, Meta(description="From the signal until the exit, or until SIGKILL.")]
    exit_code: int | None
    was_killed: Annotated[bool, Meta(description="Whether the task outlasted its grace period.")]
    abandoned: Annotated[int, Meta(description="In-flight requests without a complete response, or with a 5xx.")]
    completed: Annotated[int, Meta(description="Requests from before the signal that got their response after it.")]
    rejected: Annotated[int, Meta(description="Requests from after the signal that got a 5xx.")]
    accepting_seconds: Annotated[float, Meta(description="How long the server accepted connections afterwards.")] = 0.0
    waited_seconds: Annotated[float, Meta(description="How long the server was seen to wait for a request.")] = 0.0
    listening_seconds: Annotated[float, Meta(description="From the signal until the listener closed.")] = 0.0
    cut_after_pause: Annotated[int, Meta(description="Requests from during a pause that its end cut.")] = 0
    lost_by_keep_alive: Annotated[int, Meta(description="Not counted: no keep-alive client reaches the task.")] = 0
    hidden_cut_seconds: Annotated[float, Meta(description="When the server cut requests after a pause, or 0.")] = 0.0
    is_hidden_cut_certain: Annotated[bool, Meta(description="False if it may have cut only slow clients.")] = False
    dependency_obstacle: Annotated[str, Meta(description="Why no request could be suspended at a dependency.")] = ""
    requests: tuple[StopRequest, ...] = ()

    def __str__(self) -> str:
        # A server whose own timeout equals the grace period may exit just before SIGKILL arrives.
        ending = "SIGKILL" if self.was_killed and self.exit_code in (None, KILLED_EXIT_CODE) else "exit"
        code = "" if self.exit_code is None else f" (exit code {self.exit_code})"
        return f"{self.signal}, then {ending} after {self.exit_seconds:.2f} s{code}"

    @property
    def held_seconds(self) -> float:
        """How long after the signal the check kept a request in flight."""
        return max((request.ended for request in self.requests if request.is_suspended), default=0.0)

    @property
    def may_be_killed_by_check(self) -> bool:
        """Whether the check's own requests took so much of the grace period that SIGKILL says nothing."""
        return self.was_killed and self.held_seconds > self.exit_seconds * _SUSPENDED_SHARE

    @property
    def times(self) -> str:
        if self.was_killed and self.listening_seconds > self.exit_seconds / 2 and not self.accepting_seconds:
            # Only a response proves an accepted connection, and a slow route has none before SIGKILL.
            return f"the server listened for {self.listening_seconds:.2f} s after the signal"
        return (
            f"the server accepted connections for {self.accepting_seconds:.2f} s after the signal, and was seen to "
            f"wait {self.waited_seconds:.2f} s for a request"
        )


class ShutdownFault(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Why a task abandons requests, and how to fix that."""

    code: Annotated[str, Meta(description="A stable identifier, such as `signal-not-received`.")]
    title: str
    seen: Annotated[str, Meta(description="The observation that identifies this fault.")]
    cost: Annotated[str, Meta(description="What it costs in an update on the tested orchestrator.")]
    fix: Annotated[str, Meta(description="Empty if no observation shows a cause.")]
    logged: Annotated[str, Meta(description="The error that the task logged at the stop, masked.")] = ""
    config: Annotated[str, Meta(description="The Dockerfile line, Compose key or keyword of the fix.")] = ""
    fixes: Annotated[tuple[Fix, ...], Meta(description="The same as data.")] = ()
    in_code: Annotated[str, Meta(description="The repair alone, if `config` is only a workaround.")] = ""
    changed: Annotated[str, Meta(description="How the old version differs, if its shutdown is correct.")] = ""
    is_certain: Annotated[bool, Meta(description="False if a correct server could have done the same.")] = True
    is_in_old: Annotated[bool, Meta(description="Whether a stop of the old version showed the same fault.")] = False

    @property
    def verb(self) -> str:
        return "abandons" if self.is_certain else "may abandon"


class ShutdownAudit(Audit, frozen=True, kw_only=True):
    """Whether a version of a service finishes its in-flight requests when a task is stopped."""

    service: str
    image: str = ""
    not_tested: str = ""
    """Why the shutdown was not tested; empty if it was."""
    remedy: str = ""
    """What to change so that it can be tested."""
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
    """Each stop's `signal`, `exit_seconds`, `exit_code`, `accepting_seconds`, `waited_seconds` and counts."""
    processes: tuple[TaskProcess, ...] = ()
    fault_of_old: ShutdownFault | None = None
    """The old version's fault. It is tested only if its stops lost requests, and the new version has passed."""
    other_services: tuple[str, ...] = ()
    """Changed too, and not tested."""
    others: tuple[ShutdownAudit, ...] = ()
    """The results of the other changed services. This one is the first with a fault, if any has one."""

    def of_each_service(self) -> list[ShutdownAudit]:
        """Return this result and the others. Services may share an image, so their names then tell them apart."""
        if not self.others:
            return [self]
        return [structs.replace(audit, image="", others=(), other_services=()) for audit in (self, *self.others)]

    def metrics(self) -> Mapping[str, float]:
        if self.not_tested and self.not_tested != Exemption.REHEARSED:
            return {}
        return {ABANDONED_KEY: sum(audit.abandoned for audit in (self, *self.others))}

    @property
    def headline(self) -> str:
        """One line with the result."""
        subject = f"the shutdown of {self.image or self.service}"
        if self.not_tested:
            return f"{subject} was not tested: {self.not_tested}"
        if self.fault is not None:
            return f"{subject} {self.fault.verb} requests: {self.fault.title}"
        which = " in two of three stops" if self.stops[0].abandoned else ""
        status = f" (status {self.status})" if self.status >= HTTPStatus.BAD_REQUEST else ""
        return f"{subject} was graceful for {self.request}{status}{which}: {self.stops[-1]}"

    def evidence(self) -> list[tuple[str, str]]:
        """Return the observations behind a fault, each with a label."""
        if self.fault is None:
            return []
        counts = ", ".join(str(stop.abandoned) for stop in self.stops)
        # A command shows only the first rows.
        rows = [
            ("stop", str(self.stops[0])),
            ("seen", self.fault.seen),
            ("log", self.fault.logged),
            ("change", self.fault.changed),
            ("times", self.stops[0].times),
            ("count", f"{self.request}, abandoned in each of {len(self.stops)} stops: {counts}"),
            ("PIDs", self._process_list()),
            ("cost", self.fault.cost),
        ]
        return [(label, text) for label, text in rows if text]

    def caveats(self) -> list[str]:
        """Return what may harm users although no request counts as abandoned."""
        if self.not_tested or self.fault is not None:
            return []
        first = self.stops[0]
        last = self.stops[-1]
        caveats = []
        if first.abandoned:
            caveats.append(f"one stop abandoned requests ({first.abandoned}), and two others did not")
        if any(request.is_at_dependency and request.outcome == "rejected" for request in last.requests):
            caveats.append(
                f"{self.request} returned 503 after its query. Only a health route may do that: on any other, the "
                "server closes its pool too early"
            )
        if last.hidden_cut_seconds:
            caveats.append(_hidden_cut(last))
        if lost := max(stop.lost_by_keep_alive for stop in self.stops):
            caveats.append(
                f"the stop lost requests of keep-alive clients ({lost}), but the proxy keeps no connections to this "
                "service. Before it does, make the server send `Connection: close` while it stops"
            )
        # A keep-alive client may have kept the task running.
        if last.was_killed and not last.lost_by_keep_alive and not last.may_be_killed_by_check:
            caveats.append(
                f"the task did not exit on {last.signal}, so each stop takes its whole grace period: make all of its "
                f"processes exit ({self._process_list()})"
            )
        return caveats

    def limits(self, dialect: Dialect = KEYWORDS, *, are_streams_tested: bool = False) -> list[str]:
        """Return what a pass did not test. A rehearsal may have tested the streams."""
        if self.not_tested:
            return []
        limits = [] if self.fault else list(self._limits_of_pass(dialect, are_streams_tested))
        if self.other_services:
            limits.append(f"the shutdown of {', '.join(self.other_services)} was not tested")
        return limits

    def explain(self) -> str:
        """Return the result with its evidence and its fix, or with what it did not test.

        Examples:
            ```python
            def test_the_shutdown_is_graceful(swarm):
                web = swarm.deploy("app:1", replicas=1)
                shutdown = web.check_shutdown(path="/health")
                assert shutdown.abandoned == 0, shutdown.explain()
            ```
        """
        rows = [*self.evidence(), *(("warning", text) for text in self.caveats())]
        if fix := self.fault.fix if self.fault else self.remedy:
            rows.append(("fix", fix))
        headline = textwrap.fill(self.headline, _WIDTH, subsequent_indent="  ", break_on_hyphens=False)
        lines = [headline, *(_labelled(label, text) for label, text in rows)]
        if self.fault is not None and self.fault.config:
            lines.append(textwrap.indent(self.fault.config, " " * (_LABEL_WIDTH + 2)))
        lines += [_labelled("note", text) for text in self.limits()]
        return "\n".join(lines)

    def _limits_of_pass(self, dialect: Dialect, are_streams_tested: bool) -> Iterator[str]:
        stop = self.stops[-1]
        longer = f"Longer requests (name one with {dialect.use('longest_request', repr('30s'))})"
        streams = "" if are_streams_tested else ", streams"
        yield Detail(f"{stop.times}. {longer}{streams} and background work were not tested")
        if {request.outcome for request in stop.requests if request.is_suspended} == {"allowed"}:
            yield (
                f"the server finished its requests of {self.latency_seconds * 1000:.0f} ms, but cut slow clients: it "
                "may wait only for its handlers, or only for a fixed time"
            )
        if stop.dependency_obstacle:
            yield f"no request was suspended at a dependency: {stop.dependency_obstacle}"
        if any(request.is_at_dependency for request in stop.requests):
            yield _AT_DEPENDENCY
        if stop.may_be_killed_by_check:
            yield (
                f"whether the task exits in time was not tested: the check suspended a request for "
                f"{stop.held_seconds:.1f} s of the {stop.exit_seconds:.1f} s until SIGKILL"
            )
        if stop.held_seconds and stop.listening_seconds > stop.held_seconds + _PAUSE_SECONDS:
            yield "the task still listened after the last suspended request: if that is a pause, its end was not tested"
        if stop.rejected:
            yield f"requests that arrived after the signal got a 5xx ({stop.rejected}), which is allowed"
        if stop.cut_after_pause:
            yield (
                f"the task pauses for {stop.accepting_seconds:.1f} s, and then cuts what it still receives: proxies "
                "and keep-alive clients must have left it by then"
            )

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


def _hidden_cut(stop: TaskStop) -> str:
    limit = f"only requests that end within {stop.hidden_cut_seconds:.1f} s of the signal survive"
    if stop.is_hidden_cut_certain:
        return f"a pause hides that the server cuts its requests: {limit}"
    return (
        f"after a pause, the server cuts slow clients: unless it waits for its handlers, {limit}. A route that uses "
        "the database or takes 0.1 s shows which"
    )


def _labelled(label: str, text: str) -> str:
    margin = f"  {label}".ljust(_LABEL_WIDTH)
    return textwrap.fill(
        text, _WIDTH, initial_indent=margin, subsequent_indent=" " * _LABEL_WIDTH, break_on_hyphens=False
    )
