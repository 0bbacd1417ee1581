"""A pytest plugin that boots a swarm cluster and proves, request by request, what a rolling update loses.

docs/reference/api.md describes the names below. They are imported on first use, to keep `pytest --help` fast.
"""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from pytest_swarm.analysis.audits.collection import Audits as Audits
    from pytest_swarm.analysis.audits.downtime import DowntimeAudit as DowntimeAudit
    from pytest_swarm.analysis.audits.faults import ExpectedLossesAudit as ExpectedLossesAudit
    from pytest_swarm.analysis.audits.faults import RecoveryAudit as RecoveryAudit
    from pytest_swarm.analysis.audits.locustfile import LocustfileAudit as LocustfileAudit
    from pytest_swarm.analysis.audits.orchestration import OrchestrationAudit as OrchestrationAudit
    from pytest_swarm.analysis.audits.policy import PolicyAudit as PolicyAudit
    from pytest_swarm.analysis.audits.rehearsal import RehearsalAudit as RehearsalAudit
    from pytest_swarm.analysis.audits.release.acceptance import AcceptanceAudit as AcceptanceAudit
    from pytest_swarm.analysis.audits.release.changed_code import ChangedCodeAudit as ChangedCodeAudit
    from pytest_swarm.analysis.audits.release.release import ReleaseAudit as ReleaseAudit
    from pytest_swarm.analysis.audits.release.replay import ReplayAudit as ReplayAudit
    from pytest_swarm.analysis.audits.release.schema import SchemaAudit as SchemaAudit
    from pytest_swarm.analysis.audits.release.services import ServicesAudit as ServicesAudit
    from pytest_swarm.analysis.audits.release.skew import SkewAudit as SkewAudit
    from pytest_swarm.analysis.audits.release.statements import StatementsAudit as StatementsAudit
    from pytest_swarm.analysis.audits.release.sweeps import SweepAudit as SweepAudit
    from pytest_swarm.analysis.audits.shutdown import ShutdownAudit as ShutdownAudit
    from pytest_swarm.analysis.audits.shutdown import ShutdownFault as ShutdownFault
    from pytest_swarm.analysis.audits.shutdown import TaskStop as TaskStop
    from pytest_swarm.analysis.audits.stand_in import StandInAudit as StandInAudit
    from pytest_swarm.analysis.audits.writes import WritesAudit as WritesAudit
    from pytest_swarm.analysis.budget import BadBudget as BadBudget
    from pytest_swarm.analysis.budget import Budget as Budget
    from pytest_swarm.analysis.causes.causes import LossCause as LossCause
    from pytest_swarm.analysis.entry import Entry as Entry
    from pytest_swarm.analysis.findings import RunFinding as RunFinding
    from pytest_swarm.analysis.ledger import Ledger as Ledger
    from pytest_swarm.analysis.load_settings.keywords import LoadOptions as LoadOptions
    from pytest_swarm.analysis.load_settings.keywords import RequestOptions as RequestOptions
    from pytest_swarm.analysis.load_settings.settings import BadLoad as BadLoad
    from pytest_swarm.analysis.phases import Operation as Operation
    from pytest_swarm.checks.release.probes.replay.recording import NothingRecorded as NothingRecorded
    from pytest_swarm.cluster.access import SwarmNode as SwarmNode
    from pytest_swarm.cluster.compose.compose_files import BadStack as BadStack
    from pytest_swarm.cluster.dns.ledger import DnsLedger as DnsLedger
    from pytest_swarm.cluster.dns.watcher import DnsWatch as DnsWatch
    from pytest_swarm.cluster.existing import ExistingSwarm as ExistingSwarm
    from pytest_swarm.cluster.existing import Refused as Refused
    from pytest_swarm.cluster.faults.fault import Fault as Fault
    from pytest_swarm.cluster.faults.fault import NodeIsDown as NodeIsDown
    from pytest_swarm.cluster.images.services import BadImage as BadImage
    from pytest_swarm.cluster.local import Cluster as Cluster
    from pytest_swarm.cluster.node import Node as Node
    from pytest_swarm.cluster.planned_steps import Disturbances as Disturbances
    from pytest_swarm.cluster.services.conditions import OperationFailed as OperationFailed
    from pytest_swarm.cluster.services.service import Service as Service
    from pytest_swarm.cluster.services.service_options import Healthcheck as Healthcheck
    from pytest_swarm.cluster.services.service_options import ServiceOptions as ServiceOptions
    from pytest_swarm.cluster.services.steps import Steps as Steps
    from pytest_swarm.cluster.swarm import NoSuchService as NoSuchService
    from pytest_swarm.cluster.swarm import ShutdownNotTested as ShutdownNotTested
    from pytest_swarm.load.generator import InvalidRun as InvalidRun
    from pytest_swarm.load.generator import LoadFailed as LoadFailed
    from pytest_swarm.measure.result import Result as Result
    from pytest_swarm.plugin.compose_switch import ComposeSwitch as ComposeSwitch
    from pytest_swarm.plugin.load import Load as Load
    from pytest_swarm.plugin.load import LoadRun as LoadRun
    from pytest_swarm.plugin.run import BudgetBroken as BudgetBroken
    from pytest_swarm.plugin.run import Run as Run
    from pytest_swarm.plugin.version_skew import Record as Record
    from pytest_swarm.plugin.version_skew import Recording as Recording
    from pytest_swarm.plugin.version_skew import VersionSwitch as VersionSwitch
    from pytest_swarm.plugin.watch import Watch as Watch
    from pytest_swarm.plugin.watch import WatchKeywords as WatchKeywords
    from pytest_swarm.runtime.errors import SwarmError as SwarmError
    from pytest_swarm.runtime.host.engine_client import DockerUnavailable as DockerUnavailable
    from pytest_swarm.runtime.host.refusals import EngineRefused as EngineRefused
    from pytest_swarm.runtime.values import BadArgument as BadArgument
    from pytest_swarm.runtime.waiting import DeadlineExceeded as DeadlineExceeded
    from pytest_swarm.stack.release import MigrationFailed as MigrationFailed
    from pytest_swarm.stack.release import Release as Release
    from pytest_swarm.stack.stack import Stack as Stack
    from pytest_swarm.verdict.outcome import Status as Status

    __version__: str

_EXPORTS = {
    "analysis.audits.release.acceptance": ("AcceptanceAudit",),
    "analysis.audits.collection": ("Audits",),
    "analysis.audits.orchestration": ("OrchestrationAudit",),
    "analysis.audits.release.release": ("ReleaseAudit",),
    "analysis.audits.release.replay": ("ReplayAudit",),
    "analysis.audits.release.schema": ("SchemaAudit",),
    "analysis.audits.release.services": ("ServicesAudit",),
    "analysis.audits.shutdown": ("ShutdownAudit", "ShutdownFault", "TaskStop"),
    "analysis.audits.release.skew": ("SkewAudit",),
    "analysis.audits.release.statements": ("StatementsAudit",),
    "analysis.audits.release.sweeps": ("SweepAudit",),
    "analysis.audits.downtime": ("DowntimeAudit",),
    "analysis.audits.faults": ("ExpectedLossesAudit", "RecoveryAudit"),
    "analysis.audits.rehearsal": ("RehearsalAudit",),
    "analysis.audits.release.changed_code": ("ChangedCodeAudit",),
    "analysis.audits.locustfile": ("LocustfileAudit",),
    "analysis.audits.policy": ("PolicyAudit",),
    "analysis.audits.stand_in": ("StandInAudit",),
    "analysis.audits.writes": ("WritesAudit",),
    "analysis.budget": ("BadBudget", "Budget"),
    "analysis.causes.causes": ("LossCause",),
    "analysis.entry": ("Entry",),
    "analysis.findings": ("RunFinding",),
    "analysis.ledger": ("Ledger",),
    "analysis.load_settings.keywords": ("LoadOptions", "RequestOptions"),
    "analysis.load_settings.settings": ("BadLoad",),
    "analysis.phases": ("Operation",),
    "cluster.access": ("SwarmNode",),
    "cluster.compose.compose_files": ("BadStack",),
    "cluster.services.conditions": ("OperationFailed",),
    "cluster.dns.ledger": ("DnsLedger",),
    "cluster.dns.watcher": ("DnsWatch",),
    "cluster.existing": ("ExistingSwarm", "Refused"),
    "cluster.faults.fault": ("Fault", "NodeIsDown"),
    "cluster.images.services": ("BadImage",),
    "cluster.local": ("Cluster",),
    "cluster.node": ("Node",),
    "cluster.planned_steps": ("Disturbances",),
    "cluster.services.steps": ("Steps",),
    "cluster.services.service": ("Service",),
    "cluster.services.service_options": ("Healthcheck", "ServiceOptions"),
    "cluster.swarm": ("NoSuchService", "ShutdownNotTested"),
    "load.generator": ("InvalidRun", "LoadFailed"),
    "measure.result": ("Result",),
    "plugin.compose_switch": ("ComposeSwitch",),
    "plugin.load": ("Load", "LoadRun"),
    "plugin.run": ("BudgetBroken", "Run"),
    "plugin.version_skew": ("Record", "Recording", "VersionSwitch"),
    "plugin.watch": ("Watch", "WatchKeywords"),
    "checks.release.probes.replay.recording": ("NothingRecorded",),
    "stack.release": ("MigrationFailed", "Release"),
    "stack.stack": ("Stack",),
    "runtime.errors": ("SwarmError",),
    "runtime.host.engine_client": ("DockerUnavailable",),
    "runtime.host.refusals": ("EngineRefused",),
    "runtime.values": ("BadArgument",),
    "runtime.waiting": ("DeadlineExceeded",),
    "verdict.outcome": ("Status",),
}
_MODULE_OF = {name: module for module, names in _EXPORTS.items() for name in names}
__all__ = sorted(_MODULE_OF)


def _load(name: str) -> Any:
    if name == "__version__":
        return _installed_version()
    if name not in _MODULE_OF:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(importlib.import_module(f"{__name__}.{_MODULE_OF[name]}"), name)


def _installed_version() -> str:
    from importlib import metadata  # slow to import

    try:
        return metadata.version("pytest-swarm-rollout")
    except metadata.PackageNotFoundError:
        raise AttributeError(f"module {__name__!r} has no __version__, because it is not installed") from None


if not TYPE_CHECKING:  # a type checker would accept any misspelt name
    __getattr__ = _load


def __dir__() -> list[str]:
    return [*globals(), *__all__, "__version__"]
