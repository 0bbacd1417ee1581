"""The checker detects injected violations and reports no false positives."""

from random import Random
from typing import Any

import pytest

from tests.consistency.checker import Verdict, check, two_leaders
from tests.consistency.history import NEVER, Action, FailureReason, Operation, Outcome, tally


class Script:
    """A history builder. By default each operation takes one second, and operations do not overlap."""

    def __init__(self) -> None:
        self.history: list[Operation] = []

    def add(self, action: Action, outcome: Outcome = Outcome.OK, **fields: Any) -> "Script":
        start = float(fields.pop("at", 2 * len(self.history)))
        end = NEVER if outcome is Outcome.INFO else start + float(fields.pop("takes", 1.0))
        self.history.append(Operation("c", "config x", action, start, end, outcome, **fields))
        return self

    def create(self, value: str, outcome: Outcome = Outcome.OK, **fields: Any) -> "Script":
        return self.add(Action.CREATE, outcome, value=value, **fields)

    def read(self, value: str | None, **fields: Any) -> "Script":
        return self.add(Action.READ, value=value, **fields)

    def update(self, expected: str, value: str, outcome: Outcome = Outcome.OK, **fields: Any) -> "Script":
        return self.add(Action.UPDATE, outcome, value=value, expected=expected, **fields)

    def remove(self, outcome: Outcome = Outcome.OK, **fields: Any) -> "Script":
        return self.add(Action.REMOVE, outcome, **fields)

    def verdict(self, *, only_clients_write: bool = True) -> Verdict:
        findings = check(self.history, only_clients_write=lambda key: only_clients_write)
        return findings[0].verdict if findings else Verdict.VALID


VALID = {
    "nothing happened": Script(),
    "a full lifecycle": Script()
    .read(None)
    .create("a")
    .read("a")
    .update("a", "b")
    .read("b")
    .remove()
    .read(None)
    .create("c"),
    "two writers, one refused": Script()
    .create("a")
    .update("a", "b")
    .update("a", "c", Outcome.FAIL, reason=FailureReason.STALE)
    .read("b"),
    "a read concurrent with a write may see either value": Script()
    .create("a")
    .update("a", "b", at=2.0, takes=5.0)
    .read("b", at=3.0)
    .read("b", at=5.0),
    "an indeterminate write that took effect": Script().create("a").update("a", "b", Outcome.INFO).read("b"),
    "an indeterminate write that did not": Script().create("a").update("a", "b", Outcome.INFO).read("a").remove(),
    "an indeterminate write that took effect late": Script()
    .create("a")
    .update("a", "b", Outcome.INFO)
    .read("a")
    .read("a")
    .read("b"),
    "an indeterminate removal, then another creation": Script().create("a").remove(Outcome.INFO).read("a").create("b"),
    "a refused removal": Script().remove(Outcome.FAIL, reason=FailureReason.ABSENT).create("a").read("a"),
    "an unserved request is ignored": Script()
    .create("a")
    .create("b", Outcome.FAIL, reason=FailureReason.NOT_SERVED)
    .read("a"),
    "versions grow": Script().create("a").read("a", version=4).update("a", "b", version=4).read("b", version=7),
}

BROKEN = {
    "a lost write": (Script().create("a").update("a", "b").read("a", is_final=True), Verdict.BROKEN),
    "a lost creation": (Script().create("a").read(None, is_final=True), Verdict.BROKEN),
    "a removal undone": (Script().create("a").remove().read("a", is_final=True), Verdict.BROKEN),
    "a value that was never written": (Script().create("a").read("z", is_final=True), Verdict.BROKEN),
    "split brain: both updates of one version accepted": (
        Script().create("a").update("a", "b", at=2.0).update("a", "c", at=2.1).read("c"),
        Verdict.BROKEN,
    ),
    "one name created twice, both acknowledged": (
        Script().create("a", at=0.0).create("b", at=0.1).read("a"),
        Verdict.BROKEN,
    ),
    "removed twice, both acknowledged": (Script().create("a").remove(at=2.0).remove(at=2.1), Verdict.BROKEN),
    "an applied removal that returned not found": (
        Script().create("a").remove(Outcome.FAIL, reason=FailureReason.ABSENT).read(None, is_final=True),
        Verdict.BROKEN,
    ),
    "an indeterminate write that was visible and then undone": (
        Script().create("a").update("a", "b", Outcome.INFO).read("b").read("a", is_final=True),
        Verdict.INVALID_READ,
    ),
    "a stale version wins": (
        Script().create("a").update("a", "b").update("b", "c").update("a", "d").read("d"),
        Verdict.BROKEN,
    ),
    "a stale read": (Script().create("a").update("a", "b").read("a").read("b"), Verdict.INVALID_READ),
    "a stale not found": (Script().create("a").read(None).read("a"), Verdict.INVALID_READ),
    "a stale read concurrent with an indeterminate removal": (
        Script().remove(Outcome.INFO).create("a").read(None).read("a").update("a", "b").read("b"),
        Verdict.INVALID_READ,
    ),
    "an update refused as stale that was not": (
        Script().create("a").update("a", "b", Outcome.FAIL, reason=FailureReason.STALE).read("a"),
        Verdict.INVALID_READ,
    ),
    "a version regression": (
        Script().create("a").read("a", version=7).read("a", version=4),
        Verdict.VERSION_REGRESSED,
    ),
    "a version unchanged by an update": (
        Script().create("a").read("a", version=4).update("a", "b", version=4).read("b", version=4),
        Verdict.VERSION_REGRESSED,
    ),
}


@pytest.mark.parametrize("name", VALID)
def test_linearizable_histories_are_valid(name: str) -> None:
    assert VALID[name].verdict() is Verdict.VALID


@pytest.mark.parametrize("name", BROKEN)
def test_injected_violations_are_detected(name: str) -> None:
    script, verdict = BROKEN[name]
    assert script.verdict() is verdict


def test_the_cluster_itself_may_make_a_version_stale() -> None:
    script = Script().create("a").update("a", "b", Outcome.FAIL, reason=FailureReason.STALE).read("a")
    assert script.verdict(only_clients_write=False) is Verdict.VALID


def test_finding_shows_the_stale_read_and_its_context() -> None:
    history = Script().create("a").update("a", "b").read("a", note="from n2").read("b").history
    (finding,) = check(history)
    assert [operation.note for operation in finding.violations] == ["from n2"]
    text = str(finding)
    assert text.startswith("config x: invalid read\n")
    assert '! 4.000-5.000 c read config x: ok saw a "from n2"' in text


def test_objects_are_checked_independently() -> None:
    good = Script().create("a").read("a").history
    bad = [Operation("c", "config y", o.action, o.invoked, o.completed, o.outcome, "a") for o in good]
    bad.append(Operation("c", "config y", Action.READ, 9.0, 10.0, Outcome.OK, is_final=True))
    assert [finding.key for finding in check([*bad, *good])] == ["config y"]


def test_aborted_search_is_unknown() -> None:
    script = Script().create("a")
    for number in range(8):
        script.update("a", f"b{number}", at=2.0, takes=50.0)
    (finding,) = check(script.history, limit=3)
    assert finding.verdict is Verdict.UNKNOWN


def test_initial_value_is_respected() -> None:
    history = Script().update("first", "a").read("a").history
    assert check(history, initial=lambda key: "first") == []
    assert check(history) != []


def test_two_leaders_in_a_term() -> None:
    assert two_leaders([(1, "n1"), (2, "n2"), (2, "n2"), (3, "n1"), (3, "n3")]) == {3: ["n1", "n3"]}


def test_outcomes_are_counted() -> None:
    history = Script().create("a").remove(Outcome.INFO).read(None).history
    assert tally(history) == {Outcome.OK: 2, Outcome.FAIL: 0, Outcome.INFO: 1}


@pytest.mark.integration
@pytest.mark.parametrize("seed", range(15))
def test_histories_of_a_real_register_are_valid_until_a_read_is_altered(seed: int) -> None:
    """Each operation takes effect on a single register at a point between its invocation and completion."""
    rng = Random(seed)
    history = linearizable_history(rng)
    assert check(history) == []
    reads = [number for number, o in enumerate(history) if o.action is Action.READ and o.value is not None]
    wrong = list(history)
    wrong[reads[-1]] = Operation("c", "config x", Action.READ, 1e6, 1e6 + 1, Outcome.OK, "never written")
    assert check(wrong) != []


def linearizable_history(rng: Random, operations: int = 80, concurrency: float = 4.0) -> list[Operation]:
    points = sorted(rng.uniform(0, operations / concurrency) for _ in range(operations))
    state: str | None = None
    history = []
    for number, point in enumerate(points):
        start, end = point - rng.uniform(0, 1), point + rng.uniform(0, 1)
        action = rng.choice([Action.READ, Action.READ, Action.CREATE, Action.UPDATE, Action.UPDATE, Action.REMOVE])
        lost = action is not Action.READ and rng.random() < 0.15
        expected = state if rng.random() < 0.8 else f"v{rng.randrange(operations)}"
        value: str | None = f"v{number}"
        outcome, reason = Outcome.OK, None
        if action is Action.READ:
            value = state
        elif action is Action.CREATE:
            reason = None if state is None else FailureReason.EXISTS
        elif state is None:
            reason = FailureReason.ABSENT
        elif action is Action.UPDATE and expected != state:
            reason = FailureReason.STALE
        happens = reason is None and not (lost and rng.random() < 0.5)
        if happens and action in (Action.CREATE, Action.UPDATE):
            state = value
        elif happens and action is Action.REMOVE:
            state = None
        if reason is not None:
            outcome = Outcome.FAIL
        if lost:
            outcome, reason, end = Outcome.INFO, None, NEVER
        uses_expected = expected if action is Action.UPDATE else None
        history.append(Operation("c", "config x", action, start, end, outcome, value, uses_expected, reason=reason))
    return history
