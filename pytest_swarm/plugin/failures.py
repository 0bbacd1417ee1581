"""Records a failed test, and archives its cluster before anything cleans it up."""

from __future__ import annotations

from collections.abc import Sequence

import pytest

from pytest_swarm.plugin.markers import LOSS_BUDGET
from pytest_swarm.session.session import Session

SECTION = "swarm: the cluster when it failed"
_FIXTURES = frozenset(["swarm", "swarm_host", "watch", "compose_switch"])
"""A test that uses the plugin has one of these, perhaps through another fixture."""


def record_failure(session: Session, item: pytest.Item, report: pytest.TestReport) -> None:
    """Record a failed test, and archive its cluster: once per test, at most `MAX_ARCHIVES` times per session.

    An error during archiving goes into the report, and does not hide the test's own failure.
    """
    session.any_failed = True
    cluster = getattr(item, "funcargs", {}).get("swarm")
    _describe(report, item, [*session.clusters.values(), cluster])
    if cluster is None:
        return
    from pytest_swarm.cluster.local import Cluster
    from pytest_swarm.report import failure_archive

    test = item.nodeid
    if not isinstance(cluster, Cluster) or test in {archive.test for archive in session.failure_archives}:
        return
    if len(session.failure_archives) >= failure_archive.MAX_ARCHIVES:
        session.failures_not_archived.append(f"{test}: {failure_archive.MAX_ARCHIVES} failures are archived already")
        return
    session.progress.detail("archiving the failure")
    try:
        archive = failure_archive.write_failure_archive(cluster, test, session.failures_directory)
    except Exception as error:  # noqa: BLE001 - the test's own failure is what counts
        session.failures_not_archived.append(f"{test}: {error}")
    else:
        session.failure_archives.append(archive)
        if session.is_verbose:
            report.sections.append((SECTION, f"{archive.path}\n{archive.digest}\n"))
    finally:
        session.progress.clear()


def _describe(report: pytest.TestReport, item: pytest.Item, clusters: Sequence[object]) -> None:
    """Add what only this process knows. A worker's report takes such attributes to the controller."""
    vars(report)["swarm_is_used"] = uses_plugin(item)
    if not uses_plugin(item):
        return
    from pytest_swarm.plugin.failed_tests import masked_error

    # A project may override the fixture `swarm` with something else.
    confidential = [value for cluster in clusters for value in tuple(getattr(cluster, "confidential", ()))]
    compared = [commits for cluster in clusters for commits in getattr(cluster, "compared_commits", ())]
    vars(report)["swarm_error"] = masked_error(report, confidential)
    if compared:
        vars(report)["swarm_commits"] = list(compared[-1].lines())


def uses_plugin(item: pytest.Item) -> bool:
    fixtures = _FIXTURES.intersection(getattr(item, "fixturenames", ()))
    return bool(fixtures or item.get_closest_marker(LOSS_BUDGET))


def is_requested(session: Session) -> bool:
    """Whether the options show that the session needs the plugin, even if no test got far enough to use it."""
    return session.options.report_dir is not None or session.options.nodes_given


def wants_failures(session: Session, reports: Sequence[pytest.TestReport | pytest.CollectReport]) -> bool:
    """Whether these failures belong in the plugin's reports. They do not if the session has nothing to do with it."""
    # The report of a file that was not collected, or of a worker that crashed, does not say whether it uses the plugin.
    is_used = any(getattr(report, "swarm_is_used", is_requested(session)) for report in reports)
    return bool(reports) and (is_used or not session.is_unused)
