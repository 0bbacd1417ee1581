"""Which losses the old version's own release excuses."""

from unittest import mock

import pytest

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.schema.housekeeping import Rerelease, is_housekeeping, is_kept, may_be_of_users
from pytest_swarm.checks.schema.row_counts import Count
from pytest_swarm.checks.schema.row_history import Reading, vanished_rows
from pytest_swarm.checks.schema.watch import DatabaseWatch

VALID = range(100)
EXPIRED = range(100, 150)


def sessions(*groups):
    rows = [{"id": f"key {key}", "token": f"token {key}"} for group in groups for key in group]
    return {("shop", "sessions"): Count(("id", "token"), len(rows), key=("id",)).with_rows(rows, None)}


def is_excused(left, *control):
    """The stack's update leaves `left`. The twin has the five readings of `control`."""
    readings = [Reading(sessions(VALID, EXPIRED))] * 2 + [Reading(left, State.UPDATE)]
    (loss,) = vanished_rows("db", readings)
    return is_housekeeping(loss, readings, Rerelease(*({"db": counts} if counts else {} for counts in control)))


ALL = sessions(VALID, EXPIRED)
PURGED = sessions(VALID)


@pytest.mark.parametrize(
    "control",
    [(ALL, PURGED, PURGED, PURGED, PURGED), (None, ALL, ALL, PURGED, PURGED), (None, ALL, ALL, ALL, PURGED)],
    ids=["first start", "migration", "restart"],
)
def test_rows_that_the_old_version_deletes_too_are_excused_but_no_others_of_their_table(control):
    assert is_excused(PURGED, *control)
    assert not is_excused(sessions(VALID[:70]), *control)


@pytest.mark.parametrize(
    "control",
    [(ALL, ALL, ALL, ALL, ALL), (ALL, ALL, PURGED, PURGED, PURGED), (ALL, ALL, ALL, ALL, None)],
    ids=["nothing deleted", "deleted by the tasks", "not read"],
)
def test_a_control_whose_release_shows_no_loss_excuses_nothing(control):
    assert not is_excused(PURGED, *control)


def is_of_users(gone, *, step=State.UPDATE, restarted=ALL, released=ALL):
    """The stack loses rows. The twin has `restarted` after the old version's release, and then `released`."""
    (loss,) = vanished_rows("db", [Reading(ALL)] * 2 + [Reading(sessions(VALID[gone:], EXPIRED), step)])
    control = Rerelease(*({"db": counts} for counts in (ALL, ALL, ALL, ALL, restarted)))
    return may_be_of_users(loss, control) and is_kept(loss, control.restarted, {"db": released})


@pytest.mark.parametrize("step", [State.MIGRATION, State.UPDATE])
def test_a_few_rows_that_a_release_without_users_keeps_were_deleted_by_those(step):
    assert is_of_users(9, step=step)
    assert not is_of_users(10, step=step)


def test_a_few_rows_count_unless_the_twin_shows_that_the_step_keeps_them():
    assert not is_of_users(1, released=sessions(VALID[1:], EXPIRED))
    assert not is_of_users(1, restarted=PURGED, released=PURGED)
    assert not is_of_users(1, released={})
    assert not is_of_users(1, step=State.ROLLBACK)


def test_rows_of_users_do_not_excuse_another_loss_of_their_table():
    watch = DatabaseWatch(mock.MagicMock())
    fewer = sessions(VALID[1:], EXPIRED)
    readings = [Reading(ALL), Reading(ALL), Reading(fewer, State.UPDATE), Reading(fewer)]
    watch._readings["db"] = [*readings, Reading(sessions(), State.ROLLBACK)]
    of_user, wipe = watch.deletions()

    watch.of_users.append(of_user)

    assert watch.deletions() == [wipe]
