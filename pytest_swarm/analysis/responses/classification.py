"""Gives each request its final class, by comparing its response with those before the change. Pure.

Each request has exactly one class. The client assigns it, with these exceptions:

- A response without a version is an http-error if others have one: it did not come from the service.
- A login prompt, an error page or a response that browsers reject is an http-error if it is new since the change.
- A recorded request that is denied is answered, but not judged: see `denials.py`.
- A successful request that the service finished twice is a duplicate: see `log_join.py`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.kinds import UNVERSIONED
from pytest_swarm.analysis.responses.changes import Change, Endpoint, compare, without_broken_links
from pytest_swarm.analysis.responses.denials import without_denials
from swarm_loadgen.record import ACCEPTED, ANSWERED, HTTP_ERROR, ClientRecord


class Rules(NamedTuple):
    """How the settings of a load affect what counts as lost."""

    status_only: bool = False
    recorded: Mapping[Endpoint, bool] = {}
    """The routes of a recording; see `without_denials`."""


DEFAULT_RULES = Rules()


class Classified(NamedTuple):
    """The requests that count, each in its final class, with the changes and notes from the comparison."""

    records: Sequence[ClientRecord]
    changes: tuple[Change, ...]
    notes: Sequence[str]


def classify(
    records: Sequence[ClientRecord],
    began: float,
    ended: float,
    rules: Rules = DEFAULT_RULES,
    *,
    strict_versions: bool = True,
) -> Classified:
    """Compare the responses with those before a change. Both the final verdict and --undo use this.

    Without `strict_versions`, versions are ignored unless every successful response has one.
    """
    counted, broken_links = without_broken_links(records if strict_versions else _without_versions(records), began)
    counted = _fail_unversioned(counted) if strict_versions and not rules.status_only else counted
    counted = without_denials(counted, began, rules.recorded, status_only=rules.status_only, is_final=True)
    return Classified(*compare(counted, began, ended, rules.status_only), broken_links)


def _without_versions(records: Sequence[ClientRecord]) -> Sequence[ClientRecord]:
    """Ignore versions if only some responses report one: a deploy may be the first to add the header."""
    if all(record.version is not None for record in records if record.request_class == ANSWERED):
        return records
    return [record if record.version is None else record.altered(version=None) for record in records]


def _fail_unversioned(records: Sequence[ClientRecord]) -> Sequence[ClientRecord]:
    """Turn a response without a version into an http-error, if others from the same URL have one."""
    versioned = {(record.method, record.path) for record in records if record.version is not None}

    def is_unversioned(record: ClientRecord) -> bool:
        # An accepted status may come from a proxy's rate limit.
        is_success = record.request_class == ANSWERED and record.error != ACCEPTED
        return is_success and record.version is None and (record.method, record.path) in versioned

    if not versioned:
        return records
    return [
        record.altered(request_class=HTTP_ERROR, error=UNVERSIONED, detail="the response has no version")
        if is_unversioned(record)
        else record
        for record in records
    ]
