"""The changes of a database schema that can break the old version. Pure."""

from __future__ import annotations

from pytest_swarm.audits.base import Audit


class SchemaAudit(Audit, frozen=True, kw_only=True):
    """The changes of a database schema that can break the old version."""
