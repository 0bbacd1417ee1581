"""The records of a load are read while they grow, and by other versions than the one that wrote them."""

from __future__ import annotations

import dataclasses
import json
from pathlib import Path

from pytest_swarm.load.record_reader import RecordReader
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
