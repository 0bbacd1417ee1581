"""The master orders the records of its workers, and excuses only the stalls that they all share."""

from __future__ import annotations

import json

from swarm_loadgen.distributed.merger import Line, Merger, encode
from swarm_loadgen.record import ClientRecord


def lines(*ends: float) -> list[Line]:
    records = [ClientRecord("run-1", "", 0.0, 0.0, finished=end, stalled=99.0) for end in ends]
    return [Line(record.finished, encode(record), "requests.jsonl") for record in records]


def released(merger: Merger) -> list[tuple[float, float | None]]:
    records = [ClientRecord.from_json(json.loads(line.text)) for line in merger.release()]
    return [(record.finished, record.stalled) for record in records]


def test_a_line_waits_until_every_worker_has_reported_its_time() -> None:
    merger = Merger(2)
    merger.add(lines(1, 3))
    merger.advance(0, 4, [])
    assert released(merger) == []

    merger.add(lines(2))
    merger.advance(1, 2.5, [])
    assert released(merger) == [(1, None), (2, None)]

    merger.end(1)
    assert released(merger) == [(3, None)]


def test_the_stall_of_one_worker_hides_no_downtime() -> None:
    merger = Merger(2)
    merger.add(lines(1, 9))
    merger.advance(0, 10, [(2, 5)])
    merger.advance(1, 10, [(6, 8)])

    assert released(merger) == [(1, None), (9, None)]


def test_a_stall_of_all_workers_counts_once_however_it_is_reported() -> None:
    merger = Merger(2)
    merger.add(lines(1, 5.5, 7, 12))
    merger.advance(0, 8, [(2, 6)])
    merger.advance(1, 2.5, [])
    assert released(merger) == [(1, None)]

    merger.advance(1, 5.6, [(3, 5)])
    assert released(merger) == [(5.5, 2)]

    merger.advance(0, 13, [(10, 11)])
    merger.advance(1, 13, [(9, 11.5)])
    assert released(merger) == [(7, 2), (12, 3)]


def test_all_lines_are_released_after_the_last_worker() -> None:
    merger = Merger(1)
    merger.end(0)
    assert released(merger) == []

    merger.add(lines(5))
    assert released(merger) == [(5, None)]
