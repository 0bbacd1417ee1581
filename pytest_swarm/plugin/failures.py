"""Archives the cluster of a failed test, before anything cleans it up."""

from __future__ import annotations

import pytest

from pytest_swarm.plugin.markers import LOADS_KEY
from pytest_swarm.session.session import Session

SECTION = "swarm: the cluster when it failed"


def record_failure(session: Session, item: pytest.Item, report: pytest.TestReport) -> None:
    """Record a failed test, and archive its cluster: once per test, at most `MAX_ARCHIVES` times per session.

    An error during archiving goes into the report, and does not hide the test's own failure.
    """
    session.any_failed = True
    cluster = getattr(item, "funcargs", {}).get("swarm")
    if cluster is not None or item.stash.get(LOADS_KEY, None):
        session.failed_tests.append(item.nodeid)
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
