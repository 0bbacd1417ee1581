"""The table of what changes lose behind each proxy: what was measured last of each, in its part of the page."""

from __future__ import annotations

from pathlib import Path

from tests.benchmarks.markdown import replace_section
from tests.benchmarks.watched import Row
from tests.cluster.proxies.page import CHANGES, TITLE, read_rows, section_of, write_rows

FIRST, SECOND, *_ = CHANGES


def row(lost: int, seconds: float = 9.0) -> Row:
    return Row(lost, 3000, 0.5, seconds, {"http-error-502": lost} if lost else {}, "2026-12-20", "Linux")


def test_a_change_that_is_measured_again_replaces_only_its_own_rows(tmp_path: Path) -> None:
    write_rows(tmp_path, "nginx", FIRST, "docker", [row(7)])
    write_rows(tmp_path, "traefik", SECOND, "docker", [row(5)])
    write_rows(tmp_path, "traefik", FIRST, "docker", [row(100)])
    write_rows(tmp_path, "traefik", FIRST, "orchestrator", [row(0)])
    write_rows(tmp_path, "traefik", FIRST, "docker", [row(0), row(30, seconds=12.0)])

    text = section_of(read_rows(tmp_path))

    lines = [[cell.strip() for cell in line.split("|")[1:-1]] for line in text.splitlines() if line.startswith("| ")]
    assert [line[:3] for line in lines[1:]] == [
        ["traefik", FIRST, "swarmd"],
        ["", "", "docker"],
        ["traefik", SECOND, "docker"],
        ["nginx", FIRST, "docker"],
    ]
    assert lines[2][3:] == ["30 of 6000: http-error-502", "1 of 2", "9/10/12", "0.50"]


def test_the_other_parts_of_the_page_stay() -> None:
    page = f"# Results\n\n## One\n\na\n\n## {TITLE}\n\nold\n\n## Two\n\nb\n"

    assert replace_section(page, TITLE, "new\n") == page.replace("old", "new")
    assert replace_section("# Results\n", TITLE, "new\n") == f"# Results\n\n## {TITLE}\n\nnew\n"
