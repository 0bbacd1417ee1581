"""Without -v, a session of several tests is one table, and each remark is printed once."""

from msgspec.structs import replace

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.orchestration import DnsCounts, OrchestrationAudit
from pytest_swarm.report.model import OrchestrationSummary
from pytest_swarm.report.process_outcome import TerminalVerdict
from pytest_swarm.report.summary import summarize_run
from pytest_swarm.report.terminal import WIDTH, summary_lines
from pytest_swarm.session.outcome import summarize
from pytest_swarm.verdict.model import Safety, Step
from tests.unit.pytest_swarm.drawings import a_loss
from tests.unit.pytest_swarm.rollouts import books, load_run, session_of

STALE = DnsCounts(name="tasks.web", queries=800, changes=8, ttl_seconds=1, wrong=0, stale=24, incomplete=0, gaps=0)


def passed(name, *, audits=None, **remarks):
    ledger, update = books(30)
    run = summarize_run(load_run(ledger, [update], scenario=f"test_shop.py::{name}"))
    conclusion = replace(run.concluded, **{"notes": (), **remarks})
    return replace(run, conclusion=conclusion, audits=audits or run.audits)


def failed(name, **changes):
    return replace(summarize_run(a_loss()), test=f"test_shop.py::{name}", scenario=name, **changes)


def printed(*runs, without_load=(), untested=(), is_verbose=False):
    summary = replace(summarize(session_of()), runs=list(runs), without_load=list(without_load))
    verdicts = [TerminalVerdict(None if is_verbose else (run.concluded, list(untested)), False) for run in runs]
    lines = "\n".join(summary_lines(summary, verdicts, is_verbose=is_verbose)).splitlines()
    assert max(map(len, lines)) <= WIDTH
    return [" ".join(line.split()) for line in lines if not line.startswith(("swarmd:", "---", "downtime:"))]


def test_a_pass_is_only_its_row():
    assert printed(passed("test_a"), passed("test_b")) == [
        "test result lost downtime p50 p99 update",
        "test_a passed 0 of 30 950ms 950ms 950ms 1.00s",
        "test_b passed 0 of 30 950ms 950ms 950ms 1.00s",
    ]


def test_dns_and_failover_have_columns_with_and_without_a_load():
    failover = Audits(orchestration=OrchestrationAudit(failover_seconds=(0.29,)))
    watch = OrchestrationSummary("test_shop.py::test_dns", "orchestrator", OrchestrationAudit(dns=(STALE,)), [])

    header, with_load, without = printed(passed("test_a", audits=failover), without_load=[watch])

    assert header.endswith("update DNS failover")
    assert with_load.endswith("1.00s - 290ms")
    assert without == "test_dns passed - - - - - 24 stale -"


def test_long_names_keep_one_line_and_their_parameters():
    name = "test_" + "long_" * 20

    _, *rows = printed(passed(f"{name}[stop-first]"), passed(f"{name}[start-first]"))

    assert [row.split()[0].rpartition("[")[2] for row in rows] == ["stop-first]", "start-first]"]


def test_names_that_differ_only_in_the_middle_stay_whole():
    names = [f"test_{'long_' * 8}{middle}{'_long' * 8}" for middle in "ab"]

    assert set(names) <= set(printed(*map(passed, names)))


def test_shared_remarks_are_printed_once_with_their_tests():
    shared = {"warnings": ("slow start",), "notes": ("small sample",)}
    runs = [passed("test_a", **shared), passed("test_b", **shared), passed("test_c", warnings=("own",), notes=("own",))]

    assert printed(*runs, untested=["assets", "duplicates"])[4:] == [
        "warning: slow start (test_a, test_b)",
        "warning: own (test_c)",
        "note: small sample (test_a, test_b)",
        "not tested: assets, duplicates (all loads)",
        "-v shows each verdict, with 1 more note.",
    ]


def test_a_failure_keeps_its_verdict_without_the_shared_warning():
    failure = failed("test_b")
    failure.conclusion = replace(failure.concluded, warnings=("slow start", "own"))

    lines = printed(passed("test_a", warnings=("slow start",)), failure)

    assert [line for line in lines if line.startswith(("warning", "FAILED", "over budget"))] == [
        "warning: slow start (test_a, test_b)",
        "FAILED web:1 -> web:2",
        "over budget: lost: allowed 0, seen 1",
        "warning: own",
    ]


def test_an_expected_failure_takes_one_line_unless_with_v():
    expected = failed("test_b", expected=True)

    assert printed(passed("test_a"), expected)[3:] == ["EXPECTED FAILURE test_b: lost: allowed 0, seen 1"]
    assert printed(expected) == ["EXPECTED FAILURE test_b: lost: allowed 0, seen 1"]
    assert "1 of 60 lost." in printed(expected, is_verbose=True)


def test_the_row_of_a_release_says_that_it_was_only_partly_tested():
    release = passed("test_release", safety={Step.ROLLOUT: Safety.PARTLY_TESTED})

    assert printed(passed("test_a"), release)[2].startswith("test_release partly tested 0 of 30")


def test_warnings_that_differ_only_in_a_duration_are_one():
    warnings = ["took 2.1 s to listen", "took 2.5 s to listen", "returns 500", "returns 404"]
    runs = [passed(f"test_{name}", warnings=(text,)) for name, text in zip("abcd", warnings, strict=True)]

    assert printed(*runs)[5:] == [
        "warning: took 2.5 s to listen (test_b; similarly test_a)",
        "warning: returns 500 (test_c)",
        "warning: returns 404 (test_d)",
    ]


def test_the_run_that_a_warning_quotes_is_no_exception_to_it():
    runs = [passed(f"test_{number}", warnings=(f"took {number} s",)) for number in range(1, 6)]

    assert printed(*runs)[-1] == "warning: took 5 s (test_5; similarly all other loads)"
    assert printed(*runs, passed("test_6"))[-1] == "warning: took 5 s (test_5; similarly all other loads except test_6)"
