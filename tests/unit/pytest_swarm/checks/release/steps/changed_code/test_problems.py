"""Changed code that did not run is a gap, and fails only a budget that limits it."""

from types import SimpleNamespace as Fake

import pytest

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.changed_code import ChangedCodeAudit, ChangedFunction, DiffLine, TracedFile
from pytest_swarm.analysis.budget import Verdict
from pytest_swarm.analysis.metrics import NOT_RUN_KEY
from pytest_swarm.checks.release.steps.changed_code.problems import ChangedCodeExplainer
from pytest_swarm.verdict.explainer import Support
from pytest_swarm.verdict.model import Step
from tests.unit.pytest_swarm.verdicts import audited


def run_with(file):
    return audited(Audits(changed_code=ChangedCodeAudit(files=(file,))))


def file_with(*results):
    return TracedFile("shop.py", functions=tuple(ChangedFunction("pay", 3, ran) for ran in results))


@pytest.mark.parametrize(("results", "is_gap"), [([True], False), ([None], False), ([True, False], True)])
def test_a_function_that_is_known_not_to_have_run_leaves_the_rollout_partly_tested(results, is_gap):
    gaps = ChangedCodeExplainer().gaps(run_with(file_with(*results)), [])

    assert list(gaps) == [(Step.ROLLOUT, Support.INCOMPLETE)] * is_gap


@pytest.mark.parametrize(
    ("broken", "is_harm"),
    [(Verdict(NOT_RUN_KEY, 0, 0.5), True), (Verdict(NOT_RUN_KEY, 0, None), False), (Verdict("lost", 0, 1), False)],
)
def test_it_is_a_problem_only_if_it_exceeds_its_own_limit(broken, is_harm):
    run = Fake(audits=run_with(file_with(True, False)).audits, broken=[broken])

    assert [(harm.keys, harm.steps) for harm in ChangedCodeExplainer().harms(run)] == [({NOT_RUN_KEY}, set())] * is_harm


@pytest.mark.parametrize(
    ("results", "unknown", "summary", "is_open"),
    [
        ([True, None], "", "1 changed line ran", False),
        ([True, False, False], "", "1 changed line ran, 2 did not", True),
        ([True, None], "it is minified", "1 changed line ran; the others are unknown, because it is minified", False),
        ([None], "it is minified", "unknown, because it is minified", False),
        ([None], "", "no statement has changed", False),
    ],
)
def test_the_report_opens_a_file_with_lines_that_did_not_run(results, unknown, summary, is_open):
    file = TracedFile("shop.py", unknown, diff=tuple(DiffLine("+", 1, "pay()", ran) for ran in results))

    (section,) = ChangedCodeExplainer().sections(run_with(file))

    assert (section.title, section.is_open) == (f"The changed code of shop.py: {summary}", is_open)
