"""States what a run has tested and what it has not, so that a zero on one page is not read as a safe release. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from pytest_swarm.audits.replay import ReplayAudit
from pytest_swarm.audits.skew import Method, SkewAudit
from pytest_swarm.verdict.outcome import Measured
from pytest_swarm.verdict.wording import counted, listed
from swarm_loadgen.config import SAFE_METHODS
from swarm_loadgen.ids import path_without_ids
from swarm_loadgen.masking import is_secret_name
from swarm_loadgen.record import UNSENT

ONE_PAGE = "only one page was tested: add tests (--run), pages (--explore --login) or writes (--read-back)"
_LOGINS = {True: "logged in", False: "not logged in", None: "login unknown"}


def tested(run: Measured) -> str:
    """Return a sentence with the method, and what its requests covered."""
    replay, skew = run.audits.replay, run.audits.skew
    if replay is None or not replay.combinations:
        return f"Tested {_coverage(*_of_load(run))}."
    writes = sum(each.method not in SAFE_METHODS and not each.is_query for each in replay.routes)
    coverage = _coverage(len(replay.routes), writes, replay.is_logged_in)
    where = counted(len(replay.combinations), "combination" if run.measures_update else "version combination")
    if skew and Method.RERUN in skew.methods:
        tests = (
            f"{len(skew.tests)} of {skew.exercised.tests} tests" if skew.is_subset else counted(len(skew.tests), "test")
        )
        outdated = listed(each.name for each in skew.tests if each.is_outdated)
        return f"Reran {tests} in {where}: {coverage}." + (outdated and f" Outdated: {outdated}.")
    return f"Replayed in {where}: {coverage}."


def is_minimal(run: Measured) -> bool:
    """Whether the load only read one page anonymously."""
    routes, writes, is_logged_in = _of_load(run)
    return run.audits.replay is None and routes <= 1 and not (writes or is_logged_in)


def _coverage(routes: int, writes: int, is_logged_in: bool | None) -> str:
    return f"{counted(routes, 'route')}, {counted(writes, 'write')}, {_LOGINS[is_logged_in]}"


def _of_load(run: Measured) -> tuple[int, int, bool | None]:
    """Return the routes, the writes, and whether it was logged in. A Locust file does not show its credentials."""
    records = [entry.record for entry in run.ledger.entries if entry.request_class != UNSENT]
    writes = sum(record.method.upper() not in SAFE_METHODS for record in records)
    has_credentials = any(map(is_secret_name, run.settings.headers))
    is_logged_in = has_credentials or any(record.shape and record.shape.signed_in for record in records)
    if run.settings.routes:
        return len({(each.method, each.name) for each in run.settings.routes}), writes, is_logged_in
    if run.settings.locustfile is None:
        # The built-in load has one route: its other requests load that page's assets, or read a write back.
        return min(len(records), 1), writes, is_logged_in
    routes = {(record.method, path_without_ids(record.path.partition("?")[0])) for record in records}
    return len(routes), writes, is_logged_in or None


def untested_by_tests(skew: SkewAudit) -> Iterator[str]:
    if skew.is_subset:
        yield "to fit --rerun-time, only a subset of the tests that covers their routes was rerun"
    if flaky := [each.name for each in skew.tests if each.is_flaky]:
        yield f"flaky, so a failure that did not recur was ignored: {listed(flaky)}"
    unjudged = {each.name: each.not_judged for each in skew.tests if each.not_judged and not each.is_flaky}
    for reason, names in _by_value(unjudged).items():
        yield f"not judged, because it {reason}: {listed(names)}"
    if skew.replay_reason:
        yield f"the tests' requests were replayed, because {skew.replay_reason}"
    for reason, names in _by_value({str(each): why for each, why in skew.untested.items()}).items():
        yield f"not tested, because {reason}: {', '.join(names)}"
    for first in skew.other_errors[: not skew.problems]:
        more = _more(len(skew.other_errors))
        yield f"not counted, because it did not recur or was logged with only the new version: {first}{more}"
    if (reads := skew.old_reads) is None:
        return
    if not reads.count:
        yield "data from before the release was not read: no read of the old version could be repeated"
    if reads.expired:
        yield f"not judged on data from before the release, which may have expired: {listed(reads.expired)}"
    if reads.local:
        yield f"only the first task of old read data from before the release in: {listed(reads.local)}"


def untested_routes(replay: ReplayAudit) -> Iterator[str]:
    skipped = [each for each in replay.routes if each.skipped and not each.has_failed]
    for row in skipped[:1]:
        yield f"not judged: {row.method} {row.route} {row.skipped}{_more(len(skipped))}"
    for each in replay.excluded[:1]:
        yield f"excluded: on old, {each.method} {each.route} {each.reason}{_more(len(replay.excluded))}"


def changed_routes(replay: ReplayAudit) -> Iterator[str]:
    changed = [each for each in replay.routes if each.change]
    for row in changed[:1]:
        yield f"changed for clients: {row.method} {row.route} {row.change}{_more(len(changed))}"


def _more(count: int) -> str:
    return f" (and {count - 1} more)" if count > 1 else ""


def _by_value(reasons: Mapping[str, str]) -> dict[str, list[str]]:
    return {reason: [name for name in reasons if reasons[name] == reason] for reason in reasons.values()}
