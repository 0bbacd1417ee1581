"""Lists the optional checks of a measurement."""

from __future__ import annotations

from pathlib import Path

from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.checks.downtime.check import DowntimeCheck
from pytest_swarm.checks.faults.check import FaultsCheck
from pytest_swarm.checks.locustfile.check import LocustfileCheck
from pytest_swarm.checks.policy.check import PolicyCheck
from pytest_swarm.checks.release.problems import ReleaseExplainer
from pytest_swarm.checks.release.schedules.side_by_side.check import SkewCheck
from pytest_swarm.checks.release.steps.changed_code.problems import ChangedCodeExplainer
from pytest_swarm.checks.schema.check import SchemaCheck
from pytest_swarm.checks.shutdown.check import ShutdownCheck
from pytest_swarm.checks.statements.problems import StatementsExplainer
from pytest_swarm.checks.writes.check import WritesCheck
from pytest_swarm.measure.check import Check
from pytest_swarm.verdict.explainer import Explainer


class ReleaseCheck(Check):
    """Explains the audits of a release that no check of the measurement has to collect."""

    explainers = (ReleaseExplainer(), ChangedCodeExplainer(), StatementsExplainer())


def all_explainers() -> list[Explainer]:
    """Return those of every check that a load on a service can have."""
    checks = checks_for(LoadSettings(locustfile=Path()), ShutdownCheck(is_turned_off=False))
    return [explainer for check in checks for explainer in check.explainers]


def checks_for(
    workload: LoadSettings, shutdown: ShutdownCheck | None = None, *, defers_recovery: bool = False
) -> list[Check]:
    """Return new checks for one measurement. A front end that runs the shutdown check afterwards passes that.

    The order matters in four places. The later checks judge only the requests outside the accepted downtime. The
    expected losses depend on the policy's audit. The schema check reads the databases before the sweeps start an old
    Locust file, which may write to them. The sweeps rebuild the ledger, which the Locust file's check then marks.
    """
    schema = SchemaCheck()
    faults = FaultsCheck(defers_recovery=defers_recovery)
    checks = [DowntimeCheck(), PolicyCheck(), faults, ReleaseCheck(), SkewCheck(), schema]
    if shutdown is not None:
        checks.append(shutdown)
    if workload.locustfile is not None or workload.sweeps_own_page:
        from pytest_swarm.checks.release.schedules.under_load.check import SweepsCheck  # it imports 90 further modules

        checks.append(SweepsCheck(schema, shutdown))
    if workload.locustfile is not None:
        checks.append(LocustfileCheck())
    checks.append(WritesCheck())
    return checks
