"""A pytest plugin that boots a swarm cluster and proves, request by request, what a rolling update loses.

docs/reference.md describes the names below. They are imported on first use, to keep `pytest --help` fast.
"""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING, Any

from pytest_swarm.compat.finder import install as _install_compat

if TYPE_CHECKING:
    from pytest_swarm.analysis.audits.shutdown import ShutdownAudit as ShutdownAudit
    from pytest_swarm.analysis.budget import BadBudget as BadBudget
    from pytest_swarm.analysis.budget import Budget as Budget
    from pytest_swarm.analysis.entry import Entry as Entry
    from pytest_swarm.analysis.findings import RunFinding as RunFinding
    from pytest_swarm.analysis.ledger import Ledger as Ledger
    from pytest_swarm.analysis.load_settings.settings import BadLoad as BadLoad
    from pytest_swarm.analysis.phases import Operation as Operation
    from pytest_swarm.cluster.compose.compose_files import BadStack as BadStack
    from pytest_swarm.cluster.conditions import OperationFailed as OperationFailed
    from pytest_swarm.cluster.dns.ledger import DnsLedger as DnsLedger
    from pytest_swarm.cluster.dns.watcher import DnsWatch as DnsWatch
    from pytest_swarm.cluster.existing import ExistingSwarm as ExistingSwarm
    from pytest_swarm.cluster.existing import Refused as Refused
    from pytest_swarm.cluster.faults.fault import Fault as Fault
    from pytest_swarm.cluster.faults.fault import NodeIsDown as NodeIsDown
    from pytest_swarm.cluster.images.services import BadImage as BadImage
    from pytest_swarm.cluster.local import Cluster as Cluster
    from pytest_swarm.cluster.node import Node as Node
    from pytest_swarm.cluster.service import Service as Service
    from pytest_swarm.cluster.service_options import Healthcheck as Healthcheck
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
    from pytest_swarm.release.skew.replay.recording import NothingRecorded as NothingRecorded
    from pytest_swarm.release.stack.release import MigrationFailed as MigrationFailed
    from pytest_swarm.release.stack.release import Release as Release
    from pytest_swarm.release.stack.stack import Stack as Stack
    from pytest_swarm.runtime.errors import SwarmError as SwarmError
    from pytest_swarm.runtime.host.engine_client import DockerUnavailable as DockerUnavailable
    from pytest_swarm.runtime.values import BadArgument as BadArgument
    from pytest_swarm.runtime.waiting import DeadlineExceeded as DeadlineExceeded

_EXPORTS = {
    "analysis.budget": ("BadBudget", "Budget"),
    "analysis.entry": ("Entry",),
    "analysis.findings": ("RunFinding",),
    "analysis.ledger": ("Ledger",),
    "analysis.phases": ("Operation",),
    "analysis.audits.shutdown": ("ShutdownAudit",),
    "cluster.conditions": ("OperationFailed",),
    "cluster.node": ("Node",),
    "cluster.service": ("Service",),
    "cluster.service_options": ("Healthcheck",),
    "cluster.swarm": ("NoSuchService", "ShutdownNotTested"),
    "cluster.dns.ledger": ("DnsLedger",),
    "cluster.dns.watcher": ("DnsWatch",),
    "cluster.faults.fault": ("Fault", "NodeIsDown"),
    "runtime.host.engine_client": ("DockerUnavailable",),
    "cluster.images.services": ("BadImage",),
    "load.generator": ("InvalidRun", "LoadFailed"),
    "analysis.load_settings.settings": ("BadLoad",),
    "measure.result": ("Result",),
    "plugin.load": ("Load", "LoadRun"),
    "plugin.run": ("BudgetBroken", "Run"),
    "plugin.compose_switch": ("ComposeSwitch",),
    "plugin.version_skew": ("Record", "Recording", "VersionSwitch"),
    "plugin.watch": ("Watch",),
    "cluster.existing": ("ExistingSwarm", "Refused"),
    "cluster.local": ("Cluster",),
    "release.skew.replay.recording": ("NothingRecorded",),
    "runtime.errors": ("SwarmError",),
    "runtime.values": ("BadArgument",),
    "runtime.waiting": ("DeadlineExceeded",),
    "cluster.compose.compose_files": ("BadStack",),
    "release.stack.release": ("MigrationFailed", "Release"),
    "release.stack.stack": ("Stack",),
}
_MODULE_OF = {name: module for module, names in _EXPORTS.items() for name in names}
__all__ = sorted(_MODULE_OF)

_install_compat()


def __getattr__(name: str) -> Any:
    if name not in _MODULE_OF:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(importlib.import_module(f"{__name__}.{_MODULE_OF[name]}"), name)


def __dir__() -> list[str]:
    return [*globals(), *__all__]
