"""How a change and its measurement ended. Pure."""

from __future__ import annotations

import dataclasses
import enum
from collections.abc import Mapping, Sequence
from pathlib import PurePath
from typing import Protocol

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.observations import Row
from pytest_swarm.analysis.budget import Budget, Verdict
from pytest_swarm.analysis.causes.causes import LossCause
from pytest_swarm.analysis.causes.hidden_losses import HiddenLoss
from pytest_swarm.analysis.cluster_lanes import ClusterLanes
from pytest_swarm.analysis.cpu_pressure import CpuSample
from pytest_swarm.analysis.findings import RunFinding
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.analysis.stack_files import StackFiles
from pytest_swarm.cluster.services.service_spec import UpdatePolicy

SURVIVED = "the deploy could not be ended before the undo, and may run as another user: check what is deployed"


@dataclasses.dataclass(frozen=True)
class ServiceInfo:
    """The measured service, with the policy of its first update, or else the one that it had when the load began."""

    engine: str
    image: str
    replicas: int
    policy: UpdatePolicy
    docker_version: str = ""
    engine_title: str = ""
    """How the verdict names the engine."""
    hidden_losses: tuple[HiddenLoss, ...] = ()
    """What Docker's swarm mode would have lost, at this service or another on the requests' paths."""
    stack_files: StackFiles | None = None
    """None unless the service's stack was deployed from here."""
    cpu_samples: tuple[CpuSample, ...] = ()
    """The counters of the machine that ran the nodes. Empty on an existing swarm."""


@dataclasses.dataclass(frozen=True)
class Undo:
    """An automatic rollback. Times are seconds since the epoch."""

    command: str
    """The command without its arguments, which may be secret."""
    broken: Sequence[Verdict]
    broke: float  # when the budget was exceeded
    started: float
    finished: float
    failure: str = ""


@dataclasses.dataclass(frozen=True)
class ChangeOutcome:
    """How a change ended. Only a deploy command sets the fields from `command` to `undo`."""

    failure: str = ""
    """Why the orchestrator did not complete the change."""
    command: str = ""
    exit_status: int = 0
    was_interrupted: bool = False
    is_half_done: bool = False
    """Whether the command was still running when the interruption came."""
    has_survived: bool = False
    """Whether a process of the command was still running when the undo began."""
    undo: Undo | None = None
    cut_short: str = ""
    """Why the load ended before the change did."""
    test_error: str = ""
    """The type of the exception that left a test's `with` block. The load then ends without a cooldown."""
    audits: Audits = dataclasses.field(default_factory=Audits)
    rows: Sequence[Row] = ()
    """The table from which the audits of version skew were made."""

    def as_interrupted(self) -> ChangeOutcome:
        return dataclasses.replace(self, was_interrupted=True, cut_short="the run was interrupted")


class Status(enum.StrEnum):
    """The outcome of a measurement. If several apply, the first one wins."""

    CHANGE_FAILED = "change-failed"
    INVALID = "invalid"
    UNPROVEN = "unproven"
    OVER_BUDGET = "over-budget"
    PASSED = "passed"


class Measured(Protocol):
    """What a verdict needs of `measure.result.Result`."""

    @property
    def status(self) -> Status: ...
    @property
    def settings(self) -> LoadSettings: ...
    @property
    def ledger(self) -> Ledger: ...
    @property
    def judged(self) -> Ledger: ...
    @property
    def budget(self) -> Budget: ...
    @property
    def marked_budget(self) -> Budget: ...
    @property
    def operations(self) -> Sequence[Operation]: ...
    @property
    def verdicts(self) -> Sequence[Verdict]: ...
    @property
    def broken(self) -> Sequence[Verdict]: ...
    @property
    def findings(self) -> Sequence[RunFinding]: ...
    @property
    def inferred(self) -> Sequence[LossCause]: ...
    @property
    def expected_losses(self) -> frozenset[str]: ...
    @property
    def losses_of_policies(self) -> Mapping[str, Sequence[str]]: ...
    @property
    def change(self) -> ChangeOutcome: ...
    @property
    def service(self) -> ServiceInfo | None: ...
    @property
    def address(self) -> str: ...
    @property
    def audits(self) -> Audits: ...
    @property
    def lanes(self) -> ClusterLanes: ...
    @property
    def results(self) -> PurePath: ...
    @property
    def measures_update(self) -> bool: ...


def is_limited(run: Measured, key: str) -> bool:
    """Whether the run was judged by this budget key."""
    return any(verdict.key == key for verdict in run.verdicts)


def unmeasured_beside_harm(run: Measured) -> list[Verdict]:
    """Return the limits without evidence, if the run fails anyway. Its harm may be what prevented the evidence."""
    has_harm = bool(run.change.failure) or any(verdict.seen is not None for verdict in run.broken)
    return [verdict for verdict in run.broken if verdict.seen is None and has_harm]
