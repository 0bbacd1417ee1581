"""The page of what both engines lose on a kernel with IPVS."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import jsonschema
import pytest

from tests.benchmarks.mesh import page
from tests.benchmarks.mesh.guest import KERNEL
from tests.benchmarks.result_log import FILE_NAME
from tests.benchmarks.results import SCHEMA_FILE, collected

LATE = "a new task got requests before it listened"


def row(engine: str, lost: int) -> dict[str, Any]:
    classes = {"refused": lost}
    figures = {"sent": 500, "answered": 500 - lost, "lost": lost, "classes": classes, "gap": 1, "p50": 1, "p99": 1}
    about = {"table": "article", "engine": engine, "mesh": True, "ended": 1.8e9, "load": 4.0, "note": "", "valid": True}
    return {**about, **figures, "change": 39.0, "causes": {LATE: lost} if lost else {}}


def test_a_part_that_is_measured_again_replaces_only_itself(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(page, "PAGE", tmp_path / "mesh.md")
    (tmp_path / "mesh.md").write_text("# Old\n\n## The article's run\n\nold\n\n## Planned changes\n\nkept\n")
    (tmp_path / "article").mkdir()
    (tmp_path / "article" / KERNEL).write_text("7.2.13-1\n")
    (tmp_path / "article" / "remark").write_text("It was quiet.\n")
    rows = [row("orchestrator", 0), *(row("docker", lost) for lost in (6, 1, 2))]
    rows[2] |= {"valid": False, "note": "the load was too short"}
    rows[1]["lost"] += 10
    (tmp_path / "article" / FILE_NAME).write_text("".join(json.dumps(each) + "\n" for each in rows))

    page.main(tmp_path)

    text = (tmp_path / "mesh.md").read_text()
    ours, theirs = [[cell.strip() for cell in line.split("|")[1:-1]] for line in text.splitlines() if "|" in line][2:]
    assert ours == ["swarmd", "0", "500", "0", "-", "39", "4", "-"]
    assert theirs == ["docker", "6, 2", "500", "4", "1", "39", "4", f"9 because {LATE}"]
    assert "\n- docker, 1 of 3 runs: the load was too short\n" in text
    assert "\n- docker, 1 of 3 runs: more were lost between the first deploy and the update (10), and" in text
    assert "with Linux 7.2.13. It was quiet.\n" in text
    assert text.endswith("\n## Planned changes\n\nkept\n")
    assert "old" not in text
    jsonschema.validate(collected(rows, "make bench-mesh", 1.8e9), json.loads(SCHEMA_FILE.read_text()))
