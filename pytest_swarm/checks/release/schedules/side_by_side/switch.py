"""One base URL in front of a release, whose requests go to the version that the current combination chooses."""

from __future__ import annotations

import contextlib
import dataclasses

from msgspec import structs

from pytest_swarm.analysis.audits.release.combinations import Combination
from pytest_swarm.analysis.audits.release.proof import Exercised, missing_evidence
from pytest_swarm.analysis.findings import RunFinding
from pytest_swarm.checks.release.plan import ReleaseStage, occurs
from pytest_swarm.checks.release.probes.replay.steps import secrets_of
from pytest_swarm.checks.release.probes.suite.router import Router
from pytest_swarm.checks.release.stages.backend import Backend
from pytest_swarm.checks.release.stages.proxy import serving
from pytest_swarm.checks.release.stages.stages import Pair, Stages
from pytest_swarm.stack.client.messages import Headers
from pytest_swarm.stack.client.versions import CopyFailed
from swarm_loadgen.masking import Mask

_SHOWN_REQUESTS = 5


class Switch:
    """Routes requests by the selected combination, and advances the release as needed. The caller closes it."""

    def __init__(self, backend: Backend, headers: Headers) -> None:
        if not backend.layout.is_disposable:
            raise CopyFailed("both versions can run side by side only in a local cluster, not on an existing swarm")
        self._layout = backend.layout
        self._reached: dict[Combination, bool] = {}
        self._judged: dict[str, bool] = {}
        self._resources = contextlib.ExitStack()
        self._stages = stages = self._resources.enter_context(contextlib.closing(Stages(backend)))
        stages.probe = dataclasses.replace(stages.probe, status=stages.live().send(stages.probe.request).status)
        self.select(None)
        proxy = serving(
            lambda request: self._router.choose(request),
            backend.origin,
            headers,
            lambda request, response: self._router.observe(request, response),
        )
        self.base_url = self._resources.enter_context(proxy)

    @property
    def is_migrated(self) -> bool:
        return self._stages.stage > ReleaseStage.DEPLOYED

    @property
    def requests(self) -> int:
        """The number of requests since the last selection."""
        return self._router.requests

    def occurs(self, combination: Combination) -> bool:
        return occurs(combination, self._layout)

    def describe(self, combination: Combination | None) -> str:
        old = self._layout.old
        new = self._layout.new
        return combination.describe(old, new) if combination else f"on {old} alone"

    def last_requests(self) -> list[str]:
        """Return the last requests since the selection, each with the version that served it."""
        last = self._router.served[-_SHOWN_REQUESTS:]
        mask = Mask.of(secrets_of(*(served.request for served in last)))
        return [served.describe(mask) for served in last]

    def select(self, combination: Combination | None) -> None:
        """Route the next requests; None selects the stack's own tasks. Raises CopyFailed and OperationFailed."""
        if combination is None:
            live = self._stages.live()
            self._router = Router(Combination.OLD, Pair(live, live))
            return
        try:
            self._router = Router(combination, self._stages.select(combination))
        except CopyFailed as error:
            raise CopyFailed(f"the tests cannot run {self.describe(combination)}: {error}") from None

    def note_test(self, name: str, combination: Combination, *, is_judged: bool) -> None:
        """Record that a test has run. Call this while its combination is still selected."""
        self._judged[name] = self._judged.get(name, False) or is_judged
        if self.requests:
            self._reached[combination] = self._stages.was_reached(combination)

    def missing_evidence(self) -> list[RunFinding]:
        """Return why the tests so far prove nothing about the release, even if they have passed."""
        if not self._judged:
            return []
        release = self._stages.backend.release_audit()
        if (
            self._stages.stage < ReleaseStage.UPDATED
        ):  # the user has deselected the combinations that start all services
            services = tuple(structs.replace(service, is_healthy=None) for service in release.services)
            release = structs.replace(release, services=services)
        exercised = Exercised(reached=self._reached, tests=len(self._judged), tests_judged=sum(self._judged.values()))
        return missing_evidence(release, exercised)

    def close(self) -> None:
        self._resources.close()
