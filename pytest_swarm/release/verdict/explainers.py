"""The explainers of the release checks. Pure."""

from pytest_swarm.release.verdict.accepted import AcceptanceExplainer
from pytest_swarm.release.verdict.safety import ReleaseExplainer
from pytest_swarm.release.verdict.schema_problems import SchemaExplainer
from pytest_swarm.release.verdict.skew_scope import ChangedRoutesExplainer, SkewExplainer
from pytest_swarm.release.verdict.statement_problems import StatementsExplainer

RELEASE_EXPLAINERS = (
    StatementsExplainer(),
    SkewExplainer(),
    SchemaExplainer(),
    ChangedRoutesExplainer(),
    ReleaseExplainer(),
    AcceptanceExplainer(),
)
