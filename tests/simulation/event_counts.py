"""Counts the events in a history, because invariants hold trivially if nothing happens."""

from collections import Counter
from collections.abc import Iterable

from orchestrator.state.actions import (
    Action,
    CreateService,
    RollbackService,
    SetNodeShuttingDown,
    SetPendingReason,
    SetUpdateStatus,
    UpdateNodeSpec,
)

PENDING_REASONS = ("insufficient resources", "scheduling constraints", "max replicas", "not available")
"""Substrings of the scheduler's messages for a pending task."""

EventCounts = Counter[str]
"""Event -> count, to verify that a history exercised the invariants."""


def count_events(log: Iterable[tuple[float, Action]]) -> EventCounts:
    """Count the actions by type, and the relevant ones also by their details."""
    counts: EventCounts = Counter()
    for _, action in log:
        counts[type(action).__name__] += 1
        match action:
            case CreateService(service=service):
                counts[f"{service.spec.mode} service"] += 1
            case RollbackService(expected_spec_versions=between):
                counts["manual rollback" if between is None else "automatic rollback"] += 1
            case SetUpdateStatus(status=status):
                counts[f"update {status.state}"] += 1
            case UpdateNodeSpec(spec=spec):
                counts[f"node {spec.availability}"] += 1
            case SetNodeShuttingDown(is_shutting_down=True):
                counts["node shutdown"] += 1
            case SetPendingReason(error=error):
                counts.update(reason for reason in PENDING_REASONS if reason in error)
    return counts
