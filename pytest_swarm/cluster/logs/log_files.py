"""Masks the logs of tasks, and merges them into one text for each service. Pure."""

from __future__ import annotations

import dataclasses
import functools
from collections import defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any

from pytest_swarm.analysis.audits.release.quotes import LogLine
from pytest_swarm.cluster.confidential import OutputFilter, secrets_in_spec
from pytest_swarm.cluster.logs.log_lines import parse_lines, with_timestamp
from pytest_swarm.runtime.messages import counted

_MAX_LINE_CHARACTERS = 8000
_MARGIN_CHARACTERS = 200  # removed from a cut line after masking, because half of a secret is not recognised


@dataclasses.dataclass(frozen=True)
class LogSource:
    """A task or a container. `path` is its address in the Engine API, such as `tasks/ID`."""

    service: str
    """The name of its file. A migration or a copy has that of the service that it was made from."""
    task: str
    path: str
    spec: Mapping[str, Any] = dataclasses.field(repr=False)
    role: str = ""
    has_ended: bool = False

    @property
    def label(self) -> str:
        image = self.spec["TaskTemplate"]["ContainerSpec"]["Image"].partition("@")[0]
        return f"{self.task} ({', '.join(filter(None, [image, self.role]))})"


@dataclasses.dataclass(frozen=True)
class RawLog:
    """The last lines of a source, unmasked. Each starts with the engine's timestamp."""

    source: LogSource
    lines: Sequence[str] = dataclasses.field(default=(), repr=False)
    is_cut: bool = False
    error: str = ""
    is_late: bool = False
    """Whether our time limit has ended the read."""


def log_files(
    logs: Sequence[RawLog],
    supplied: Collection[str],
    quoted: Mapping[str, Collection[LogLine]] | None = None,
    named: Callable[[str], str] = str,
) -> dict[str, str]:
    """Return the text of each service's file: what is missing, and then the lines in the order of their times.

    `quoted` has the lines that stay if their log is cut, by the path of their source.
    """
    # A database may log the password that only its client's environment has.
    known = {*supplied, *(value for log in logs for value in secrets_in_spec(log.source.spec))}
    by_service: dict[str, list[RawLog]] = defaultdict(list)
    for log in logs:
        by_service[log.source.service].append(log)
    return {service: _file(own, known, quoted or {}, named) for service, own in by_service.items()}


def _file(
    logs: Sequence[RawLog],
    known: Collection[str],
    quoted: Mapping[str, Collection[LogLine]],
    named: Callable[[str], str],
) -> str:
    redact = functools.cache(OutputFilter(logs[-1].source.spec, known))
    notes = []
    lines = []
    for log in logs:
        label = named(log.source.label)
        earlier = _cut_from(log, quoted.get(log.source.path, ()))
        if log.is_cut:
            around = f", and {counted(len(earlier), 'earlier line')} around its errors" if earlier else ""
            notes.append(f"[cut: only the last {len(log.lines)} lines of {label} are saved{around}]\n")
        if log.error:
            notes.append(f"[incomplete: {label} could not be read: {redact(log.error)}]\n")
        for line in (*earlier, *log.lines):
            timestamp, _, text = line.partition(" ")
            lines.append(f"{timestamp} {label} | {_masked(text, redact)}\n")
    return "".join([*notes, *sorted(lines, key=lambda line: line.partition(" ")[0])])


def _cut_from(log: RawLog, quoted: Collection[LogLine]) -> list[str]:
    """Return the quoted lines that the log has lost to its size limit."""
    if not log.is_cut or not quoted:
        return []
    present = set(parse_lines(log.lines))
    return [with_timestamp(line) for line in quoted if line not in present]


def _masked(text: str, redact: Callable[[str], str]) -> str:
    if len(text) <= _MAX_LINE_CHARACTERS:
        return redact(text)
    return f"{redact(text[:_MAX_LINE_CHARACTERS])[:-_MARGIN_CHARACTERS]} [cut]"
