"""Makes claims of the causes in the catalogues of losses, of version skew and of known errors. Pure."""

from __future__ import annotations

import functools
import operator
from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.audits.release.skew import CAUSES_BY_CODE, CODES, SkewProblem
from pytest_swarm.analysis.audits.release.sweeps import SweepProblem
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.known_errors import cause_of_error
from pytest_swarm.analysis.causes.proof import Proof, Source
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.analysis.causes.traits import Trait
from pytest_swarm.analysis.log_errors import shows_missing_schema
from pytest_swarm.runtime.messages import Message
from pytest_swarm.verdict.claims import Claim, Harm, ProblemCause, Rank
from pytest_swarm.verdict.wording import sentence


def claim_of_cause(cause: Cause, proof: Proof | None) -> Claim:
    """The load, the tests and the sweeps have their own codes for a version skew, but it is one cause."""
    if proof and not proof.fix and isinstance(cause.advice, str):
        proof = proof.with_fix(cause.advice)
    rank = Rank.RELEASE if cause.skew else Rank.STEADY if cause is Cause.FAILS_ANYWAY else Rank.LOSSES
    title = Message("{cause.message}", cause=cause)
    return Claim(ProblemCause(cause.skew or cause), rank, cause.code, title, proof, traits=cause.traits)


def harm_of_cause(cause: Cause, proof: Proof | None) -> Harm:
    return Harm(claim_of_cause(cause, proof), age=cause.skew.version if cause.skew else "")


def claim_of_skew(cause: SkewCause, proof: Proof, code: str | None = None) -> Claim:
    title = Message("{cause.message}", cause=cause)
    code = CODES[cause] if code is None else code
    return Claim(
        ProblemCause(cause), Rank.RELEASE, code, title, proof.with_fix(sentence(cause.fix)), traits=cause.traits
    )


def claim_of_audited(problem: SkewProblem | SweepProblem, proof: Proof) -> Claim:
    """A recording may have a cause that no longer exists. It has the traits that all causes of its code share."""
    kind = problem.message if isinstance(problem.message, SkewCause) else problem.cause
    causes = [kind] if isinstance(kind, SkewCause) else CAUSES_BY_CODE[kind]
    traits = functools.reduce(operator.and_, (cause.traits for cause in causes))
    title = Message("{problem.message}", problem=problem)
    return Claim(
        ProblemCause(kind), Rank.RELEASE, problem.cause, title, proof.with_fix(sentence(problem.fix)), traits=traits
    )


def known_errors(harms: Sequence[Harm]) -> Iterator[Claim]:
    """Yield the causes that the quoted errors identify."""
    for harm in harms:
        # A missing column is a further fault, which the known fix would not repair.
        if any(shows_missing_schema(logged.line) for logged in harm.logged):
            continue
        for logged in harm.logged if harm.rank is Rank.RELEASE or Trait.VAGUE in harm.traits else ():
            if cause := cause_of_error(logged.line):
                yield claim_of_skew(cause, Source.ERRORS("log", str(logged)), code="").about(harm)
