"""The explainers of the release checks. Pure."""

from pytest_swarm.stack.verdict.accepted import AcceptanceExplainer
from pytest_swarm.stack.verdict.changed_files import ChangedFilesExplainer
from pytest_swarm.stack.verdict.job_problems import JobExplainer
from pytest_swarm.stack.verdict.safety import ReleaseExplainer
from pytest_swarm.stack.verdict.schema_problems import SchemaExplainer
from pytest_swarm.stack.verdict.skew_scope import ChangedRoutesExplainer, SkewExplainer
from pytest_swarm.stack.verdict.statement_problems import StatementsExplainer
from pytest_swarm.stack.verdict.sweep_problems import SweepExplainer

RELEASE_EXPLAINERS = (
    StatementsExplainer(),
    SkewExplainer(),
    SweepExplainer(),
    JobExplainer(),
    SchemaExplainer(),
    ChangedRoutesExplainer(),
    ReleaseExplainer(),
    AcceptanceExplainer(),
    ChangedFilesExplainer(),
)
