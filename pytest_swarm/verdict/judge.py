"""Gives each harm to its strongest claim, and makes the fewest problems of them. Pure.

No other code moves a harm between problems, or chooses a problem's cause.
"""

from __future__ import annotations

import dataclasses
from collections import Counter, defaultdict
from collections.abc import Hashable, Iterator, Mapping, Sequence

from pytest_swarm.analysis.audits.release.schema import SchemaChange
from pytest_swarm.analysis.causes.cover import best_covers
from pytest_swarm.analysis.causes.exceptions import exception_kind
from pytest_swarm.analysis.causes.proof import Source
from pytest_swarm.analysis.entry import Entry
from pytest_swarm.verdict.claims import Claim, Consequence, Draft, Harm, ProblemCause, Rank

Explanation = Claim | Consequence


@dataclasses.dataclass(eq=False)
class _Part:
    """A harm, or those of its losses that the same claims explain. Only the main part has its other symptoms."""

    harm: Harm
    losses: list[Entry]
    options: list[Explanation]
    is_main: bool


def judge(harms: Sequence[Harm], claims: Sequence[Explanation], changes: Sequence[SchemaChange] = ()) -> list[Draft]:
    """Return one draft for each cause. Of equally good claims the first wins, and a harm's own claim comes last."""
    options: dict[Harm, list[Explanation]] = {harm: [] for harm in harms}
    for claim in claims:
        for harm in claim.harms:
            options[harm].append(_weighed(claim, harm))
    for harm in harms:
        options[harm].append(harm.claim)
    for harm, consequence in list(_with_the_same_error(options, changes)):
        options[harm].append(consequence)
    by_request = [claim for claim in claims if claim.requests]
    parts = [part for harm in harms for part in _parts_of(harm, options[harm], by_request)]
    chosen = _choose(parts)
    mains = {part.harm: part for part in parts if part.is_main}
    groups: dict[ProblemCause, list[tuple[_Part, _Part, Claim]]] = defaultdict(list)
    for part in parts:
        root, claim = _root_of(part, chosen, mains)
        groups[claim.cause].append((part, root, claim))
    return list(map(_draft_of, groups.values()))


def _weighed(claim: Explanation, harm: Harm) -> Explanation:
    """A refutation finds no cause. It takes the place of the harm's own claim, and outranks only what that would."""
    if isinstance(claim, Claim) and claim.is_refutation and claim.proof:
        return claim.proven_by(dataclasses.replace(claim.proof, source=harm.claim.source or Source.RESPONSES))
    return claim


def _strength(claim: Explanation) -> int:
    return claim.source or 0


def _best_claim(options: Sequence[Explanation]) -> Claim:
    return max((option for option in options if isinstance(option, Claim)), key=_strength)


def _with_the_same_error(
    options: Mapping[Harm, Sequence[Explanation]], changes: Sequence[SchemaChange]
) -> Iterator[tuple[Harm, Consequence]]:
    """A fault of the release has its error in every state, so the harms with that error follow the best claim.

    What a start, a stop or a fault was seen to cause stays with it, and so does what has an experiment of its own.
    """
    best = {harm: _best_claim(own) for harm, own in options.items()}
    leaders: dict[Hashable, Harm] = {}
    for harm in sorted(best, key=lambda harm: (-_strength(best[harm]), best[harm].rank)):
        claim = best[harm]
        errors = [*(exception_kind(logged.line) for logged in harm.logged), *harm.schema_changes(changes)]
        # The load sees less than a check does: one of its routes may fail for two causes.
        routes = sorted(harm.routes) if harm.losses else []
        leader = next((leaders[trace] for trace in (*routes, *errors) if trace in leaders), None)
        is_open = claim.proof is None or (claim.rank is Rank.RELEASE and claim.proof.source < Source.EXPERIMENTS)
        if leader and is_open and harm.known_changes is None:
            yield harm, Consequence(leader, best[leader].source)
        if claim.rank is Rank.RELEASE:
            for trace in (*errors, *(() if harm.losses else harm.routes)):
                leaders.setdefault(trace, harm)


def _parts_of(harm: Harm, options: Sequence[Explanation], by_request: Sequence[Explanation]) -> Iterator[_Part]:
    groups: dict[tuple[Explanation, ...], list[Entry]] = defaultdict(list)
    for entry in harm.losses:
        groups[tuple(claim for claim in by_request if entry.record.request_id in claim.requests)].append(entry)
    main = min(groups, key=lambda claims: (bool(claims), -len(groups[claims])), default=())
    yield _Part(harm, groups.pop(main, []), [*main, *options], is_main=True)
    for claims, losses in groups.items():
        yield _Part(harm, losses, [*claims, *options], is_main=False)


def _choose(parts: Sequence[_Part]) -> dict[_Part, Explanation]:
    """Among a part's strongest claims, a consequence adds no problem. The others are chosen to be few."""
    chosen: dict[_Part, Explanation] = {}
    tied: dict[_Part, list[Claim]] = {}
    for part in parts:
        most = max(map(_strength, part.options))
        strongest = [option for option in part.options if _strength(option) == most]
        if consequences := [option for option in strongest if isinstance(option, Consequence)]:
            chosen[part] = consequences[0]
        else:
            tied[part] = [option for option in strongest if isinstance(option, Claim)]
    needs = Counter(tuple((claim.cause, order) for order, claim in enumerate(claims)) for claims in tied.values())
    causes = best_covers(needs)[0]
    return chosen | {part: next(claim for claim in claims if claim.cause in causes) for part, claims in tied.items()}


def _root_of(part: _Part, chosen: Mapping[_Part, Explanation], mains: Mapping[Harm, _Part]) -> tuple[_Part, Claim]:
    """Follow the consequences to the part that has a claim. Of a circle, the first part takes its best claim."""
    path: list[_Part] = []
    while isinstance(claim := chosen[part], Consequence):
        if part in path:
            first = next(main for main in mains.values() if main in path[path.index(part) :])
            return first, _best_claim(first.options)
        path.append(part)
        part = mains[claim.of]
    return part, claim


def _draft_of(group: Sequence[tuple[_Part, _Part, Claim]]) -> Draft:
    """Each of `group` is a part, its root, and the root's claim. All these claims have one cause."""
    _, root, claim = max(group, key=lambda member: _strength(member[2]))
    head = root.harm if root.is_main and not claim.requests else Harm(claim)
    coded = [each for each in root.options if isinstance(each, Claim) and each.code]
    winner = claim if claim.code else claim.coded_as(_best_claim(coded))
    draft = Draft(winner, age=head.age, service=head.service, hidden_by=head.hidden_by)
    draft.known_changes = head.known_changes
    harms = sorted((part.harm for part, _, _ in group if part.is_main), key=lambda harm: harm is not head)
    for harm in harms:
        draft.evidence += harm.evidence
        draft.logged += [logged for logged in harm.logged if logged not in draft.logged]
        draft.routes |= harm.routes
        draft.steps |= harm.steps
        draft.keys |= harm.keys
        draft.counts += harm.counts
        draft.accept += harm.accept
        draft.has_failed_step |= harm.has_failed_step
    for agreeing in dict.fromkeys([claim, *(member[2] for member in group)]):
        if agreeing.proof and agreeing.proof.source is claim.source:
            draft.add(agreeing.proof.label, agreeing.proof.text)
        draft.evidence += agreeing.evidence
    draft.losses = [entry for part, _, _ in group for entry in part.losses]
    # One harm that may be new makes the whole problem so.
    if all(harm.preexisting for harm in harms) and claim.rank is head.rank:
        draft.preexisting = head.preexisting
    return draft
