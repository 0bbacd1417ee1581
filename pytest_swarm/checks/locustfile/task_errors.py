"""Finds the exceptions of a Locust file's tasks that the change has caused. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.audits.locustfile import FailingTask
from pytest_swarm.analysis.responses.significance import Share, has_risen
from pytest_swarm.runtime.messages import first_few
from swarm_loadgen.record import ACCEPTED, ANSWERED, ClientRecord
from swarm_loadgen.user_file.accepted import route_of
from swarm_loadgen.user_file.reports import TaskError

_KEYS_SHOWN = 8


def failing_tasks(errors: Sequence[TaskError], records: Sequence[ClientRecord], began: float) -> Iterator[FailingTask]:
    """Yield the exceptions that are new since the change `began`, or much more frequent.

    Exceptions after a lost request are omitted, because the budget already judges the loss. So are exceptions after an
    accepted status that the old version was not seen to return: the file may never have handled that status.
    """
    if not errors:
        return
    wanted = {error.request_id for error in errors}
    responses = {record.request_id: record for record in records if record.request_id in wanted}
    earlier = [record for record in records if record.finished < began]
    known = {(route_of(record), record.status) for record in earlier}
    by_line: dict[tuple[str, str], list[TaskError]] = defaultdict(list)
    for error in errors:
        response = responses.get(error.request_id)
        if response and response.error == ACCEPTED and (route_of(response), response.status) not in known:
            continue
        if not error.follows_failure:
            by_line[error.location, error.kind].append(error)
    for same in by_line.values():
        later = [error for error in same if error.time >= began]
        count = sum(error.count for error in later)
        count_before = sum(error.count for error in same) - count
        # A task may raise before it sends any request.
        before = Share(count_before, count_before + len(earlier))
        since = Share(count, count + len(records) - len(earlier))
        if not count or (count_before and not has_risen(before, since)):
            continue
        first = later[0]
        response = responses.get(first.request_id)
        yield FailingTask(
            location=first.location,
            source=first.source,
            exception=f"{first.kind}: {first.message}".removesuffix(": "),
            count=count,
            count_before=count_before,
            first_seconds=round(first.time - began, 3),
            response=_describe(response, earlier) if response else "",
        )


def raised_only_after_losses(errors: Sequence[TaskError]) -> set[str]:
    """Return the locations whose exceptions all followed a lost request."""
    unprovoked = {error.location for error in errors if not error.follows_failure}
    return {error.location for error in errors} - unprovoked


def _describe(record: ClientRecord, earlier: Sequence[ClientRecord]) -> str:
    """Describe a response by its shape, because its values may be secrets."""
    route = route_of(record)
    shape = record.shape
    parts = [f"status {record.status}" if record.status else "succeeded"]
    if shape and shape.keys:
        parts.append(f"JSON with {_first_keys(shape.keys)}")
    elif shape:
        parts += [f"{record.body_bytes} bytes of {shape.media_type or 'an unknown type'}"]
        parts += [f'titled "{shape.title}"'] if shape.title else []
    text = f"{route}: {', '.join(parts)}"
    old_shapes = {old.shape for old in earlier if old.request_class == ANSWERED and route_of(old) == route}
    if not old_shapes:
        return f"{text}; the route had no success before the change to compare with"
    old_keys = {key for old in old_shapes if old for key in old.keys or ()}
    if shape and shape.keys is not None and (missing := sorted(old_keys - set(shape.keys))):
        return f"{text}; before the change, it had {_first_keys(missing)}"
    return text


def _first_keys(keys: Sequence[str]) -> str:
    return first_few((f"`{key}`" for key in keys), _KEYS_SHOWN)
