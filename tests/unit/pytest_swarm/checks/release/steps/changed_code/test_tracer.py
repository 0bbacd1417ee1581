"""What the tracer starts, and when it may say that a function did not run."""

import pytest

from pytest_swarm.analysis.audits.release.changed_code import ChangedSource
from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import Fate
from pytest_swarm.checks.release.stages.swarm.call_graph import Call
from pytest_swarm.checks.release.steps.changed_code.coverage import HookReports, changes_of
from pytest_swarm.checks.release.steps.changed_code.traces import hook_variables
from tests.unit.pytest_swarm.checks.release.steps.changed_code.traced_stack import (
    SHOP,
    TracedStack,
    compare_without_git,
)

ALL_RAN = "Ran 2 of 2 changed functions."


@pytest.mark.parametrize(
    ("script", "line", "steps"),
    [
        ({"server": [2, 4]}, ALL_RAN, "web sweep"),
        ({"server": [2], "worker": [4]}, ALL_RAN, "web sweep worker sweep"),
        ({"server": [2], "worker": [4], "diverted_sweeps": 1}, ALL_RAN, "web sweep worker sweep sweep"),
        ({"server": [2], "at_stop": [4]}, ALL_RAN, "web sweep worker sweep"),
        ({"worker": [2]}, "Ran 1 of 2 changed functions; not run: `refund` (shop.py:4).", "web sweep worker sweep"),
    ],
)
def test_the_tracer_goes_on_only_while_a_line_is_left(monkeypatch, script, line, steps):
    stack = TracedStack(monkeypatch, **script)

    assert str(stack.trace()) == line
    assert stack.events == [*steps.split(), "closed"]


@pytest.mark.parametrize(
    ("script", "reason"),
    [
        ({"silent": "worker"}, "worker did not report what it ran"),
        ({"silent": "worker", "with_runtime": ["web"]}, "worker did not report what it ran"),
        ({"crashing": "worker"}, "worker exited"),
        ({"crashing": "web"}, "web exited"),
        ({"diverted_sweeps": 9}, "the copy of worker may not have got its jobs"),
        ({"unobserved": {"worker"}}, "the copy of worker may not have got its jobs"),
        ({"job_fate": Fate.RUNNING}, "the jobs"),
        ({"calls": [Call("worker", "web", 80)]}, "a copy of web cannot get all its requests"),
    ],
)
def test_a_line_that_may_have_run_unseen_is_unknown(monkeypatch, script, reason):
    audit = TracedStack(monkeypatch, server=[2], **script).trace()

    assert str(audit) == "Ran 1 of 2 changed functions; unknown: shop.py."
    assert reason in audit.files[0].unknown
    assert audit.metrics() == {}


def test_a_gap_in_a_workers_evidence_leaves_the_servers_file_known(monkeypatch):
    audit = TracedStack(monkeypatch, server=[2], unobserved={"worker"}, without_file="worker").trace()

    assert str(audit) == "Ran 1 of 2 changed functions; not run: `refund` (shop.py:4)."


@pytest.mark.parametrize(
    ("script", "reason"),
    [
        ({"with_runtime": []}, "no copy loaded the file as it is in the repository (shop.py)"),
        ({"obstacle": "Locust tasks fail"}, "Locust tasks fail (shop.py)"),
    ],
)
def test_nothing_is_started_for_code_that_cannot_be_traced(monkeypatch, script, reason):
    stack = TracedStack(monkeypatch, **script)
    audit = stack.trace()

    assert str(audit) == f"Whether the changed code ran is unknown: {reason}."
    assert (stack.events, audit.metrics()) == ([], {})


def test_a_release_without_changed_code_meets_any_limit(monkeypatch):
    audit = TracedStack(monkeypatch, sources=[]).trace()

    assert (str(audit), audit.metrics()) == ("", {"code_not_run": 0})


def test_a_template_does_not_hide_what_is_known(monkeypatch):
    audit = TracedStack(monkeypatch, server=[2, 4], sources=[SHOP, ChangedSource("home.erb")]).trace()

    assert (str(audit), audit.metrics()) == ("Ran 2 of 2 changed functions; not traced: home.erb.", {"code_not_run": 0})


@pytest.mark.parametrize(
    ("path", "metrics"), [("Main.java", {}), ("correct-horse/a.html", {}), ("config/app.yml", {"code_not_run": 0})]
)
def test_other_files_are_named_as_not_traced(monkeypatch, path, metrics):
    stack = TracedStack(monkeypatch, sources=[ChangedSource(path)])
    audit = stack.trace()

    assert (str(audit), audit.metrics(), stack.events) == (f"The changed code is not traced: {path}.", metrics, [])


@pytest.mark.parametrize(
    ("path", "new"), [("a.py", b"# why\n\nx = 1\r\n"), ("a.rb", b"x = 1\nend # if\n"), ("a.js", b"/**\n */\nx = 1\n")]
)
def test_comments_are_no_change(monkeypatch, path, new):
    compare_without_git(monkeypatch)

    assert changes_of([ChangedSource(path, b"x = 1\n", new)]) == []


def test_a_damaged_report_is_skipped():
    reports = HookReports({"web": "line\tx\t1\t1\t0\t\nloaded\t0\nprocess\tpython\t1\tinf\nloaded\t1"})

    assert (reports.loaded, reports.ran) == ({0: {"web"}}, set())


def test_the_hooks_keep_the_values_of_the_image_and_the_service():
    variables = hook_variables(["PYTHONPATH=/image", "RUBYOPT=-W0", "PYTHONPATH=/service"], "/h")

    assert variables == {
        "PYTHONPATH": "/h:/service",
        "RUBYOPT": "-r/h/hook.rb -W0",
        "NODE_OPTIONS": "--require /h/hook.cjs",
    }
