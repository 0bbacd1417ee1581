"""Collects what one process has to report, and joins the outcomes of several: those of pytest-xdist's workers."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Any, TypeVar

import msgspec

from pytest_swarm.analysis.scenario_names import in_its_file, short_names
from pytest_swarm.report.github import annotations_of
from pytest_swarm.report.model import SCHEMA_VERSION, Summary
from pytest_swarm.report.model import Outcome as Outcome
from pytest_swarm.report.summary import summarize
from pytest_swarm.report.terminal import entry_hints

if TYPE_CHECKING:
    from pytest_swarm.session.session import Session

Item = TypeVar("Item")


def outcome_of(session: Session) -> Outcome:
    """What this process has to report of its own clusters and loads."""
    ended = [run for run in session.runs if run.has_ended]
    drawings = []
    if session.options.report_dir is not None and ended:
        # Sessions without a page need not load what fills it in.
        from pytest_swarm.report.page import draw

        drawings = [draw(run) for run in ended]
    return Outcome(
        summary=summarize(session),
        drawings=drawings,
        annotations=annotations_of(session.runs),
        not_archived=list(session.failures_not_archived),
        hints=_hints(session),
    )


def _hints(session: Session) -> list[str]:
    return [line for cluster in session.kept_clusters for line in entry_hints(cluster)]


@contextlib.contextmanager
def telling_of_kept(session: Session) -> Iterator[None]:
    """Let an error, which no report follows, say itself how to enter the clusters that were kept."""
    try:
        yield
    except BaseException as error:
        for line in _hints(session):
            error.add_note(line)
        raise


def to_message(outcome: Outcome) -> dict[str, Any]:
    """Turn an outcome into plain data, which is all that a worker can send."""
    message: dict[str, Any] = msgspec.to_builtins(outcome)
    return message


def from_message(message: dict[str, Any]) -> Outcome:
    """Read what a worker has sent."""
    return msgspec.convert(message, Outcome)


def joined(outcomes: Sequence[Outcome]) -> Outcome:
    """Join the outcomes of all processes, in their order."""
    runs = _flat(outcome.summary.runs for outcome in outcomes)
    names = short_names((run.test for run in runs), (in_its_file,))
    summary = Summary(
        schema_version=SCHEMA_VERSION,
        created=time.time(),
        clusters=_flat(outcome.summary.clusters for outcome in outcomes),
        runs=[msgspec.structs.replace(run, scenario=names[run.test]) for run in runs],
        failures=_flat(outcome.summary.failures for outcome in outcomes),
    )
    return Outcome(
        summary=summary,
        drawings=_flat(outcome.drawings for outcome in outcomes),
        annotations=_flat(outcome.annotations for outcome in outcomes),
        not_archived=_flat(outcome.not_archived for outcome in outcomes),
        hints=_flat(outcome.hints for outcome in outcomes),
    )


def _flat(lists: Iterable[list[Item]]) -> list[Item]:
    return [item for each in lists for item in each]
