"""How the old version fails after the migration decides which fix the verdict advises."""

import pytest

from pytest_swarm.analysis.skew_causes import SkewCause
from pytest_swarm.audits.combinations import Combination
from pytest_swarm.skew.core.diagnosis import diagnose
from pytest_swarm.skew.core.evidence import Evidence
from pytest_swarm.skew.core.plan import Layout


@pytest.mark.parametrize(
    ("evidence", "passing", "cause"),
    [
        (Evidence(status=500), [], SkewCause.MIGRATION),
        (Evidence(status=500), [Combination.OLD_RESTARTED], SkewCause.CACHED_SCHEMA),
        (Evidence(status=302), [], SkewCause.SCHEMA_REFUSED),
        (Evidence(status=302), [Combination.OLD_RESTARTED], SkewCause.SCHEMA_REFUSED),
        (Evidence(status=302, is_signed_out=True), [], SkewCause.MIGRATION),
    ],
)
def test_a_failure_of_the_old_version_after_the_migration(evidence, passing, cause):
    layout = Layout(old="shop:1", new="shop:2", has_migration=True)
    assert diagnose({Combination.OLD: evidence}, passing, layout) is cause
