"""The kinds of steps that a real cluster can take, and the words that select them. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from pytest_swarm.plans.plan import StepKind
from pytest_swarm.runtime.messages import nearest_name

CHANGES = (StepKind.LABEL, StepKind.SCALE, StepKind.FORCE, StepKind.ROLLBACK, StepKind.DRAIN, StepKind.DEMOTE_LEADER)
"""What an operator does. None of them may lose a request."""
FAULTS = (
    StepKind.KILL,
    StepKind.KILL_SWARMD,
    StepKind.KILL_ENGINE,
    StepKind.KILL_TASK,
    StepKind.ISOLATE,
    StepKind.LOSE_QUORUM,
    StepKind.DROP,
)
_WORDS: Mapping[str, tuple[StepKind, ...]] = {
    "changes": CHANGES,
    "faults": FAULTS,
    "restarts": (StepKind.RESTART,),
    **{kind.value: (kind,) for kind in (*CHANGES, *FAULTS)},
}
_NEED_ANOTHER_NODE = frozenset({StepKind.DRAIN, StepKind.KILL, StepKind.ISOLATE, StepKind.DROP})
_NEED_AN_ELECTION = frozenset({StepKind.DEMOTE_LEADER, StepKind.LOSE_QUORUM})
_MANAGERS_FOR_AN_ELECTION = 3


def kinds_named(words: Iterable[object]) -> frozenset[StepKind]:
    """Return the kinds of these names and groups; without any, the changes and faults. Raises ValueError."""
    kinds: set[StepKind] = set()
    for word in words:
        if not isinstance(word, str) or word not in _WORDS:
            similar = nearest_name(str(word), _WORDS)
            advice = f"did you mean {similar}?" if similar else f"expected one of {', '.join(_WORDS)}"
            raise ValueError(f"unknown kind {word!r}: {advice}")
        kinds.update(_WORDS[word])
    return frozenset(kinds or (*CHANGES, *FAULTS))


def kinds_on_cluster(kinds: frozenset[StepKind], nodes: int, managers: int) -> frozenset[StepKind]:
    """Return those of the kinds that a cluster of this size allows."""
    if nodes == 1:
        kinds -= _NEED_ANOTHER_NODE
    if managers < _MANAGERS_FOR_AN_ELECTION:
        kinds -= _NEED_AN_ELECTION
    return kinds
