"""What a release changed, and how its migrations ended. Pure."""

from __future__ import annotations

from pytest_swarm.audits.base import Audit


class ReleaseAudit(Audit, frozen=True, kw_only=True):
    """What a release changed, and how its migrations ended."""
