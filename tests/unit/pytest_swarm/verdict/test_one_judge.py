"""Only the judge decides which problems a run has. What an explainer does afterwards leaves them as they are."""

from __future__ import annotations

import dataclasses
from pathlib import Path

import msgspec
import pytest

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.skew import SkewAudit
from pytest_swarm.analysis.budget import Verdict
from pytest_swarm.analysis.causes import fixes
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.proof import Source
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.analysis.causes.traits import Trait
from pytest_swarm.checks.recorded_run import result_of
from pytest_swarm.measure.recorded_result import RecordedResult, recorded
from pytest_swarm.measure.recording_file import read_recording
from pytest_swarm.runtime.messages import KEYWORDS
from pytest_swarm.verdict.cause_claims import claim_of_audited, claim_of_skew, harm_of_cause
from pytest_swarm.verdict.judge import judge
from pytest_swarm.verdict.outcome import Undo
from pytest_swarm.verdict.problems import judged, problems_of
from tests.unit.pytest_swarm import proofs
from tests.unit.pytest_swarm.checks.shutdown.test_same_stop import AUDIT, LONG
from tests.unit.pytest_swarm.verdict import releases
from tests.unit.pytest_swarm.verdict.test_edge_cases import UPDATE, run_of, watched
from tests.unit.pytest_swarm.verdict.test_judge import claim, harm

RECORDINGS = sorted(Path(__file__).with_name("whole_runs").glob("*.json.gz"))
UNDO = Undo("back", [Verdict("p99", 1.0, 2.0)], 6.0, 6.0, 7.0)
RESOLVER = fixes.Fix(instruction="resolver 127.0.0.11;", is_alternative=True)


def behind_a_proxy():
    """The shutdown check and the proxy's fix both need the entrypoint."""
    run = releases.release(Audits(shutdown=AUDIT), (Cause.PROXY, range(160, 165)), budget="abandoned=0")
    stale = proofs.revised(run.inferred[0], full_name="web", settings=(*LONG, RESOLVER))
    return dataclasses.replace(run, inferred=(stale,))


def decided(draft, explainer):
    """Return what the explainer must not change. Only the fix of its own check's problem is its own."""
    package = type(explainer).__module__.rpartition(".")[0]
    is_own = type(draft.kind).__module__.startswith(f"{package}.")
    won = draft.claim
    counted = list(draft.losses), set(draft.keys), set(draft.steps), draft.has_failed_step
    return won.cause, won.code, won.rank, str(won.title), won.source, None if is_own else won.proof, counted


def assert_problems_stay(run):
    drafts = tuple(judged(run))
    for explainer in run.explainers:
        before = [decided(draft, explainer) for draft in drafts]

        assert explainer.complete(run, drafts, KEYWORDS) is None
        assert [decided(draft, explainer) for draft in drafts] == before, explainer


@pytest.mark.parametrize("file", RECORDINGS, ids=lambda file: file.name.removesuffix(".json.gz"))
def test_no_explainer_changes_a_judged_problem_of_a_recording(file):
    assert_problems_stay(result_of(read_recording(file)))


@pytest.mark.parametrize(
    "build", [behind_a_proxy, releases.three_problems, lambda: watched(run_of(UPDATE, lost=range(200, 250)), undo=UNDO)]
)
def test_no_explainer_changes_a_judged_problem_of_another_check(build):
    assert_problems_stay(build())


def test_a_proxy_keeps_only_the_fix_that_combines_with_that_of_the_shutdown_check():
    stale, checked = problems_of(behind_a_proxy())

    assert stale.fixes == LONG
    assert checked.fix == "Drain. The pause for the proxy also lets short requests end first."


def test_an_undo_is_no_problem_beside_the_losses_that_led_to_it():
    run = run_of(UPDATE, lost=range(200, 250), budget="lost=50")

    assert problems_of(watched(run, undo=UNDO))[0].lost == 50
    assert "undone" not in [problem.code for problem in problems_of(watched(run, undo=UNDO))]


@pytest.mark.parametrize("own", [None, Source.RESPONSES, Source.STATES, Source.ERRORS])
def test_a_refutation_replaces_the_claim_of_its_harm(own):
    failed = harm("own", own)

    (draft,) = judge([failed], [claim("ruled out", Source.DATABASES).refuting(failed)])

    assert draft.code == "ruled out"


def test_a_refutation_does_not_outrank_a_check_that_has_found_a_cause():
    failed = harm("own", Source.RESPONSES)
    claims = [claim("ruled out", Source.DATABASES).refuting(failed), claim("found", Source.TASKS).about(failed)]

    assert [draft.code for draft in judge([failed], claims)] == ["found"]


def claim_after_saving(message):
    problem = msgspec.structs.replace(releases.problem("migration"), message=message)
    run = releases.release(Audits(skew=SkewAudit(old="1", new="2", methods=(), problems=(problem,))))
    read = msgspec.json.decode(msgspec.json.encode(recorded(run)), type=RecordedResult)
    return claim_of_audited(read.audits.skew.problems[0], Source.STATES("when", "after the migration"))


def test_a_recording_gives_a_problem_its_typed_cause_again():
    assert claim_after_saving(SkewCause.STARTUP).cause.kind is SkewCause.STARTUP


def test_a_recorded_cause_that_no_longer_exists_keeps_its_title_and_the_traits_of_its_code():
    found = claim_after_saving("an earlier wording")

    assert (found.cause.kind, str(found.title)) == ("migration", "an earlier wording")
    assert found.traits == Trait.FOLLOWS_A_MIGRATION | Trait.BLAMES_THE_MIGRATION


def test_a_more_precise_claim_keeps_the_code_and_the_traits_of_its_harm():
    failed = harm_of_cause(Cause.OWN_FAILURE, None)
    known = claim_of_skew(SkewCause.CACHED_SCHEMA, Source.ERRORS("log", "cached plan must not change"), code="")

    (draft,) = judge([failed], [known.about(failed)])

    assert draft.kind is SkewCause.CACHED_SCHEMA
    assert (draft.code, draft.traits) == (Cause.OWN_FAILURE.code, Cause.OWN_FAILURE.traits)


@pytest.mark.parametrize(
    ("when", "expected"),
    [("during the failed rollback", True), ("after the rollback", True), ("after the update", False)],
)
def test_an_old_recording_says_in_words_that_a_crash_belongs_to_the_rollback(when, expected):
    run = releases.release(Audits(services=releases.crash("web", "shop:1", when, "KeyError")))
    saved = msgspec.json.decode(msgspec.json.encode(recorded(run)))
    del saved["audits"]["services"]["failures"][0]["is_of_rollback"]

    read = msgspec.json.decode(msgspec.json.encode(saved), type=RecordedResult)

    assert read.audits.services.failures[0].is_of_rollback is expected
