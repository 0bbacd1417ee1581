"""The routes that fail in a combination of the old and the new version. Pure."""

from __future__ import annotations

from pytest_swarm.audits.base import Audit


class ReplayAudit(Audit, frozen=True, kw_only=True):
    """The routes that fail in a combination of the old and the new version."""
