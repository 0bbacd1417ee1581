"""The fate of each write, according to reading it back. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence, Set
from typing import Annotated

from msgspec import Meta

from pytest_swarm.analysis.audits.base import Audit
from pytest_swarm.analysis.findings import FindingKind, RunFinding, Severity
from swarm_loadgen.write_record import WriteRecord

_EXAMPLES = 3


class WriteFinding(FindingKind):
    WRITES_UNREAD = Severity.UNPROVEN, "{count} of {total} acknowledged writes could not be read at the end ({reason})"
    WRITES_NOT_READ = Severity.UNPROVEN, "the run ended before its writes were read back"
    ACCEPTED_ONLY = (
        Severity.CAVEAT,
        "{count} {plural.count:response was|responses were} 202, which proves acceptance only: check that the work "
        "was done with {use.read_back}",
    )


class WritesAudit(Audit, frozen=True, kw_only=True):
    """The fate of each write, according to reading it back."""

    timeout_seconds: Annotated[float, Meta(description="How long an acknowledged write may take to appear.")]
    acknowledged: Annotated[int, Meta(description="Writes with a successful response.")]
    lost: Annotated[int, Meta(description="Acknowledged writes that were missing at the end.")] = 0
    vanished: Annotated[int, Meta(description="Lost writes that an earlier read had found.")] = 0
    late: Annotated[int, Meta(description="Acknowledged writes that appeared only after the timeout.")] = 0
    duplicated: Annotated[int, Meta(description="Writes that were stored more than once.")] = 0
    unread: Annotated[int, Meta(description="Acknowledged writes whose last read failed.")] = 0
    unread_reason: Annotated[str, Meta(description="The most frequent reason for that.")] = ""
    unacknowledged: Annotated[int, Meta(description="Writes that were stored although their request failed.")] = 0
    unknown: Annotated[int, Meta(description="Writes without a complete response that were not found.")] = 0
    is_asynchronous: Annotated[bool, Meta(description="Whether writes got 202, or appeared with a delay.")] = False
    may_show_only_acceptance: Annotated[
        bool, Meta(description="Whether writes got 202, yet were found at once, with no expected text.")
    ] = False
    lost_markers: Annotated[tuple[str, ...], Meta(description="The markers of the first lost writes.")] = ()
    lost_between: Annotated[
        tuple[float, float] | None,
        Meta(description="When the first and the last lost write were sent, in seconds since the change began."),
    ] = None

    def doubts(self) -> Sequence[RunFinding]:
        """Return why a run that would otherwise pass is unproven."""
        if not self.unread or self.lost:
            return ()
        return [WriteFinding.WRITES_UNREAD(count=self.unread, total=self.acknowledged, reason=self.unread_reason)]

    def headline(self) -> str:
        """Return a clause such as "3 of 207 acknowledged writes lost"; empty if all writes were kept."""
        fates = [(self.lost, "lost"), (self.late, "late"), (self.duplicated, "duplicated")]
        found = [(count, fate) for count, fate in fates if count]
        if not found:
            return ""
        (count, fate), *others = found
        first = f"{count} of {self.acknowledged} acknowledged writes {fate}"
        return ", ".join([first, *(f"{count} {fate}" for count, fate in others)])

    def counts(self) -> Iterator[str]:
        yield f"{self.acknowledged - self.lost - self.unread} of {self.acknowledged} acknowledged were read back"
        counts = {
            "lost": self.lost,
            f"late (after more than {self.timeout_seconds:g} s)": self.late,
            "stored more than once": self.duplicated,
            f"could not be read ({self.unread_reason})": self.unread,
            "stored without an acknowledgement (a retry would duplicate them)": self.unacknowledged,
            "unknown (no response, and not found)": self.unknown,
        }
        yield from (f"{count} {fate}" for fate, count in counts.items() if count)


def audit_writes(
    writes: Sequence[WriteRecord],
    timeout: float,
    began: float,
    *,
    failed: Set[str] = frozenset(),
    are_accepted: bool = False,
    has_expected_text: bool = False,
) -> WritesAudit:
    """Classify the writes of a change that `began` at this time.

    `failed` has the ids of lost requests: a response with a good status may be an error page or a login form.
    """
    acknowledged = [write for write in writes if write.is_acknowledged and write.request_id not in failed]
    others = [write for write in writes if not write.is_acknowledged or write.request_id in failed]
    stored = [write for write in acknowledged if write.copies]
    lost = sorted((write for write in acknowledged if write.copies == 0), key=lambda write: write.sent)
    unread = Counter(write.failure for write in acknowledged if write.copies is None)
    # A page may show the marker of a single write several times.
    single = min((write.copies for write in stored if write.copies), default=1)
    was_awaited = 2 * sum(write.missing_for is not None for write in stored) > len(stored)
    return WritesAudit(
        timeout_seconds=timeout,
        acknowledged=len(acknowledged),
        lost=len(lost),
        vanished=sum(write.was_seen for write in lost),
        late=sum((write.missing_for or 0.0) >= timeout for write in stored),
        duplicated=sum((write.copies or 0) >= 2 * single for write in writes),
        unread=unread.total(),
        unread_reason=unread.most_common(1)[0][0] if unread else "",
        unacknowledged=sum(bool(write.copies) for write in others),
        unknown=sum(write.is_in_doubt and not write.copies for write in others),
        is_asynchronous=was_awaited or are_accepted,
        may_show_only_acceptance=are_accepted and not (was_awaited or has_expected_text or lost),
        lost_markers=tuple(write.marker for write in lost[:_EXAMPLES]),
        lost_between=(round(lost[0].sent - began, 3), round(lost[-1].sent - began, 3)) if lost else None,
    )
