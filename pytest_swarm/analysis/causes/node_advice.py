"""The advice for services that a killed or a drained node has left without a task. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence

from pytest_swarm.analysis.causes.advice_context import AdviceContext
from pytest_swarm.analysis.causes.fixes import Advice
from pytest_swarm.analysis.causes.service_facts import ServiceFacts
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation


def for_dead_node(context: AdviceContext) -> Advice:
    """Only the services on the requests' path get a fix: a second task of another may help nothing, or do harm."""
    kills = [operation for operation in context.operations if operation.killed]
    sentences = [_describe_kill(kill, context.facts) for kill in kills]
    stranded = {name for kill in kills for name in kill.stranded}
    remedies = list(_remedies(facts for facts in context.services if facts.full_name in stranded))
    if not stranded:
        remedies = [
            "A node's in-flight requests are lost with it, as are those sent to its tasks until the swarm notices."
        ]
    remedies.append("Let the clients retry, and allow what remains in the budget.")
    return " ".join([*dict.fromkeys(sentences), *remedies]), []


def unless_drained(for_update: Callable[[AdviceContext], Advice]) -> Callable[[AdviceContext], Advice]:
    """Return the advice for a service without a task. No update policy helps if only drains have stopped it."""

    def advise(context: AdviceContext) -> Advice:
        is_drained = {operation.kind for operation in context.operations} == {OperationKind.DRAIN}
        return _for_drain(context) if is_drained else for_update(context)

    return advise


def _for_drain(context: AdviceContext) -> Advice:
    facts = context.facts
    if node := next((drain.subject for drain in context.operations if facts.full_name in drain.stranded), None):
        return (
            f"{facts.name} can run only on {node}, so it is down while that node is drained. Leave the node of "
            f"{facts.name} out of the test, or accept its restart with the budget key downtime."
        ), []
    return " ".join(["Docker's drain stops a task first, whatever the update order.", *_remedies([facts])]), []


def _describe_kill(kill: Operation, facts: ServiceFacts) -> str:
    stack = facts.full_name.removesuffix(facts.name)
    names = [name.removeprefix(stack) for name in kill.stranded]
    effect = f", and no other node ran {_listed(names)}" if names else ""
    return f"The test killed {_listed(kill.killed)}{effect}."


def _remedies(services: Iterable[ServiceFacts]) -> Iterator[str]:
    """Yield how these services can outlast a node."""
    by_harm: dict[str, list[str]] = defaultdict(list)
    for facts in services:
        if facts.harm_of_second_task or facts.shares_data:
            by_harm[facts.harm_of_second_task or "keeps data in a volume of its node"].append(facts.name)
        elif facts.replicas == 1:
            yield f"Run a second replica of {facts.name}, on another node."
        else:
            yield f"Spread the replicas of {facts.name} over several nodes: check its constraints."
    for harm, names in by_harm.items():
        yield f"Do not just add replicas to {_listed(names)}: {'each' if names[1:] else 'it'} {harm}."
    if by_harm:
        yield "Such a service needs a standby, or a home outside the swarm."


def _listed(names: Sequence[str]) -> str:
    *others, last = names
    return f"{', '.join(others)} or {last}" if others else last
