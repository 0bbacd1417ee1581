"""A problem names the line from which its error came."""

import dataclasses

import pytest
from msgspec import structs

from pytest_swarm.analysis.audits.release.changed_code import ChangedCodeAudit, ChangedSource
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.steps.changed_code.coverage import FileChange, HookReports
from pytest_swarm.report.github import _origin_annotation
from pytest_swarm.verdict.problems import problems_of
from tests.unit.pytest_swarm.checks.release.scripted_stack import Site
from tests.unit.pytest_swarm.checks.release.steps.changed_code.traced_stack import compare_without_git

SOURCE = 'def export(form):\n    rate = form.get("otter")\n    return total(rate)\n'


def failed_in(monkeypatch, line):
    compare_without_git(monkeypatch)
    change = FileChange(ChangedSource("shop/views.py", SOURCE.encode(), SOURCE.replace(".get(", ".pop(").encode()))
    audit = ChangedCodeAudit(files=(change.traced(0, HookReports({}), "", str),))
    log = ["Traceback (most recent call last):", f'  File "/app/shop/views.py", line {line}', "KeyError: 'rate'"]
    site = Site(
        monkeypatch,
        respond=lambda state, path, _: 500 if state is State.NEW and path == "/export" else 200,
        log=lambda state: [("web", each) for each in log if state is State.NEW],
    )
    result = site.release().result
    return dataclasses.replace(result, audits=structs.replace(result.audits, changed_code=audit))


def test_a_changed_line_is_shown_with_its_masked_hunk(monkeypatch):
    result = failed_in(monkeypatch, 2)
    (problem,) = problems_of(result)

    assert problem.origin.hunk[1:3] == ("  -     rate = form.get(*)", "2 +     rate = form.pop(*)")
    assert "at       shop/views.py:2, which this release changes" in result.explain()
    assert "2 +     rate = form.pop(*)" in result.explain()
    assert "does not show why" not in problem.title
    assert _origin_annotation(problem).startswith("::error file=shop/views.py,line=2,")


@pytest.mark.parametrize("line", [1, 3])
def test_any_other_frame_is_only_named(monkeypatch, line):
    (problem,) = problems_of(failed_in(monkeypatch, line))

    assert str(problem.origin) == f"shop/views.py:{line}, the project's innermost frame"
    assert (problem.origin.hunk, "changed line" in problem.title) == ((), False)
