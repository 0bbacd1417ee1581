"""The judge gives each harm to its strongest claim, and makes the fewest problems."""

from __future__ import annotations

import dataclasses

import pytest

from pytest_swarm.analysis.audits.release.schema import SchemaChange
from pytest_swarm.analysis.causes.proof import Source
from pytest_swarm.runtime.messages import Message
from pytest_swarm.verdict.claims import Claim, Consequence, Harm, LoggedLine, ProblemCause, ProblemKind, Rank
from pytest_swarm.verdict.judge import judge
from pytest_swarm.verdict.model import Evidence, Step
from tests.unit.pytest_swarm.rollouts import books

LOSSES = books(60, dict.fromkeys(range(30, 36), "reset"))[0].losses
ROUTE = ("GET", "/", 500)


class Kind(ProblemKind):
    CACHE_EMPTIED = Rank.DATA, "The update emptied {subject}", "Warm {subject}."


def claim(name, source=None, rank=Rank.RELEASE, code=None):
    proof = source and source("proof", f"of {name}").with_fix(f"Fix {name}.")
    return Claim(ProblemCause(name), rank, name if code is None else code, Message(name), proof)


def harm(name, source=None, rank=Rank.RELEASE, error="", **fields):
    return Harm(claim(name, source, rank), logged=[LoggedLine(error)] if error else [], **fields)


def ids(losses):
    return {entry.record.request_id for entry in losses}


def titles(harms, claims=(), changes=()):
    return [str(draft.claim.title) for draft in judge(harms, claims, changes)]


def test_a_fix_needs_a_proof():
    assert Kind.CACHE_EMPTIED("redis").fix == ""
    assert Kind.CACHE_EMPTIED("redis", Source.STATES("seen", "0 keys")).fix == "Warm redis."
    assert "fix" not in {field.name for each in (Claim, Harm) for field in dataclasses.fields(each)}


@pytest.mark.parametrize(
    ("own", "other", "winner"),
    [
        (None, Source.RESPONSES, "other"),
        (Source.RESPONSES, None, "own"),
        (Source.TASKS, Source.STATES, "other"),
        (Source.DATABASES, Source.STATES, "own"),
        (Source.STATES, Source.STATES, "other"),
    ],
)
def test_a_harm_goes_to_its_strongest_claim_with_that_claims_fix_and_evidence(own, other, winner):
    failed = harm("own", own, evidence=[Evidence("fails", "GET /")])
    failed.claim = failed.claim.citing("seen", "own")

    (draft,) = judge([failed], [claim("other", other).citing("seen", "other").about(failed)])

    assert (draft.code, draft.fix) == (winner, f"Fix {winner}.")
    assert [each.text for each in draft.evidence] == ["GET /", f"of {winner}", winner]


def test_of_equally_strong_claims_the_fewest_are_chosen():
    first, second = harm("a"), harm("b")
    claims = [claim("only a", Source.STATES).about(first), claim("both", Source.STATES).about(first, second)]

    assert titles([first, second], claims) == ["both"]


def test_of_equally_few_claims_the_first_is_chosen():
    failed = harm("own")

    assert titles([failed], [claim(name, Source.STATES).about(failed) for name in ("x", "y")]) == ["x"]


def test_the_harms_of_one_cause_keep_all_their_symptoms_once():
    first = harm("a", error="KeyError: 1", keys={"k"}, steps={Step.ROLLOUT}, accept=["x"], age="old", service="web")
    second = harm("a", error="KeyError: 1", keys={"l"}, steps={Step.ROLLBACK}, accept=["y"], routes={ROUTE})
    second.has_failed_step = True
    second.losses = list(LOSSES)

    (draft,) = judge([first, second], [])

    assert (draft.keys, draft.steps, draft.accept, draft.routes) == ({"k", "l"}, set(Step), ["x", "y"], {ROUTE})
    assert (draft.logged, draft.losses, draft.has_failed_step) == (first.logged, list(LOSSES), True)
    assert (draft.age, draft.service) == ("old", "web")
    assert (first.keys, first.losses) == ({"k"}, [])


def test_one_cause_has_the_fix_of_its_strongest_claim():
    weak, strong = harm("a", Source.RESPONSES), harm("a", Source.STATES)
    strong.claim = strong.claim.proven_by(Source.STATES("when", "in a mix").with_fix("Strong."))

    (draft,) = judge([weak, strong], [])

    assert (draft.fix, draft.evidence) == ("Strong.", [Evidence("when", "in a mix")])


def test_a_more_precise_cause_keeps_the_stable_code():
    failed = harm("migration", Source.STATES)

    (draft,) = judge([failed], [claim("dropped column", Source.DATABASES, code="").about(failed)])

    assert (str(draft.claim.title), draft.code) == ("dropped column", "migration")


def test_a_claim_on_requests_takes_only_those():
    failed = harm("own", Source.TASKS, error="KeyError: 1", losses=list(LOSSES), service="web")

    own, outage = judge([failed], [claim("outage", Source.OUTAGES).about(requests=ids(LOSSES[1:]))])

    assert (own.losses, own.logged, own.service) == (list(LOSSES[:1]), failed.logged, "web")
    assert (outage.losses, outage.logged, outage.service) == (list(LOSSES[1:]), [], "")


def test_a_harm_whose_requests_are_all_taken_leaves_its_error_with_most_of_them():
    failed = harm("own", error="KeyError: 1", losses=list(LOSSES), service="web")
    claims = [
        claim(name, Source.OUTAGES).about(requests=ids(own))
        for name, own in (("few", LOSSES[:2]), ("most", LOSSES[2:]))
    ]

    found = {draft.code: (draft.logged, draft.service) for draft in judge([failed], claims)}

    assert found == {"few": ([], ""), "most": (failed.logged, "")}


def test_a_weaker_claim_on_requests_takes_none():
    failed = harm("own", Source.STATES, losses=list(LOSSES))

    (draft,) = judge([failed], [claim("other", Source.TASKS).about(requests=ids(LOSSES[1:]))])

    assert (draft.code, len(draft.losses)) == ("own", len(LOSSES))


def test_a_consequence_goes_wherever_its_cause_goes():
    downtime, step, crash = (
        harm("down", Source.TASKS),
        harm("step", Source.EXITS),
        harm("crash", Source.EXITS, age="old"),
    )
    claims = [
        Consequence(step, Source.EXITS, [downtime]),
        Consequence(crash, Source.EXITS, [step]),
        claim("memory", Source.ERRORS).about(crash),
    ]

    (draft,) = judge([downtime, step, crash], claims)

    assert (draft.code, draft.age) == ("memory", "old")


def test_a_harm_with_a_stronger_claim_is_no_consequence():
    crash, other = harm("crash", Source.EXITS), harm("other", Source.STATES)

    assert titles([crash, other], [Consequence(crash, Source.EXITS, [other])]) == ["crash", "other"]


def test_a_circle_of_consequences_is_one_problem():
    outside, first, second = harm("x"), harm("a", Source.TASKS), harm("b")
    pairs = ((first, second), (second, first), (second, outside))

    assert titles([outside, first, second], [Consequence(of, Source.STATES, [each]) for of, each in pairs]) == ["a"]


@pytest.mark.parametrize(
    ("source", "rank", "error", "expected"),
    [
        (None, Rank.LOSSES, "KeyError: 2", ["fault"]),
        (Source.RESPONSES, Rank.RELEASE, "KeyError: 2", ["fault"]),
        (Source.STATES, Rank.RELEASE, "KeyError: 2", ["fault"]),
        (Source.STATES, Rank.RELEASE, "IndexError: a", ["fault", "other"]),
        (Source.TASKS, Rank.LOSSES, "KeyError: 2", ["fault", "other"]),
        (Source.DATABASES, Rank.RELEASE, "KeyError: 2", ["other"]),
    ],
)
def test_harms_with_one_error_belong_together_in_any_version_unless_a_stop_was_seen(source, rank, error, expected):
    fault = harm("fault", Source.STATES, error="KeyError: 1", age="old")

    assert titles([fault, harm("other", source, rank, error, age="new")]) == expected


def test_a_stop_does_not_explain_other_harms_with_its_error():
    stop, other = (
        harm("stop", Source.STOPS, Rank.LOSSES, "KeyError: 1"),
        harm("other", None, Rank.LOSSES, "KeyError: 1"),
    )

    assert titles([stop, other]) == ["stop", "other"]


def test_without_any_proof_a_failure_of_the_release_leads():
    harms = [harm("unknown", None, Rank.LOSSES, "KeyError: 1"), harm("errors", None, Rank.RELEASE, "KeyError: 1")]

    assert titles(harms) == ["errors"]


def test_two_experiments_with_one_error_show_two_faults():
    harms = [harm(name, Source.EXPERIMENTS, error="KeyError: 1") for name in ("cache", "volume")]

    assert titles(harms) == ["cache", "volume"]


def test_errors_that_name_one_schema_change_belong_together():
    change = SchemaChange(service="db", database="app", kind="column-dropped", table="orders", column="note")
    lines = {"a": 'column "note" does not exist', "b": "Unknown column 'orders.note' in 'field list'"}
    harms = [harm(name, Source.STATES, error=line) for name, line in lines.items()]

    assert titles(harms) == ["a", "b"]
    assert titles(harms, changes=[change]) == ["a"]
    harms[1].known_changes = [change]
    assert titles(harms, changes=[change]) == ["a", "b"]


def test_losses_belong_to_the_check_that_failed_on_their_route_but_two_checks_stay_apart():
    checked = [harm(name, Source.STATES, routes={ROUTE}) for name in ("a", "b")]
    of_load = harm("load", Source.RESPONSES, routes={ROUTE}, losses=list(LOSSES))

    assert [(draft.code, len(draft.losses)) for draft in judge([*checked, of_load], [])] == [("a", 6), ("b", 0)]


@pytest.mark.parametrize(("other", "expected"), [("so did main", "in main"), ("", "")])
def test_a_problem_is_old_only_if_all_its_harms_are(other, expected):
    (draft,) = judge([harm("a", preexisting="in main"), harm("a", preexisting=other)], [])

    assert draft.preexisting == expected


def test_a_fault_of_the_release_is_not_old_because_a_stop_seemed_so():
    failed = harm("stop", Source.TASKS, Rank.LOSSES, preexisting="in main")

    assert judge([failed], [claim("schema", Source.ERRORS).about(failed)])[0].preexisting == ""


def test_losses_on_one_route_may_have_two_causes():
    first = harm("a", Source.RESPONSES, routes={ROUTE}, losses=list(LOSSES[:3]))
    second = harm("b", Source.RESPONSES, routes={ROUTE}, losses=list(LOSSES[3:]))

    assert titles([first, second]) == ["a", "b"]


def test_a_later_harm_of_one_cause_erases_nothing_of_the_first():
    change = SchemaChange(service="db", database="app", kind="column-dropped", table="orders", column="note")
    evidence = [Evidence("fails", "GET /"), Evidence("fails", "GET /list")]
    first = harm("a", evidence=evidence[:1], routes={ROUTE}, has_failed_step=True)
    first.hidden_by, first.known_changes = LOSSES, [change]

    (draft,) = judge([first, harm("a", evidence=evidence[1:])], [])

    assert (draft.evidence, draft.routes, draft.has_failed_step) == (evidence, {ROUTE}, True)
    assert (draft.hidden_by, draft.known_changes) == (LOSSES, [change])
