"""Checks that a run on a URL measured a deploy, for which the responses are the main evidence. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.findings import Code, RunFinding
from pytest_swarm.analysis.kinds import NOT_JUDGED
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.watch.outage import outage_of
from pytest_swarm.watch.version_evidence import ResponseHistory, have_all_reconnected
from swarm_loadgen.record import ANSWERED, ClientRecord


def as_sent(record: ClientRecord) -> ClientRecord:
    """Count a request's latency from when it was sent, not from when it was due.

    The deploy may keep this machine busy with an image build, and that delay is not the service's.
    """
    if record.lateness:
        record = dataclasses.replace(record)
        record.count_from_sending()
    return record


def until_next_request(operation: Operation, records: Sequence[ClientRecord]) -> Operation:
    """Extend a very short operation to the next request, which is the first that can show its effect."""
    due = (record.scheduled for record in records if record.scheduled >= operation.started)
    following = min(due, default=operation.finished)
    return dataclasses.replace(operation, finished=max(operation.finished, following + 1e-6))


def earlier_losses(ledger: Ledger, began: float) -> Iterator[RunFinding]:
    """Yield a finding if requests were lost before the deploy: later losses cannot be attributed to it."""
    before = [entry for entry in ledger.entries if entry.record.scheduled < began]
    if lost := sum(entry.is_lost and entry.record.finished < began for entry in before):
        yield Code.LOST_BEFORE(lost=lost, sent=len(before))


def deploy_evidence(ledger: Ledger, pages: Sequence[ClientRecord], update: Operation) -> Iterator[RunFinding]:
    """Yield a finding if a run may have lost nothing only because nothing was deployed, or not yet.

    `pages` are the unclassified records of all routes, or of the URL itself without its assets.
    """
    # The login page that an expired session gets is no sign of a deploy.
    denied = {entry.record.request_id for entry in ledger.entries if entry.record.error == NOT_JUDGED}
    history = ResponseHistory([page for page in pages if not denied or page.request_id not in denied], update.started)
    if history.are_mixed(update.finished):
        yield Code.VERSIONS_STILL_MIXED()
        return
    has_cuts = any(held is not None and held.cuts for held in (ledger.websockets, ledger.streams))
    if ledger.lost or has_cuts or outage_of(ledger, update.started).is_long:
        return
    has_changed = any(change.is_deploy_evidence for change in ledger.changes) or history.have_changed()
    version = history.constant_version()
    if history.were_cached() and not (has_changed or history.has_new_body()):
        yield Code.ONLY_CACHED()
    elif has_changed or update.replacements:
        if version:
            yield Code.SAME_VERSION(version=version)
    elif history.has_new_body():
        yield Code.ONLY_BODIES_CHANGED()
    elif not version and have_all_reconnected(pages, update.started):
        # A proxy that is reloaded in front of the old code does this, too.
        yield Code.ONLY_RECONNECTED()
    else:
        yield Code.NO_CHANGE_SEEN()


def is_still_old_version(pages: Sequence[ClientRecord], began: float, moment: float) -> bool:
    """Whether only the old version had responded until a moment, and was still responding."""
    earlier = [page for page in pages if page.finished < moment]
    last = max(earlier, key=lambda page: page.scheduled, default=None)
    history = ResponseHistory(earlier, began)
    has_changed = history.have_changed() or history.has_new_body()
    return last is not None and last.request_class == ANSWERED and not has_changed
