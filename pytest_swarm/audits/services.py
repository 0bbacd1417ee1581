"""The services of a stack that crashed or became unhealthy during a release. Pure."""

from __future__ import annotations

from pytest_swarm.audits.base import Audit


class ServicesAudit(Audit, frozen=True, kw_only=True):
    """The services of a stack that crashed or became unhealthy during a release."""
