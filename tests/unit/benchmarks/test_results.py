"""The tables and the page that are rendered from a run's rows."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import jsonschema
import pytest

from tests.benchmarks.markdown import narrow_table_of, spread, table_of
from tests.benchmarks.result_log import ResultLog
from tests.benchmarks.results import (
    SCHEMA_FILE,
    collected,
    cost_table,
    fault_table,
    latency_differences,
    main,
    markdown,
    matrix_table,
    names_table,
    ports_table,
    read_rows,
    reasons,
    shared_table,
)

CELL: dict[str, Any] = {
    "table": "matrix",
    "engine": "orchestrator",
    "scenario": "update",
    "issue": "30321",
    "run": 1,
    "mesh": True,
    "sent": 500,
    "answered": 500,
    "lost": 0,
    "classes": {"refused": 0, "reset": 0},
    "gap": 1.0,
    "p50": 1.0,
    "p99": 1.01,
    "change": 9.5,
    "valid": True,
    "note": "",
}
PORT: dict[str, Any] = {
    "table": "ports",
    "engine": "orchestrator",
    "way": "mesh",
    "rate": [900.0, 1000.4],
    "tail_ms": [20.0],
    "cpu_us": [700.0],
}
TAIL_AND_CPU = {"p99 latency, ms": "20.0", "CPU per request, us": "700"}
SHARED: dict[str, Any] = {
    "table": "shared",
    "engine": "orchestrator",
    "server": "closes",
    "way": "own connections",
    "answered": 2096,
    "lost": 0,
}
FAULT: dict[str, Any] = {
    "table": "faults",
    "engine": "orchestrator",
    "fault": "worker killed",
    "asked": "node-1,node-2 by mesh",
    "noticed": 12.0,
    "left_out": 1.1,
    "made_good": 13.0,
    "sent": 300,
    "lost": 3,
    "duplicates": 0,
    "gap": 1.0,
    "valid": True,
    "note": "",
}
NAMES: dict[str, Any] = {
    "table": "names",
    "engine": "docker",
    "change": "scale 6 to 3",
    "ttl": 600,
    "settled": 1.26,
    "samples": 400,
    "stale_seconds": 2400.0,
    "stale_answers": 90,
    "wrong_answers": 0,
    "incomplete_answers": 0,
    "gaps": 0,
    "longest_gap": 0.0,
    "shortest_warning": -0.05,
}
ROWS = [
    CELL,
    {**CELL, "engine": "docker", "lost": 8, "classes": {"refused": 5, "reset": 3}},
    {**CELL, "engine": "docker", "run": 2, "lost": 12, "classes": {"refused": 12, "reset": 0}},
    {**CELL, "engine": "docker", "run": 3, "lost": 9, "classes": {"refused": 9, "reset": 0}, "p99": None},
    {
        **{key: CELL[key] for key in ("table", "issue", "run")},
        "engine": "docker",
        "scenario": "scale up",
        "mesh": False,
        "unable": "no port is free",
    },
    {
        "table": "costs",
        "engine": "orchestrator",
        "measure": "boot",
        "unit": "s",
        "values": [4.0, 5.0, 6.0],
        "remark": "",
    },
    {"table": "costs", "engine": "docker", "measure": "boot", "unit": "s", "values": [2.5], "remark": ""},
    {"table": "costs", "engine": "orchestrator", "measure": "mesh", "unit": "per s", "values": [900.0], "remark": ""},
    PORT,
    SHARED,
    FAULT,
    NAMES,
]


def test_a_scenario_is_a_line_with_both_engines() -> None:
    update, scale_up = matrix_table(ROWS)

    assert update["swarmd: lost"] == "0 of 500"
    assert update["docker: lost"] == "8/9/12 of 500: 26 refused, 3 reset"
    assert (scale_up["swarmd: lost"], scale_up["docker: lost"]) == ("not run", "impossible")


def test_only_a_latency_that_differs_is_noted() -> None:
    slower = [{**CELL, "scenario": "drain", "p99": 2.0}, {**CELL, "scenario": "drain", "engine": "docker"}]

    assert latency_differences([*ROWS, *slower]) == ["drain: p99 is 2.00 s on swarmd and 1.01 s on docker"]


def test_a_constant_column_is_stated_once() -> None:
    head, *_, note = narrow_table_of([{"change": "up", "wrong": "0"}, {"change": "down", "wrong": "0"}]).splitlines()

    assert (head.strip("| "), note) == ("change", "Constant columns are omitted: `wrong` 0.")


def test_the_orchestrators_of_a_case_stand_together() -> None:
    lines = [{"change": change, "engine": engine} for engine in ("orchestrator", "docker") for change in ("up", "down")]

    head, _, *rows = table_of(lines).replace(" ", "").splitlines()

    assert [head, *rows] == ["|change|orchestrator|", "|up|swarmd|", "||docker|", "|down|swarmd|", "||docker|"]


def test_an_invalid_run_is_marked_with_its_reason() -> None:
    rows = [{**CELL, "valid": False, "note": "no request was sent\nthe story"}]

    assert matrix_table(rows)[0]["swarmd: lost"] == "0 of 500 (invalid)"
    assert reasons(rows) == ["swarmd, update: no request was sent"]


def test_a_cost_is_a_line_with_the_ratio_of_the_medians() -> None:
    boot, mesh = cost_table(ROWS)

    assert boot == {"measure": "boot", "unit": "s", "swarmd": "4.00/5.00/6.00", "docker": "2.50", "ratio": "2.00"}
    assert (mesh["docker"], mesh["ratio"]) == ("-", "-")


def test_a_fault_is_a_line_for_each_engine() -> None:
    theirs = {**FAULT, "engine": "docker", "asked": "each task", "left_out": None, "valid": False, "note": "too short"}
    ours, docker = fault_table([*ROWS, theirs, {**FAULT, "noticed": 14.0, "lost": 5}])
    assert (ours["engine"], ours["runs"], ours["detected s"]) == ("orchestrator", "2", "12.00/13.00/14.00")
    assert (ours["lost"], ours["total lost"], ours["invalid"]) == ("3/4/5 of 300", "8 of 600", "0")
    assert (docker["excluded s"], docker["invalid"]) == ("-", "1")


def test_the_dns_table_has_a_line_for_each_engine() -> None:
    ours = {**NAMES, "engine": "orchestrator", "shortest_warning": None, "settled": None}
    docker, other = names_table([*ROWS, ours, {**NAMES, "stale_answers": 92, "samples": 500}])
    assert (docker["engine"], docker["runs"], docker["responses"]) == ("docker", "2", "400/450/500")
    assert (docker["TTL s"], docker["stale"], docker["warning s"]) == ("600", "90/91/92", "-0.05")
    assert (other["engine"], other["warning s"], other["unsettled"]) == ("orchestrator", "-", "1")


@pytest.mark.parametrize(("values", "text"), [([], "-"), ([2, 2], "2"), ([3, 1, 2], "1/2/3")])
def test_several_values_are_a_spread(values: list[float], text: str) -> None:
    assert spread(values, "{:g}") == text


def test_the_results_match_their_schema_and_the_text_omits_no_row() -> None:
    results = collected(ROWS, "make bench", 1_700_000_000.0)

    jsonschema.validate(results, json.loads(SCHEMA_FILE.read_text()))
    text = markdown(results)
    assert "2023-11-14" in text
    assert "8/9/12 of 500" in text
    assert "- docker, scale up: no port is free" in text
    assert "| worker killed | swarmd         | 1 " in text
    assert "| scale 6 to 3 | docker         | 1 " in text
    assert "| mesh    | 900/950/1000 " in text
    assert "| closes   | 2096, 0 lost " in text


def test_a_run_is_rendered(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "rows.jsonl").write_text("".join(json.dumps(row) + "\n" for row in ROWS))

    assert main([str(tmp_path), "--write", str(tmp_path / "copy.md")]) == 0

    assert capsys.readouterr().out.startswith("# What an update loses")
    assert (tmp_path / "RESULTS.md").read_text() in (tmp_path / "copy.md").read_text()
    assert "Requests lost" in (tmp_path / "results.html").read_text()


def test_results_that_a_run_did_not_measure_stay_in_place(tmp_path: Path) -> None:
    (tmp_path / "rows.jsonl").write_text("".join(json.dumps(row) + "\n" for row in ROWS if row["table"] == "costs"))
    page = tmp_path / "page.md"
    page.write_text(
        "# Old\n\n## The correctness matrix\n\nkept\n\n## Time and resource usage\n\nold\n\n## Another\n\nkept\n"
    )

    assert main([str(tmp_path), "--write", str(page)]) == 0

    beginning, matrix, cost, another, setup = page.read_text().split("\n## ")
    assert beginning == "# Old\n"
    assert setup.startswith("What an update loses")
    assert (matrix, another) == ("The correctness matrix\n\nkept\n", "Another\n\nkept\n")
    assert "| boot " in cost


def test_a_folder_without_a_run_is_one_line(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main([str(tmp_path)]) == 1
    assert capsys.readouterr().err.startswith(f"no results of a run in {tmp_path}: ")


def test_a_route_to_a_port_is_a_line() -> None:
    docker = {**PORT, "engine": "docker", "way": "host port", "rate": [800.0]}

    assert ports_table([*ROWS, docker]) == [
        {"route": "mesh", "requests per s": "900/950/1000", **TAIL_AND_CPU},
        {"route": "host port, Docker's swarm mode", "requests per s": "800", **TAIL_AND_CPU},
    ]


def test_a_server_is_a_line_with_all_connection_modes() -> None:
    reused = {**SHARED, "way": "reuse=safe", "answered": 3009, "lost": 170}

    assert shared_table([*ROWS, reused, {**reused, "answered": 3001, "lost": 0}]) == [
        {"server": "closes", "own connections": "2096, 0 lost", "reuse=safe": "3001/3005/3009, 0/85/170 lost"}
    ]


def test_the_page_names_the_docker_version_of_its_rows(tmp_path: Path) -> None:
    ResultLog(tmp_path, {"orchestrator": "28.5.2+dfsg4"}.__getitem__).add("matrix", CELL)

    results = collected(read_rows(tmp_path), "make bench", 0.0)

    jsonschema.validate(results, json.loads(SCHEMA_FILE.read_text()))
    assert ", Docker 28.5.2, " in markdown(results).splitlines()[2]
