"""500,000 statements of an object-relational mapper become a replay script within 30 s and 300 MB.

The log is generated, so the time of the server, the engine and the replay is not included.
"""

from __future__ import annotations

import json
import re
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from pytest_swarm.checks.statements.log_formats import END, mysql_entries, postgres_entries
from pytest_swarm.checks.statements.recording import SqlRecording
from pytest_swarm.checks.statements.scripts import Script
from pytest_swarm.stack.database.snapshot import Table

STATEMENTS, TABLES = 500_000, 200
COLUMNS = [f'"column_{each}"' for each in "abcdefghijklmnopqrstuvwxyz"]


def queries(table: str) -> list[tuple[str, int]]:
    """Return the statements of one test, each with the number of its parameters."""
    select = f"SELECT {', '.join(f'{table}.{each}' for each in COLUMNS)} FROM {table}"
    insert = f"INSERT INTO {table} ({', '.join(COLUMNS[:9])}) VALUES ({', '.join(f'${n}' for n in range(1, 10))})"
    reads = [(f"{select} WHERE {table}.{each} = $1 LIMIT 21", 1) for each in COLUMNS[:5]]
    update = f"UPDATE {table} SET {COLUMNS[1]} = $1 WHERE {COLUMNS[0]} = $2"
    return [('SAVEPOINT "s@"', 0), (insert, 9), (insert, 9), *reads, (update, 2), ('ROLLBACK TO SAVEPOINT "s@"', 0)]


def log(dialect: str) -> Iterator[bytes]:
    prefix = "2026-01-01 00:00:00.000 UTC [71] {sql 172.18.0.9,test} "

    def entry(query: str, count: int) -> str:
        if dialect == "mysql":
            return "7\tu[u] [172.18.0.9]\tExecute\t" + re.sub(r"\$\d", "'value @'", query.replace('"', "`")) + "\n"
        values = ", ".join(f"${n + 1} = 'value @'" for n in range(count))
        return f"{prefix}LOG:  execute <unnamed>: {query}\n" + f"{prefix}DETAIL:  parameters: {values}\n" * bool(count)

    tests = ["".join(entry(*each) for each in queries(f'"shop_table_{n}"')).encode() for n in range(TABLES)]
    for number in range(STATEMENTS // len(queries(""))):
        yield tests[number % TABLES].replace(b"@", b"%d" % number)
    yield (f"{END}\n" if dialect == "mysql" else entry(END, 0)).encode()


def measure(dialect: str) -> dict[str, float]:
    recording = SqlRecording(dialect, {"shop": {f"shop_table_{n}": Table() for n in range(TABLES)}})
    recording.read((mysql_entries if dialect == "mysql" else postgres_entries)(log(dialect)), lambda _: False)
    script = Script(dialect)
    size = sum(map(len, script.chunks(recording.transactions())))
    return {
        "replayed": len(script.shapes),
        "shapes": sum(bool(shape.sources) for shape in recording.shapes),
        "script_megabytes": size / 1e6,
        "cpu_seconds": time.process_time(),
        "megabytes": int(re.findall(r"VmHWM:\s*(\d+)", Path("/proc/self/status").read_text())[0]) / 1000,
    }


@pytest.mark.benchmark
@pytest.mark.timeout(600)
@pytest.mark.parametrize("dialect", ["postgres", "mysql"])
def test_a_long_log_is_streamed(dialect: str) -> None:
    figures = json.loads(subprocess.check_output([sys.executable, __file__, dialect]))
    sys.stdout.write(f"{figures}\n")
    assert (figures["replayed"], figures["shapes"]) == (STATEMENTS, 7 * TABLES)
    assert figures["cpu_seconds"] <= 30
    assert figures["megabytes"] <= 300


if __name__ == "__main__":
    json.dump(measure(sys.argv[1]), sys.stdout)
