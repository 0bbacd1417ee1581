"""Masks the logs of tasks, and merges them into one text for each service. Pure."""

from __future__ import annotations

import dataclasses
import functools
import itertools
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any

from pytest_swarm.cluster.confidential import OutputFilter, secrets_in_spec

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


def log_files(
    logs: Sequence[RawLog], supplied: Collection[str], has_time: Callable[[], bool], named: Callable[[str], str] = str
) -> dict[str, str]:
    """Return the text of each service's file: what is missing, and then the lines in the order of their times.

    Masking is slow. The logs take turns from their ends, so that each has its last lines when `has_time` turns false.
    """
    # A database may log the password that only its client's environment has.
    known = {*supplied, *(value for log in logs for value in secrets_in_spec(log.source.spec))}
    specs = {log.source.service: log.source.spec for log in logs}
    filters = {service: functools.cache(OutputFilter(spec, known)) for service, spec in specs.items()}
    masked: list[list[tuple[str, str]]] = [[] for _ in logs]
    for turn in itertools.zip_longest(*(reversed(log.lines) for log in logs)):
        if not has_time():
            break
        for log, kept, line in zip(logs, masked, turn, strict=True):
            if line is not None:
                timestamp, _, text = line.partition(" ")
                kept.append((timestamp, _masked(text, filters[log.source.service])))
    notes: dict[str, list[str]] = {service: [] for service in specs}
    lines: dict[str, list[tuple[str, str]]] = {service: [] for service in specs}
    for log, kept in zip(logs, masked, strict=True):
        service = log.source.service
        label = named(log.source.label)
        if log.is_cut or len(kept) < len(log.lines):
            notes[service].append(f"[cut: only the last {len(kept)} lines of {label} are saved]\n")
        if log.error:
            notes[service].append(f"[incomplete: {label} could not be read: {filters[service](log.error)}]\n")
        lines[service] += [(timestamp, f"{timestamp} {label} | {text}\n") for timestamp, text in reversed(kept)]
    return {
        service: "".join([*notes[service], *(line for _, line in sorted(lines[service], key=lambda timed: timed[0]))])
        for service in specs
    }


def _masked(text: str, redact: Callable[[str], str]) -> str:
    if len(text) <= _MAX_LINE_CHARACTERS:
        return redact(text)
    return f"{redact(text[:_MAX_LINE_CHARACTERS])[:-_MARGIN_CHARACTERS]} [cut]"
