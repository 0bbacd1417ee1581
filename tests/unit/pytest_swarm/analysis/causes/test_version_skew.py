"""Version skew is distinguished from similar failures by which task returned errors, and when.

Each run is generated from a fixed seed: requests during an update of three tasks in which something fails. The task
that served a request is either known or, as behind a proxy, unknown.
"""

from __future__ import annotations

import dataclasses
import math
import random
from collections import Counter
from collections.abc import Callable, Sequence

import pytest

from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.exceptions import RequestException
from pytest_swarm.analysis.causes.service_facts import ServiceFacts
from pytest_swarm.analysis.causes.version_skew import has_session, skew_causes
from pytest_swarm.analysis.connection_tracking import TaskPlace
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.phases import Operation, split_into_phases
from pytest_swarm.analysis.task_lifetimes import TaskLifetime
from swarm_loadgen.record import ANSWERED, HTTP_ERROR, MISSING_OLD_ASSET, SIGNED_OUT, ClientRecord, Shape

BEGAN = 2.0
TIMES = 10
NO_VERSIONS = {None, Cause.OWN_FAILURE, Cause.UNEXPLAINED}
WHILE_BOTH_RAN = (Cause.OLD_VERSION_BROKEN, Cause.NEW_VERSION_TOO_EARLY)
FACTS = ServiceFacts(replicas=3, order="stop-first", has_healthcheck=True)


@dataclasses.dataclass(frozen=True)
class Rollout:
    """When each task ran, and how long each takes to be replaced."""

    old: tuple[TaskLifetime, ...]
    new: tuple[TaskLifetime, ...]

    @classmethod
    def generate(cls, chance: random.Random, begun: float = BEGAN, names: str = "ab") -> Rollout:
        old, new, moment = [], [], begun
        start_first = chance.random() < 0.5
        for slot in range(3):
            moment += chance.uniform(0.3, 1.0)
            stopped, started = moment, moment + chance.uniform(0.2, 0.8)
            if start_first:
                stopped, started = started + 0.2, stopped
            begins = max(begun, started - chance.uniform(0.0, 0.5))
            life = TaskLifetime(slot, started, math.inf, task=f"{names[1]}{slot}", begun=begins)
            new.append(life)
            old.append(
                TaskLifetime(slot, -60.0, stopped + 0.3, stop_requested=stopped, task=f"{names[0]}{slot}", begun=-60)
            )
            moment = max(stopped, started) + chance.uniform(0.5, 2.0)
        return cls(tuple(old), tuple(new))

    @property
    def first_new(self) -> float:
        return min(life.begun for life in self.new)

    @property
    def last_old(self) -> float:
        return max(life.stop_requested for life in self.old)

    @property
    def ended(self) -> float:
        return max(*(life.started for life in self.new), self.last_old) + 0.5


Trouble = Callable[[Rollout, TaskLifetime, float, random.Random], bool]


def migrated(rollout: Rollout, life: TaskLifetime, moment: float, _: random.Random) -> bool:
    return life in rollout.old and moment > rollout.first_new + 0.2


def partly_migrated(rollout: Rollout, life: TaskLifetime, moment: float, chance: random.Random) -> bool:
    return migrated(rollout, life, moment, chance) and chance.random() < 0.5


def too_early(rollout: Rollout, life: TaskLifetime, moment: float, _: random.Random) -> bool:
    return life in rollout.new and moment < rollout.last_old


def by_turns(rollout: Rollout, _: TaskLifetime, moment: float, chance: random.Random) -> bool:
    return rollout.first_new < moment < rollout.last_old and chance.random() < 0.4


def broken(rollout: Rollout, life: TaskLifetime, _: float, __: random.Random) -> bool:
    return life in rollout.new


def all_broken(rollout: Rollout, _: TaskLifetime, moment: float, __: random.Random) -> bool:
    return moment > rollout.first_new + 0.2


def warming_up(rollout: Rollout, life: TaskLifetime, moment: float, _: random.Random) -> bool:
    return life in rollout.new and moment < life.started + 0.8


def stopping(_: Rollout, life: TaskLifetime, moment: float, __: random.Random) -> bool:
    return moment > life.stop_requested


def away(rollout: Rollout, _: TaskLifetime, moment: float, __: random.Random) -> bool:
    return rollout.first_new + 0.5 < moment < rollout.first_new + 2.5


def always_unsteady(_: Rollout, __: TaskLifetime, ___: float, chance: random.Random) -> bool:
    return chance.random() < 0.1


def exhausted(rollout: Rollout, _: TaskLifetime, moment: float, chance: random.Random) -> bool:
    return rollout.first_new < moment < rollout.last_old and chance.random() < 0.4


def broken_before(rollout: Rollout, life: TaskLifetime, _: float, __: random.Random) -> bool:
    return life in rollout.old


def one_path(_: int) -> str:
    return "/"


def causes_of(
    trouble: Trouble,
    seed: int,
    *,
    is_known: bool,
    says: str = "",
    error: str | None = None,
    path: Callable[[int], str] = one_path,
) -> Counter[Cause | None]:
    """Update three tasks with this failure, and count the causes that the error responses are attributed to."""
    chance = random.Random(seed)
    rollout = Rollout.generate(chance)
    update = Operation("update", BEGAN, rollout.ended, images=("shop:1", "shop:2"))
    responses = Responses(chance, is_known, says, error, path)
    return responses.causes([*rollout.old, *rollout.new], [update], lambda *arguments: trouble(rollout, *arguments))


@dataclasses.dataclass(frozen=True)
class Responses:
    """Twenty responses per second, until five seconds after the last operation."""

    chance: random.Random
    is_known: bool
    says: str = ""
    error: str | None = None
    path: Callable[[int], str] = one_path

    def causes(
        self,
        lives: Sequence[TaskLifetime],
        operations: Sequence[Operation],
        is_bad: Callable[[TaskLifetime, float, random.Random], bool],
    ) -> Counter[Cause | None]:
        records, led_to = [], {}
        end = operations[-1].finished + 5
        for number in range(int(end * 20)):
            moment = number / 20
            life = self.chance.choice([each for each in lives if each.started < moment < each.stop_requested + 0.1])
            record = ClientRecord(f"r{number:04d}", "n1:80", moment, moment, stage="done", path=self.path(number))
            record.request_class, record.status = ANSWERED, 200
            if is_bad(life, moment, self.chance):
                record.request_class, record.status, record.error = HTTP_ERROR, 500, self.error
                record.shape = Shape(first_words=self.says)
            record.finished = record.finished_monotonic = moment + 0.02
            records.append(record)
            if self.is_known:
                name = f"web.{life.slot}.{life.task}"
                led_to[record.request_id] = TaskPlace(name, "n1", "", frozenset(), life.started)
        ledger = balance(records, [], split_into_phases(0.0, end, operations), len(records), led_to)
        found = skew_causes(ledger, lives, FACTS)
        return Counter(found.get(entry.record.request_id) for entry in ledger.losses if not entry.was_lost_before)


@pytest.mark.integration
@pytest.mark.parametrize("is_known", [True, False], ids=["tasks known", "behind a proxy"])
@pytest.mark.parametrize(
    ("trouble", "cause"),
    [
        (migrated, Cause.OLD_VERSION_BROKEN),
        (partly_migrated, Cause.OLD_VERSION_BROKEN),
        (too_early, Cause.NEW_VERSION_TOO_EARLY),
        (by_turns, Cause.VERSIONS_CLASH),
        (broken, Cause.NEW_VERSION_BROKEN),
        (all_broken, Cause.BOTH_VERSIONS_BROKEN),
        (warming_up, None),
        (stopping, None),
        (away, None),
        (always_unsteady, None),
        (broken_before, None),
    ],
)
def test_version_skew_is_distinguished_from_similar_failures(
    trouble: Trouble, cause: Cause | None, is_known: bool
) -> None:
    # Behind a proxy, it may be unknown which of the two versions failed.
    right = {cause} if is_known or cause not in WHILE_BOTH_RAN else {cause, Cause.VERSIONS_CLASH}
    if cause is None:
        right = NO_VERSIONS

    by_seed = [set(causes_of(trouble, seed, is_known=is_known)) for seed in range(TIMES)]

    assert by_seed.count(set()) <= 1, "runs without a loss test nothing"
    assert set().union(*by_seed) <= right, by_seed


@pytest.mark.parametrize("path", ["/orders/{}", "/search/{}/shoes-of-our-shop"])
def test_versions_are_diagnosed_where_each_request_has_another_path(path: str) -> None:
    def path_of(number: int) -> str:
        return path.format(number if "orders" in path else "".join("abcdefghij"[int(digit)] for digit in str(number)))

    for trouble, cause in [(migrated, Cause.OLD_VERSION_BROKEN), (broken, Cause.NEW_VERSION_BROKEN)]:
        assert set(causes_of(trouble, 0, is_known=True, path=path_of)) == {cause}


@pytest.mark.parametrize(("task", "cause"), [("a0", Cause.OLD_VERSION_BROKEN), ("b0", Cause.UNEXPLAINED)])
def test_an_exception_of_a_new_task_is_no_failure_of_the_old_version(task: str, cause: Cause, monkeypatch) -> None:
    exceptions = {f"r{number:04d}": RequestException(0, frozenset({task})) for number in range(1000)}
    monkeypatch.setitem(globals(), "FACTS", dataclasses.replace(FACTS, exceptions=exceptions))

    assert set(causes_of(migrated, 0, is_known=True)) == {cause}


def test_an_overloaded_service_is_not_version_skew() -> None:
    says = "FATAL: sorry, too many clients already"

    for seed in range(TIMES):
        assert set(causes_of(exhausted, seed, is_known=False, says=says)) == {Cause.OVERLOADED}


def test_a_missing_old_asset_is_no_error_of_the_new_version() -> None:
    assert set(causes_of(broken, 0, is_known=True, error=MISSING_OLD_ASSET)) == {Cause.FILE_UNKNOWN}


@pytest.mark.integration
@pytest.mark.parametrize("is_known", [True, False], ids=["tasks known", "behind a proxy"])
@pytest.mark.parametrize("last", ["shop:1", "shop:3"], ids=["rolled back", "fixed"])
def test_a_broken_version_is_blamed_until_the_next_change_has_replaced_it(last: str, is_known: bool) -> None:
    for seed in range(TIMES):
        chance = random.Random(seed)
        first = Rollout.generate(chance)
        second = Rollout.generate(chance, begun=first.ended + 4, names="bc")
        broken_ones = [
            dataclasses.replace(began, finished=ended.finished, stop_requested=ended.stop_requested)
            for began, ended in zip(first.new, second.old, strict=True)
        ]
        operations = [
            Operation("update", BEGAN, first.ended, images=("shop:1", "shop:2")),
            Operation("update", first.ended + 4, second.ended, images=("shop:2", last)),
        ]
        lives = [*first.old, *broken_ones, *second.new]

        found = Responses(chance, is_known).causes(lives, operations, lambda life, *_, bad=broken_ones: life in bad)

        assert set(found) == {Cause.NEW_VERSION_BROKEN}, f"seed {seed}"


@pytest.mark.integration
@pytest.mark.parametrize("is_known", [True, False], ids=["tasks known", "behind a proxy"])
def test_an_update_that_was_paused_blames_no_old_task_for_the_new_one(is_known: bool) -> None:
    """One of three tasks was replaced, and both versions run to the end."""
    old = [TaskLifetime(slot, -60.0, math.inf, task=f"a{slot}", begun=-60) for slot in range(3)]
    old[0] = dataclasses.replace(old[0], finished=3.3, stop_requested=3.0)
    new = TaskLifetime(0, 3.5, math.inf, task="b0", begun=3.2)
    update = Operation("failed update", BEGAN, 12.0, images=("shop:1", "shop:2"), has_failed=True)
    right = {Cause.NEW_VERSION_BROKEN} if is_known else {Cause.NEW_VERSION_BROKEN, Cause.UNEXPLAINED}

    for seed in range(TIMES):
        found = Responses(random.Random(seed), is_known).causes(
            [*old, new], [update], lambda life, *_: life.task == "b0"
        )
        assert set(found) <= right, f"seed {seed}"


def test_a_session_that_is_lost_with_its_task_is_not_version_skew() -> None:
    record = ClientRecord("r1", "n1:80", 3.0, 3.0, stage="done", status=200, request_class=HTTP_ERROR, error=SIGNED_OUT)
    record.finished = 3.1
    facts = dataclasses.replace(FACTS, has_session=True)

    for images, cause in [((), Cause.SESSION_GONE), (("shop:1", "shop:2"), Cause.SESSION_UNKNOWN)]:
        phases = split_into_phases(0.0, 9.0, [Operation("drain n2", BEGAN, 5.0, images=images)])
        assert skew_causes(balance([record], [], phases, 1), [], facts) == {"r1": cause}


@pytest.mark.parametrize(("credentials", "expected"), [("cookies", True), ("token", True), ("none", False)])
def test_the_requests_of_a_locust_file_show_its_session(credentials: str, expected: bool) -> None:
    record = ClientRecord("r1", "n1:80", 3.0, 3.0, finished=3.1, request_class=ANSWERED, credentials=credentials)

    assert has_session(balance([record], [], split_into_phases(0.0, 9.0, []), 1), ()) is expected


MIGRATION = Operation("migration", 2.0, 4.0)


def after_migration(rollout: Rollout, life: TaskLifetime, moment: float, _: random.Random) -> bool:
    return life not in rollout.new and moment > 3.0


def locked(_: Rollout, __: TaskLifetime, moment: float, ___: random.Random) -> bool:
    return 2.5 < moment < 3.8


def broken_by_migration(_: Rollout, __: TaskLifetime, moment: float, ___: random.Random) -> bool:
    return moment > 3.0


@pytest.mark.parametrize("is_known", [True, False], ids=["tasks known", "behind a proxy"])
@pytest.mark.parametrize(
    ("trouble", "cause"),
    [
        (after_migration, Cause.OLD_VERSION_MIGRATED),
        (locked, Cause.DURING_MIGRATION),
        (broken_by_migration, Cause.BOTH_VERSIONS_BROKEN),
        (broken, Cause.NEW_VERSION_BROKEN),
        (warming_up, None),
    ],
)
def test_failures_are_tied_to_a_migration_only_if_they_began_with_it(
    trouble: Trouble, cause: Cause | None, is_known: bool
) -> None:
    chance = random.Random(1)
    rollout = Rollout.generate(chance, begun=7.0)
    operations = [MIGRATION, Operation("update", 7.0, rollout.ended, images=("shop:1", "shop:2"))]
    responses = Responses(chance, is_known)

    assert set(responses.causes([*rollout.old, *rollout.new], operations, lambda *at: trouble(rollout, *at))) == {cause}


@pytest.mark.parametrize("recovers", [False, True])
def test_rare_failures_of_another_route_have_the_same_cause_unless_that_route_recovers(recovers: bool) -> None:
    chance = random.Random(1)
    rollout = Rollout.generate(chance, begun=7.0)
    operations = [MIGRATION, Operation("update", 7.0, rollout.ended, images=("shop:1", "shop:2"))]
    rare = (62, 100) if recovers else (62, 142)  # during the migration, and during the update
    responses = Responses(chance, is_known=True, path=lambda number: "/rare" if number in rare else "/")

    def fails(task: TaskLifetime, moment: float, _: object) -> bool:
        return moment != 5.0 and after_migration(rollout, task, moment, chance)

    assert responses.causes([*rollout.old, *rollout.new], operations, fails)[None] == int(recovers)


def causes_with_a_dependent_route(seed: int, trouble: Trouble, *, is_known: bool) -> Counter[Cause | None]:
    """The new version fails on /. Users reach /order only while the old version runs, and it has this `trouble`."""
    chance = random.Random(seed)
    rollout = Rollout.generate(chance)
    update = Operation("update", BEGAN, rollout.ended, images=("shop:1", "shop:2"))
    orders = range(0, int(20 * rollout.last_old), 2)
    responses = Responses(chance, is_known, path=lambda number: "/order" if number in orders else "/")

    def fails(task: TaskLifetime, moment: float, _: object) -> bool:
        return (trouble if round(20 * moment) in orders else broken)(rollout, task, moment, chance)

    return responses.causes([*rollout.old, *rollout.new], [update], fails)


def test_a_route_that_users_no_longer_reach_is_no_second_problem_of_a_broken_version() -> None:
    for seed in range(TIMES):
        assert set(causes_with_a_dependent_route(seed, broken, is_known=True)) == {Cause.NEW_VERSION_BROKEN}, seed


@pytest.mark.parametrize("is_known", [True, False], ids=["tasks known", "behind a proxy"])
def test_a_broken_version_is_not_blamed_for_what_the_other_may_have_returned(is_known: bool) -> None:
    for seed in range(TIMES):
        assert set(causes_with_a_dependent_route(seed, migrated, is_known=is_known)) > {Cause.NEW_VERSION_BROKEN}, seed


def test_the_old_version_fails_after_the_migration_and_again_after_the_rollback() -> None:
    chance = random.Random(1)
    update = Rollout.generate(chance, begun=7.0)
    back = Rollout.generate(chance, begun=update.ended + 3, names="bc")
    new = [
        dataclasses.replace(life, finished=end.finished, stop_requested=end.stop_requested)
        for life, end in zip(update.new, back.old, strict=True)
    ]
    operations = [
        MIGRATION,
        Operation("update", 7.0, update.ended, images=("shop:1", "shop:2")),
        Operation("rollback", update.ended + 3, back.ended, images=("shop:2", "shop:1")),
    ]
    causes = Responses(chance, True).causes(
        [*update.old, *new, *back.new], operations, lambda life, moment, _: life.task[0] != "b" and moment > 3.0
    )

    assert set(causes) == {Cause.OLD_VERSION_MIGRATED, Cause.NO_WAY_BACK}


def test_a_migration_that_fails_halfway_can_break_the_old_version() -> None:
    operations = [Operation("failed migration", 2.0, 4.0, has_failed=True)]
    lives = [TaskLifetime(1, -60.0, math.inf, task="a1")]

    causes = Responses(random.Random(1), False).causes(lives, operations, lambda _, moment, __: moment > 3.0)

    assert set(causes) == {Cause.OLD_VERSION_MIGRATED}
