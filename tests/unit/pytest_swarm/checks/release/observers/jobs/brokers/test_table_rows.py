"""The fate of a row, for the ways in which job libraries use their tables."""

import itertools

import pytest

from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import Fate
from pytest_swarm.checks.release.observers.jobs.brokers.probe.table_rows import LastRows, TableRows

WINDOW_ROWS = 200


def reading_of(rows):
    return LastRows(rows, is_whole=len(rows) < WINDOW_ROWS)


def followed(*readings, first=None, numbers=None):
    """Reading n is taken from n - 1 to n seconds."""
    table = TableRows("jobs", reading_of(first or {}), numbers or itertools.count(1))
    for second, reading in enumerate(readings, start=1):
        table.add(reading_of(reading), second - 1, second)
    return table


def fates(table):
    return [job.fate for job in table.jobs()]


def lives(*rows):
    """Return the readings of one row after another. Each row is the list of its versions; None deletes it."""
    readings = []
    kept = {}
    for key, versions in enumerate(rows):
        for values in versions:
            kept = {str(key): values} | {other: own for other, own in kept.items() if other != str(key)}
            kept = {other: own for other, own in kept.items() if own is not None}
            readings.append(kept)
    return readings


FREE = {"locked_by": "", "last_error": ""}
LOCKED = FREE | {"locked_by": "host 1"}
TODO, DOING, SUCCEEDED, FAILED = ({"status": word} for word in ("todo", "doing", "succeeded", "failed"))


@pytest.mark.parametrize(
    ("rows", "expected"),
    [
        ([[FREE]], [Fate.WAITING]),
        ([[FREE, LOCKED, None], [FREE, None], [FREE, LOCKED]], [Fate.FINISHED, Fate.FINISHED, Fate.RUNNING]),
        ([[FREE, LOCKED, FREE | {"last_error": "KeyError: 'a'"}, None]], [Fate.RETRIED]),
        ([[TODO, DOING, SUCCEEDED], [TODO, FAILED], [TODO, DOING]], [Fate.FINISHED, Fate.FAILED, Fate.RUNNING]),
        ([[SUCCEEDED], [DOING, SUCCEEDED], [FAILED]], [Fate.FINISHED, Fate.FINISHED, Fate.FAILED]),
        ([[{"finished_at": ""}, {"finished_at": "2027-01-01"}]], [Fate.FINISHED]),
        ([[FREE, None], [FREE, None]], [Fate.UNKNOWN, Fate.UNKNOWN]),
        ([[{"status": "new"}, {"status": "sent"}]], [Fate.UNKNOWN]),
        ([[{"name": "failure_mail", "max_errors": "3"} | each for each in (TODO, SUCCEEDED)]], [Fate.FINISHED]),
        ([[FREE, FREE | {"added_by_migration": "1"}]], [Fate.WAITING]),
    ],
    ids=[
        *("untouched", "locked and deleted", "error recorded", "status", "faster than the readings", "time of the end"),
        *("deleted before it runs", "unknown status", "constant columns say nothing", "new column"),
    ],
)
def test_the_fate_of_each_row(rows, expected):
    assert fates(followed(*lives(*rows))) == expected


def test_a_job_has_the_times_of_the_readings():
    table = followed(*lives([TODO, DOING, SUCCEEDED]))

    (job,) = table.jobs()
    assert (job.enqueued, job.taken, job.ended) == (0, 2, 3)
    assert table.activity().added == [0]


@pytest.mark.parametrize(
    ("versions", "expected"),
    [
        ([FREE, LOCKED, FREE], [Fate.RETURNED]),
        ([FREE, LOCKED, FREE, LOCKED, None], [Fate.RETURNED, Fate.FINISHED]),
        ([FREE, FREE | {"last_error": "a b"}, LOCKED | {"last_error": "a b"}, None], [Fate.RETRIED, Fate.FINISHED]),
        ([TODO, {"status": "retryable"}, DOING, SUCCEEDED], [Fate.RETRIED, Fate.FINISHED]),
        ([FREE, LOCKED, LOCKED | {"locked_by": "a later time"}], [Fate.UNKNOWN]),
        ([TODO | LOCKED, FAILED | LOCKED, FAILED | FREE], [Fate.FAILED, Fate.UNKNOWN]),
    ],
)
def test_a_row_that_changes_again_after_its_claim(versions, expected):
    _, *jobs = followed(*lives([FREE, LOCKED, None], versions)).jobs()

    assert [job.fate for job in jobs] == expected
    assert {job.origin for job in jobs} == {2}


def test_one_deleted_row_does_not_make_the_processed_ones_running():
    processed = [{"status": "new"}, {"status": "sent"}]
    table = followed(*lives(processed, [*processed, None], processed))

    table.end_control()

    assert set(fates(table)) == {Fate.UNKNOWN}


def test_a_job_is_not_running_while_its_table_cannot_be_read():
    table = followed(*lives([FREE, LOCKED, None], [FREE, LOCKED]))

    table.lose_sight()

    assert fates(table) == [Fate.FINISHED, Fate.UNKNOWN]


def test_a_reading_that_cannot_tell_the_rows_apart_ends_no_job():
    table = followed({"1": FREE})
    assert not table.may_miss_rows

    table.add(LastRows({}, is_whole=False, has_newest=False), 1, 2)
    assert fates(table) == [Fate.UNKNOWN]

    table.add(reading_of({"1": FREE}), 2, 3)
    assert (fates(table), table.may_miss_rows) == ([Fate.WAITING], True)


def test_a_reused_key_is_another_job():
    assert len(fates(followed({"1": FREE}, {}, {"1": FREE}))) == 2


def test_earlier_rows_are_no_jobs():
    assert fates(followed({"1": LOCKED}, {}, first={"1": FREE})) == []


def last_rows(keys):
    return {str(key): FREE for key in sorted(keys, reverse=True)[:WINDOW_ROWS]}


def test_rows_that_a_backlog_pushes_out_of_sight_are_not_deleted():
    growing = [last_rows(range(size)) for size in (150, 300, 450)]

    assert fates(followed(*growing)).count(Fate.WAITING) == WINDOW_ROWS
    assert followed(*growing).activity().deleted == 0
    assert followed(*growing, {}).activity().deleted == 450


def test_old_rows_that_come_into_sight_are_no_jobs():
    assert fates(followed(last_rows(range(290)), first=last_rows(range(300)))) == []


def test_rows_that_the_workers_pass_over_are_scheduled_for_later():
    table = followed(*lives([FREE], *[[FREE, LOCKED, None]] * 2))
    assert not any(job.is_delayed for job in table.jobs())

    table.end_control()
    table.add(reading_of({"9": FREE, "0": FREE}), 20, 21)

    assert [job.is_delayed for job in table.jobs() if job.fate is Fate.WAITING] == [True, False]


def test_a_full_ledger_takes_no_more_rows():
    table = followed(last_rows(range(3)), numbers=iter([1, 2]))

    assert (len(fates(table)), table.is_full) == (2, True)
