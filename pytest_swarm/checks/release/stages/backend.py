"""The interface between the check and the place where a release runs."""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Sequence
from typing import Protocol

from pytest_swarm.analysis.audits.release.release import ReleaseAudit
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.checks.release.plan import Layout
from pytest_swarm.checks.release.stages.runner.suite import Suite, SuiteRun, run_suite
from pytest_swarm.load.host_target import HostTarget
from pytest_swarm.stack.client.versions import CopyFailed, Probe, ServiceLine, Version, public_origin, upstream_at

UNNAMED = ("the old version", "the new version")


class Copy(Protocol):
    """A version that runs beside the stack. It shares the stack's data, and gets none of its traffic."""

    def ready(self, probe: Probe, timeout: float) -> Version:
        """Wait until the copy responds. Call this again after the stack's tasks have changed. Raises CopyFailed."""

    def was_reached(self) -> bool:
        """Whether requests to the copy have arrived at a service that the release changes."""

    def close(self) -> None: ...


class Backend(Protocol):
    """A stack with the old version, and a release that has not begun.

    The steps of the release raise OperationFailed and DeadlineExceeded.
    """

    @property
    def layout(self) -> Layout: ...

    @property
    def origin(self) -> str:
        """The origin that the application expects."""

    @property
    def confidential(self) -> set[str]:
        """The values that messages mask. The check adds the cookies and passwords that it sees."""

    def live(self, name: str) -> Version:
        """Return the version that serves the clients now, under the given name."""

    def start(self, *, is_new: bool, with_back_ends: bool) -> Copy:
        """Start a copy of the web service and the proxies before it, without waiting. Raises CopyFailed."""

    def run_tests(self, suite: Suite, base_url: str) -> SuiteRun:
        """Run the team's tests. The version router listens at `base_url`."""

    def was_reached(self) -> bool:
        """Whether requests to the stack's own tasks have arrived at a service that the release changes."""

    def overlapping_workers(self) -> contextlib.AbstractContextManager[None]:
        """Run a new task of each overlapping worker beside the old ones. Raises CopyFailed."""

    def release_audit(self) -> ReleaseAudit:
        """Return what has been observed of the release so far."""

    def migrate(self) -> None: ...

    def update(self) -> None: ...

    def rollback(self) -> None: ...

    def logs(self, since: float) -> Sequence[ServiceLine]:
        """Return what all services and copies have logged since a Unix time."""

    def counting_table_use(self) -> contextlib.AbstractContextManager[None]:
        """Attribute what the databases do meanwhile to the old version."""

    def watching_migration(self) -> contextlib.AbstractContextManager[None]:
        """Attribute the locks and the vanished rows of the databases meanwhile to the migration."""


@dataclasses.dataclass(frozen=True)
class UrlBackend:
    """The site at the workload's URL, which a command of the user deploys. `live` raises NoSuchHost."""

    workload: LoadSettings
    layout: Layout = dataclasses.field(default_factory=lambda: Layout(*UNNAMED))
    confidential: set[str] = dataclasses.field(default_factory=set, repr=False)

    @property
    def origin(self) -> str:
        assert self.workload.destination is not None
        return public_origin(self.workload, self.workload.destination.port)

    def live(self, name: str) -> Version:
        destination = self.workload.destination
        assert destination is not None
        address = HostTarget(destination.host, destination.port).address
        return Version(name, upstream_at(address, destination.port, self.workload))

    def start(self, *, is_new: bool, with_back_ends: bool) -> Copy:
        raise CopyFailed("no copy can be started at a URL")

    def run_tests(self, suite: Suite, base_url: str) -> SuiteRun:
        return run_suite(suite, base_url)

    def was_reached(self) -> bool:
        """Return True, because the URL is the only known service."""
        return True

    def release_audit(self) -> ReleaseAudit:
        return ReleaseAudit()

    def migrate(self) -> None:
        """Do nothing: the deploy command performs all steps of the release."""

    update = rollback = migrate

    def logs(self, since: float) -> Sequence[ServiceLine]:
        return ()

    def counting_table_use(self) -> contextlib.AbstractContextManager[None]:
        return contextlib.nullcontext()

    watching_migration = overlapping_workers = counting_table_use
