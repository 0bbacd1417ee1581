"""Programs match on the codes of findings, so these never change."""

from pytest_swarm.analysis.findings import Code

STABLE = {
    "invalid": "cut-short in-flight unsent too-few-requests rate-too-low version-missing locustfile-exit-code "
    "control-unused control-failed log-incomplete log-unreadable rate-missed-phase load-missed-phase "
    "node-went-down stand-in-lagged stand-in-unread",
    "unproven": "no-task-replaced service-not-reached stale-upstreams lost-only-before lost-before cut-before "
    "no-change-seen only-cached versions-still-mixed no-change-during-load",
    "caveat": "reach-unknown upstreams-unknown same-version only-bodies-changed only-reconnected rate-lowered "
    "stalled-during-migration",
    "note": "all-failed locustfile-error client-retries client-unknown no-request-ids "
    "errors-accepted no-request-log no-version-header broken-assets not-checked ipvs-stand-in",
}


def test_each_published_code_keeps_its_name_and_severity() -> None:
    published = {(severity, code) for severity, codes in STABLE.items() for code in codes.split()}

    assert published <= {(kind().severity, kind().code) for kind in Code}


def test_no_two_codes_are_aliases() -> None:
    assert len(Code) == len(Code.__members__)
