"""The fate of each write, according to reading it back. Pure."""

from __future__ import annotations

from pytest_swarm.audits.base import Audit


class WritesAudit(Audit, frozen=True, kw_only=True):
    """The fate of each write, according to reading it back."""
