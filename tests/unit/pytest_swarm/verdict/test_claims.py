"""What a detector states reaches the judge unchanged, and a fix exists only with a proof."""

from __future__ import annotations

from msgspec import structs

from pytest_swarm.analysis.audits.release.schema import SchemaChange, TableUse
from pytest_swarm.analysis.causes.fixes import Fix
from pytest_swarm.analysis.causes.proof import Source
from pytest_swarm.verdict.claims import Draft, LoggedLine, ProblemCause, ProblemKind, Rank
from pytest_swarm.verdict.model import Evidence, Step

PROOF = Source.STATES("seen", "0 keys")
SETTINGS = [Fix("stop_grace_period", "30s")]
NOTE = SchemaChange(service="db", database="app", kind="column-dropped", table="orders", column="note")
TOTAL = structs.replace(NOTE, column="total")


def kinds():
    """An enum builds its members when it is defined, which must be in a test for a mutant to be detected."""

    class Kind(ProblemKind):
        CACHE_EMPTIED = Rank.DATA, "{subject} lost {count} keys", "Restore {count} keys of {subject}."
        STALLED = Rank.STEP, "It stalled"
        RENAMED = Rank.STEP, "It failed", "", "earlier-name"
        MORE_PRECISE = Rank.STEP, "It failed early", "", ""

    return Kind


def test_a_code_is_the_name_of_its_kind_unless_it_is_given():
    assert [kind().code for kind in list(kinds())[1:]] == ["stalled", "earlier-name", ""]
    assert kinds().CACHE_EMPTIED(count=3).code == "cache-emptied"


def test_a_harm_has_what_its_detector_has_stated():
    kind = kinds().CACHE_EMPTIED

    harm = kind("redis", PROOF.with_fix("", SETTINGS), steps=[Step.ROLLOUT], keys=["lost"], count=3)

    assert (harm.kind, harm.rank, harm.claim.source) == (kind, Rank.DATA, Source.STATES)
    assert (str(harm.claim.title), harm.fix) == ("redis lost 3 keys", "Restore 3 keys of redis.")
    assert (harm.steps, harm.keys, harm.settings) == ({Step.ROLLOUT}, {"lost"}, SETTINGS)


def test_the_subject_tells_causes_apart_and_the_details_do_not():
    kind = kinds().CACHE_EMPTIED

    assert {kind.claim("redis", count=count).cause for count in (1, 2)} == {ProblemCause(kind, "redis")}


def test_the_fix_of_a_proof_precedes_that_of_the_kind():
    assert kinds().CACHE_EMPTIED("redis", PROOF.with_fix("Add a volume."), count=3).fix == "Add a volume."
    assert kinds().STALLED("web", PROOF).fix == ""


def test_only_a_proven_fix_can_be_amended():
    claim = kinds().CACHE_EMPTIED.claim("redis", count=3)
    unproven, proven = Draft(claim), Draft(claim.proven_by(PROOF))

    for draft in (unproven, proven):
        draft.amend_fix("Wait.", SETTINGS)

    assert (unproven.fix, unproven.settings, unproven.claim.source) == ("", (), None)
    assert (proven.fix, proven.settings, proven.claim.source) == ("Wait.", SETTINGS, Source.STATES)


def test_a_claim_names_the_harms_and_the_requests_that_it_explains():
    harm = kinds().STALLED("web")

    claim = kinds().RENAMED.claim().about(harm, requests={"r1"})

    assert (claim.harms, claim.requests) == ((harm,), {"r1"})


def test_evidence_accumulates_without_empty_texts():
    harm = kinds().STALLED("web")

    harm.add("log", "a", "")
    harm.add("error", "b")
    claim = harm.claim.citing("log", "a", "").citing("error", "b")

    assert harm.evidence == list(claim.evidence) == [Evidence("log", "a"), Evidence("error", "b")]


def test_a_logged_line_names_what_is_known_of_its_origin():
    lines = [LoggedLine("boom", "old", "web"), LoggedLine("boom", origin="web"), LoggedLine("boom")]

    assert list(map(str, lines)) == ["old web: boom", "web: boom", "boom"]


def test_a_harm_has_each_schema_change_that_its_errors_name_once():
    harm = kinds().STALLED("web")
    harm.logged = [LoggedLine('column "note" does not exist', age) for age in ("old", "new")]

    assert harm.schema_changes([TOTAL, NOTE]) == [NOTE]


def test_known_schema_changes_replace_those_of_the_errors_whatever_the_use_of_their_table():
    used = structs.replace(TOTAL, use=TableUse(read=True))
    harm = kinds().STALLED("web")
    harm.logged = [LoggedLine('column "note" does not exist')]

    harm.known_changes = [TOTAL]
    assert harm.schema_changes([used, NOTE]) == [used]
    harm.known_changes = []
    assert harm.schema_changes([used, NOTE]) == []
