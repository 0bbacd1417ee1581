"""Finds jobs in a worker's log by their ids, for the libraries whose broker does not see a job end. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from pytest_swarm.analysis.audits.release.quotes import LogLine
from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import ID, Fate, fingerprint

_FORMS = {
    Fate.FINISHED: r"\[<id>\] succeeded in |=<id> .*elapsed=.*: done$",
    Fate.RETRIED: r"\[<id>\] retry: ",
    Fate.FAILED: r"\[<id>\] raised unexpected|Hard time limit .*\[<id>\]|=<id> .*elapsed=.*: fail$"
    r"|! <id>:\S+ failed, |job <id>, function .* not found",
    Fate.UNKNOWN: r"\[<id>\] (?:ignored|reject|raised expected)|revoked task: \S+\[<id>\]|Terminating <id>",
}
"""The lines with which Celery, Sidekiq and arq end a job. Strict, because applications log the id with any text."""
_ENDING = re.compile("|".join(f"(?P<{fate}>{forms})" for fate, forms in _FORMS.items()))
_MAX_LINE = 2000


class Mention(NamedTuple):
    """A line that has a job's id. Its fate is RUNNING unless it reports the job's end."""

    time: float
    task: str
    fate: Fate

    @property
    def reports_end(self) -> bool:
        return self.fate is not Fate.RUNNING


def mentions_in(lines: Iterable[LogLine], task: str) -> Iterator[tuple[str, Mention]]:
    """Yield the fingerprint of each id in a task's lines, with what the line says of it."""
    for line in lines:
        text = line.text[:_MAX_LINE]
        for found in ID.finditer(text):
            ending = _ENDING.search(text.replace(found[0], "<id>"))
            fate = Fate(ending.lastgroup) if ending and ending.lastgroup else Fate.RUNNING
            yield fingerprint(found[0]), Mention(line.time, task, fate)
