"""Errors that no test asserts on: those in a log, and server errors."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.verdict.problems import problems_of
from tests.unit.pytest_swarm.checks.release.schedules.side_by_side import notebook
from tests.unit.pytest_swarm.checks.release.schedules.side_by_side.notebook import ALL_SERVICES, notes_of
from tests.unit.pytest_swarm.verdicts import audited, conclusion_of, counted, evidence, figures


def test_a_server_error_fails_even_if_no_test_asserts_on_it(check: Callable[..., Audits]) -> None:
    audits = check("unasserted error")

    (problem,) = problems_of(audited(audits))
    assert evidence(problem, "fails") == ["GET / returns 500 instead of 200"]
    assert evidence(problem, "when")[0].startswith("on old after the migration")
    assert [each.partition(": ")[2] for each in evidence(problem, "log")] == ["LookupError: unasserted error for *"]
    assert (figures(audits)["tests_failed"], figures(audits)["routes_failed"]) == (0, 1)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("fault", "cause", "quote"),
    [
        ("silent job", "services", "old worker logged: TypeError: mail() takes 1 argument"),
        ("kept worker", "services", "mailer logged: KeyError: 'locale'"),
        ("silent sql", "migration", 'db logged: ERROR: column "legacy" does not exist'),
    ],
)
def test_an_error_that_only_a_log_shows_fails_the_release(check: Callable, fault: str, cause: str, quote: str) -> None:
    audits = check(fault, layout=ALL_SERVICES)

    (problem,) = audits.skew.problems
    assert (problem.cause, problem.tests, str(*problem.errors)[: len(quote)]) == (cause, (), quote)
    assert (figures(audits)["errors_logged"], "errors_logged" in counted(audits).without_default) == (1, False)


@pytest.mark.integration
@pytest.mark.parametrize("layout", [{}, ALL_SERVICES])
def test_an_error_that_the_new_version_logs_alone_fails_as_in_the_sweeps(check: Callable, layout: dict) -> None:
    audits = check("noisy new", layout=layout)

    (problem,) = audits.skew.problems
    assert problem.message is SkewCause.NEW_ERRORS
    assert list(map(str, problem.errors)) == ["new web logged: ImportError: no optional accelerator"]


@pytest.mark.integration
def test_an_allowed_route_also_allows_its_test_and_its_exception(check: Callable[..., Audits]) -> None:
    audits = check("dropped column")

    assert [figures(audits)[each] for each in ("routes_failed", "tests_failed", "errors_logged")] == [1, 1, 1]
    verdicts = Budget.parse("lost=any,routes_failed=1").judge(None, *counted(audits))
    assert all(each.is_kept for each in verdicts)


def test_a_server_error_that_does_not_recur_is_named(check: Callable[..., Audits]) -> None:
    audits = check("one error")

    assert not audits.skew.problems
    assert "not judged: GET / returns 500 instead of 200 in old, but not in every run" in notes_of(audits)


def test_a_stale_statement_fails_the_release_only_with_a_request(check: Callable) -> None:
    failed, recovered = check("stale plan").skew, check("stale plan, retried")

    assert ([each.cause for each in failed.problems], recovered.skew.problems) == (["migration"], ())
    (warning,) = conclusion_of(audited(recovered)).warnings
    assert warning.startswith("no request, test or job failed, but db logged: ERROR: cached plan")


@pytest.mark.integration
@pytest.mark.parametrize(("recurs", "causes"), [(True, ["migration"]), (False, [])])
def test_a_missing_value_in_the_database_log_must_recur(check: Callable, recurs: bool, causes: list[str]) -> None:
    class Racing(notebook.Task):
        def create(self) -> tuple:
            if (
                self.stack.is_migrated
                and self.version == 1
                and (recurs or len(self.stack.notes) == self.stack.old_notes)
            ):
                self.log("db", None, 'ERROR:  null value in column "a" of relation "b" violates not-null constraint')
            return super().create()

    assert [each.cause for each in check("", task=Racing).skew.problems] == causes
