"""The records of a load are read while they grow, and by other versions than the one that wrote them."""

from __future__ import annotations

import copy
import dataclasses
import json
import pickle
from pathlib import Path
from unittest import mock

import pytest

from pytest_swarm.load.record_reader import RecordReader
from pytest_swarm.watch.url_findings import as_sent
from swarm_loadgen.record import ClientRecord, Shape
from tests.unit.pytest_swarm.books import record


def test_each_record_is_read_once_and_a_half_written_one_later(tmp_path: Path) -> None:
    path = tmp_path / "requests.jsonl"
    reader = RecordReader(path)
    assert reader.records() == []

    lines = "".join(json.dumps(record(number).to_json()) + "\n" for number in (1, 2, 3))
    path.write_text(lines[:-5])
    assert reader.records() == [record(1), record(2)]

    # What has been read is not read again.
    path.write_text("#" * (len(lines) - len(lines.splitlines()[-1]) - 1) + lines.splitlines()[-1] + "\n")
    assert reader.records() == [record(1), record(2), record(3)]
    assert reader.counts() == {"answered": 3}


def test_records_are_read_by_earlier_and_later_versions(tmp_path: Path) -> None:
    usual, held = record(1).to_json(), dataclasses.replace(record(2), held_seconds=1.2).to_json()
    (tmp_path / "requests.jsonl").write_text("".join(json.dumps(each) + "\n" for each in (usual, {**held, "new": 7})))

    assert "held_seconds" not in usual  # earlier versions do not know it
    assert [each.held_seconds for each in RecordReader(tmp_path / "requests.jsonl").records()] == [None, 1.2]


def read(tmp_path: Path, *records: ClientRecord) -> RecordReader:
    (tmp_path / "requests.jsonl").write_text("".join(json.dumps(each.to_json()) + "\n" for each in records))
    return RecordReader(tmp_path / "requests.jsonl")


def test_a_record_that_was_read_behaves_like_the_one_that_was_written(tmp_path: Path) -> None:
    written = dataclasses.replace(
        record(1, at=3.0), lateness=0.25, sent=3.3, status=200, shape=Shape(title="Café", keys=("a",)), stalled=0.5
    )
    (kept,) = read(tmp_path, written).records()

    assert isinstance(kept, ClientRecord)
    assert kept == written == kept != record(1)
    assert (kept.to_json(), repr(kept), kept.end, kept.seconds) == (written.to_json(), repr(written), (4.0, 0.5), 1.0)
    assert dataclasses.asdict(kept) == dataclasses.asdict(written)
    assert dataclasses.replace(kept, request_id="x") == dataclasses.replace(written, request_id="x")
    assert kept.altered(request_class="reset", version=None) == written.altered(request_class="reset", version=None)
    assert copy.deepcopy(kept) == pickle.loads(pickle.dumps(kept)) == written


def test_text_that_strict_json_forbids_is_read(tmp_path: Path) -> None:
    odd = [
        dataclasses.replace(record(1), detail="cut \ud83d"),
        dataclasses.replace(record(2), shape=Shape(title="\ud83d")),
    ]
    assert read(tmp_path, *odd).records() == odd


def test_a_line_that_is_not_json_is_an_error_and_counts_nothing_twice(tmp_path: Path) -> None:
    reader = read(tmp_path, record(1))
    with (tmp_path / "requests.jsonl").open("a") as file:
        file.write("no record\n")
    with pytest.raises(ValueError, match="Expecting value"):
        reader.records()
    read(tmp_path, record(1), record(2))
    assert reader.counts() == {"answered": 2}


def test_records_can_count_from_when_they_were_sent(tmp_path: Path) -> None:
    late = [dataclasses.replace(record(number), lateness=0.25) for number in (1, 2)]
    reader = read(tmp_path, *late)
    assert reader.records() == late

    reader.count_from_sending()

    assert reader.records() == list(map(as_sent, late))
    assert [(each.scheduled, each.seconds, each.lateness) for each in reader.records(1)] == [(0.25, 0.75, 0.0)]
    assert reader.counts() == {"answered": 2}


def test_a_followed_file_is_read_in_the_background(tmp_path: Path) -> None:
    reader = read(tmp_path, record(1))
    reader.follow(mock.Mock(wait=mock.Mock(side_effect=[False, True])))
    (tmp_path / "requests.jsonl").unlink()
    assert reader.records() == [record(1)]
