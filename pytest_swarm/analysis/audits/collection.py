"""The audits of one measurement. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from msgspec import Struct, structs

from pytest_swarm.analysis.audits.base import Audit
from pytest_swarm.analysis.audits.downtime import DowntimeAudit
from pytest_swarm.analysis.audits.faults import ExpectedLossesAudit, RecoveryAudit
from pytest_swarm.analysis.audits.locustfile import LocustfileAudit, LocustfileFinding
from pytest_swarm.analysis.audits.orchestration import OrchestrationAudit
from pytest_swarm.analysis.audits.policy import PolicyAudit
from pytest_swarm.analysis.audits.rehearsal import RehearsalAudit, RehearsalOutcome, RehearsedStop
from pytest_swarm.analysis.audits.release.acceptance import AcceptanceAudit
from pytest_swarm.analysis.audits.release.changed_code import ChangedCodeAudit
from pytest_swarm.analysis.audits.release.observations import Aspect
from pytest_swarm.analysis.audits.release.proof import hidden_code, missing_evidence, missing_of_release
from pytest_swarm.analysis.audits.release.release import ReleaseAudit, VersionNames
from pytest_swarm.analysis.audits.release.replay import ReplayAudit
from pytest_swarm.analysis.audits.release.schema import SchemaAudit, SchemaChange
from pytest_swarm.analysis.audits.release.services import ServicesAudit
from pytest_swarm.analysis.audits.release.skew import SkewAudit
from pytest_swarm.analysis.audits.release.statements import StatementsAudit
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import SweepAudit
from pytest_swarm.analysis.audits.shutdown import ShutdownAudit
from pytest_swarm.analysis.audits.stand_in import StandInAudit
from pytest_swarm.analysis.audits.writes import WritesAudit
from pytest_swarm.analysis.findings import Code, RunFinding
from pytest_swarm.analysis.metrics import ABANDONED_KEY


class Audits(Struct, frozen=True, kw_only=True, omit_defaults=True, forbid_unknown_fields=True):
    """The checks of a release beyond its requests. One that did not run is omitted."""

    release: ReleaseAudit | None = None
    replay: ReplayAudit | None = None
    skew: SkewAudit | None = None
    statements: StatementsAudit | None = None
    acceptance: AcceptanceAudit | None = None
    services: ServicesAudit | None = None
    writes: WritesAudit | None = None
    schema: SchemaAudit | None = None
    orchestration: OrchestrationAudit | None = None
    shutdown: ShutdownAudit | None = None
    locustfile: LocustfileAudit | None = None
    sweeps: SweepAudit | None = None
    stand_in: StandInAudit | None = None
    downtime: DowntimeAudit | None = None
    policy: PolicyAudit | None = None
    expected_losses: ExpectedLossesAudit | None = None
    recovery: RecoveryAudit | None = None
    rehearsal: RehearsalAudit | None = None
    changed_code: ChangedCodeAudit | None = None

    @property
    def is_release_without_update(self) -> bool:
        """Whether a release replaced no task, as one that only migrates or scales."""
        return self.release is not None and not (self.policy and self.policy.result)

    def present(self) -> dict[str, Audit]:
        """Return the audits that ran, by name."""
        return {name: audit for name, audit in structs.asdict(self).items() if audit is not None}

    def merged(self, other: Audits) -> Audits:
        """Return the audits of both. Those of `other` win."""
        return structs.replace(self, **other.present())

    def with_names(self, names: VersionNames) -> Audits:
        """Return the audits with the names that the user has for the versions of the release."""
        if self.release is None:
            return self
        return structs.replace(self, release=structs.replace(self.release, names=names))

    def named(self, text: str) -> str:
        """Return the text with the names of the versions in place of their images."""
        return self.release.named(text) if self.release else text

    def findings(self, of_load: Sequence[RunFinding]) -> list[RunFinding]:
        """Return the load's findings, as far as the audits do not explain them, followed by those of the audits."""
        audits = self.present()
        if self.sweeps and any(finding.kind is Code.STALLED_DURING_MIGRATION for finding in of_load):
            audits["sweeps"] = _without_migration_waits(self.sweeps)
        findings = [*of_load, *(finding for audit in audits.values() for finding in audit.findings())]
        if self.sweeps and State.NEW in self.sweeps.states:  # its new users have run `on_start` there
            findings = [finding for finding in findings if finding.kind is not LocustfileFinding.ONLY_AT_START]
        if self.release is None:
            return findings
        return [self.release.explaining(finding) for finding in findings]

    def schema_changes(self) -> Sequence[SchemaChange]:
        return self.schema.changes if self.schema else ()

    def doubts(self) -> list[RunFinding]:
        """Return why a run that would pass is unproven."""
        audits = (self.replay, self.skew, self.acceptance, self.sweeps, self.schema)
        return self.missing_evidence() + [doubt for audit in audits if audit for doubt in audit.doubts()]

    def missing_evidence(self) -> list[RunFinding]:
        release = self.release or ReleaseAudit()
        if self.statements:
            return [*missing_of_release(release), *self.statements.missing_evidence()]
        if self.skew:
            return missing_evidence(release, self.skew.exercised)
        return hidden_code(release)

    def metrics(self) -> dict[str, float]:
        """Return the audits' own measurements by budget key. `metrics_of` adds the counts of the harms."""
        metrics: dict[str, float] = {}
        for audit in self.present().values():
            for key, value in audit.metrics().items():
                metrics[key] = metrics.get(key, 0) + value
        # A fault that two checks have found counts once, with the larger number.
        for checked, rehearsed in self._same_stops():
            metrics[ABANDONED_KEY] -= min(checked.abandoned, rehearsed.failed)
        return metrics

    def rehearsed_fault(self, full_name: str) -> RehearsedStop | None:
        """Return the rehearsal's failed stop of a service in whose stop the shutdown check has found a fault too."""
        return next((stop for checked, stop in self._same_stops() if checked.service == full_name), None)

    def _same_stops(self) -> Iterator[tuple[ShutdownAudit, RehearsedStop]]:
        for checked in self.shutdown.of_each_service() if self.shutdown else ():
            rehearsed = self.rehearsal.of_service(checked.service) if self.rehearsal else None
            if checked.fault and rehearsed and rehearsed.outcome is RehearsalOutcome.ABANDONS:
                yield checked, rehearsed.last_failure


def _without_migration_waits(sweeps: SweepAudit) -> SweepAudit:
    """The load's own warning has the advice that fits a migration."""
    waits = State.MIGRATION, Aspect.LATENCY
    others = tuple(cell for cell in sweeps.suspects if (cell.state, cell.subject.aspect) != waits)
    return structs.replace(sweeps, suspects=others)
