"""Keeps the node's certificate valid and consistent with its role, and makes a promoted node a voter.

A certificate is renewed at a random point in the second half of its lifetime, so that nodes do not all renew at once
(swarmkit's `ca/renewer.go`). A role change or root rotation triggers a renewal within one second, with jitter because
all nodes are notified at the same time.
"""

import asyncio
import logging
from collections.abc import Callable
from typing import Protocol

from orchestrator import clock, identity
from orchestrator.model.errors import ClusterError
from orchestrator.model.node import NodeRole, NodeTrust
from orchestrator.pki.authority import BACKDATE
from orchestrator.supervision import wait_set

logger = logging.getLogger(__name__)

RENEWAL_RANGE_START, RENEWAL_RANGE_END = 0.5, 0.8
"""Fractions of the validity period between which the certificate is renewed (swarmkit's CertLowerRotationRange and
CertUpperRotationRange)."""
RETRY_INTERVAL_S = 1.0
CLOCK_CHECK_INTERVAL_S = 60.0
"""Interval between checks for a wall-clock change, which may invalidate the certificate or make renewal due."""
JITTER_S = 0.5


class RenewableCertificate(Protocol):
    """The node's certificate operations that `CertificateRenewer` uses."""

    @property
    def certificate_role(self) -> NodeRole:
        """The role in the current certificate."""

    @property
    def validity(self) -> tuple[float, float]:
        """The current certificate's issue and expiry times, in seconds since the epoch."""

    @property
    def trust(self) -> NodeTrust:
        """The trusted root CA, and the issuer of the current certificate."""

    async def trust_root(self, root: str) -> None:
        """Replace the trusted root CA (PEM)."""

    async def renew(self) -> None:
        """Request a new certificate and switch to it.

        Raises `ClusterError` if no manager issued one, and `OSError` if it cannot be stored or its role cannot be
        assumed.
        """

    async def become_voter(self) -> None:
        """Request to join the Raft group as a voter. Raises `ClusterError`."""


class CertificateRenewer:
    """Renews one node's certificate. `set_desired` may be called at any time."""

    def __init__(self, certificate: RenewableCertificate) -> None:
        self._certificate = certificate
        self._desired_role: NodeRole | None = None
        self._role: NodeRole | None = None
        self._trust: NodeTrust | None = None
        self._changed = asyncio.Event()

    @property
    def trust(self) -> NodeTrust:
        """The node's trusted root CA and certificate issuer."""
        return self._certificate.trust

    def set_desired(self, desired_role: NodeRole | None, role: NodeRole | None, trust: NodeTrust | None = None) -> None:
        """Record the certificate role, the node's actual role and the trust settings that the managers sent."""
        if (desired_role, role, trust) != (self._desired_role, self._role, self._trust):
            self._desired_role, self._role, self._trust = desired_role, role, trust
            self._changed.set()

    async def run(self, on_trust_change: Callable[[NodeTrust], None] = lambda _: None) -> None:
        """Renew the certificate when due or requested, until cancelled. `on_trust_change` receives every change."""
        renew_at = self._next_renewal()
        while True:
            self._changed.clear()
            before = self._certificate.trust
            try:
                if self._has_wrong_issuer():
                    await asyncio.sleep(JITTER_S * identity.random_fraction())
                if self._has_wrong_role() or self._has_wrong_issuer() or self._is_due(renew_at):
                    await self._certificate.renew()
                    renew_at = self._next_renewal()
                await self._update_root()
                if self._certificate.trust != before:
                    on_trust_change(self._certificate.trust)
                if self._must_become_voter():
                    await self._certificate.become_voter()
            except (ClusterError, OSError) as error:
                # No manager may be reachable, the disk may be full, or the port may be in use. The node keeps its
                # current state.
                logger.warning("certificate or role not renewed yet: %s", error)
                await asyncio.sleep(RETRY_INTERVAL_S)
                continue
            # The next assignments report whether the node has become a voter. Until then there is nothing to do.
            await wait_set(self._changed, max(min(renew_at - clock.now(), CLOCK_CHECK_INTERVAL_S), RETRY_INTERVAL_S))

    def _is_due(self, renew_at: float) -> bool:
        issued_at, _ = self._certificate.validity
        return clock.now() >= renew_at or clock.now() < issued_at - BACKDATE

    def _has_wrong_role(self) -> bool:
        return self._desired_role is not None and self._desired_role is not self._certificate.certificate_role

    def _has_wrong_issuer(self) -> bool:
        desired = self._trust
        return desired is not None and desired.issuer_public_key != self._certificate.trust.issuer_public_key

    async def _update_root(self) -> None:
        if self._trust is not None and self._trust.root != self._certificate.trust.root:
            await self._certificate.trust_root(self._trust.root)

    def _must_become_voter(self) -> bool:
        is_promoted = self._desired_role is NodeRole.MANAGER and self._role is NodeRole.WORKER
        return is_promoted and self._certificate.certificate_role is NodeRole.MANAGER

    def _next_renewal(self) -> float:
        issued_at, expires_at = self._certificate.validity
        fraction = RENEWAL_RANGE_START + (RENEWAL_RANGE_END - RENEWAL_RANGE_START) * identity.random_fraction()
        return issued_at + fraction * (expires_at - issued_at)
