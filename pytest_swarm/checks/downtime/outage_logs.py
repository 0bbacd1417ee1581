"""Separates the errors that a service's downtime causes in its callers' logs from unrelated errors. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import TypeVar

from pytest_swarm.analysis.log_errors import failures_in, shows_wrong_schema

_Line = TypeVar("_Line", bound=tuple[float, str])
_BURST_SECONDS = 0.05
"""The longest interval between log lines that may belong to one chain of exceptions."""
_NO_CONNECTION = re.compile(
    r"connect|conn\b|refused|reset by|closed|broken pipe|gone away|socket|\bEOF|EOFError|time(?:d |-)?out|unreachable"
    r"|unavailable|no route to|no such host|unknown ?host|host name|getaddrinfo|gaierror|resol(?:ve|ution)"
    r"|service not known|shut(?:ting )?down|starting up|\bloading the|BusyLoading|communications? link|bad gateway"
    r"|ECONN|ENOTFOUND|EHOST|EAI_|EPIPE",
    re.IGNORECASE,
)


def is_connection_error(text: str, service: str) -> bool:
    """Whether a logged error may say that `service` was not reached."""
    return bool(_NO_CONNECTION.search(text) or re.search(rf"(?<![\w/.-]){re.escape(service)}:\d+\b", text))


def unrelated_lines(lines: Sequence[_Line], service: str) -> Iterator[_Line]:
    """Yield the lines, each a time and a text, of the exceptions that the downtime of `service` does not explain."""
    for burst in _bursts(lines):
        failures = list(failures_in([text for _, text in burst]))
        texts = [failure.text for failure in failures]
        is_explained = any(is_connection_error(text, service) for text in texts)
        has_exception = any(failure.is_exception for failure in failures)
        if any(map(shows_wrong_schema, texts)) or (has_exception and not is_explained):
            yield from burst


def _bursts(lines: Sequence[_Line]) -> list[list[_Line]]:
    bursts: list[list[_Line]] = []
    previous = None
    for line in lines:
        time, _ = line
        if previous is None or time - previous > _BURST_SECONDS:
            bursts.append([])
        bursts[-1].append(line)
        previous = time
    return bursts
