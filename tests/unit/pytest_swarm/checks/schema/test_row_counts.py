"""Which tables a migration has rewritten."""

from __future__ import annotations

import pytest

from pytest_swarm.analysis.audits.release.schema import RewrittenTable, SchemaAudit
from pytest_swarm.checks.schema.row_counts import counts_of, rewritten_tables


@pytest.mark.parametrize(
    ("rows", "files", "layout", "is_rewritten"),
    [
        pytest.param((5, 5), (1, 1, 2), "bigint", True, id="new type"),
        pytest.param((0, 0), (1, 1, 2), "bigint", True, id="new type without rows"),
        pytest.param((None, None), (1, 1, 2), "bigint", True, id="new type with hidden rows"),
        pytest.param((5, 6), (1, 1, 2), "int", True, id="clustered"),
        pytest.param((5, 5), (1, 1, 1), "int text", False, id="new column"),
        pytest.param((5, 1), (1, 1, 2), "int", False, id="truncated"),
        pytest.param((0, 0), (1, 1, 2), "int", False, id="truncated without rows"),
        pytest.param((5, 0), (1, 1, 2), "bigint", False, id="emptied first"),
        pytest.param((5, 5), (1, 2, 3), "int", False, id="refilled all the time"),
    ],
)
def test_a_new_file_is_a_rewrite_unless_the_table_was_truncated(
    rows: tuple[int, int], files: tuple[int, ...], layout: str, is_rewritten: bool
) -> None:
    before = [counts_of([("app", "old", ["id"], rows[0], [(7, file, "int")])]) for file in files[:2]]
    after = counts_of([("app", "new", ["id"], rows[1], [(7, files[2], layout)])])
    assert [each.table for each in rewritten_tables("db", before, after)] == ["new"] * is_rewritten


@pytest.mark.parametrize(("names", "text"), [("a", "the table a"), ("abcdefg", "the tables a, b, c, d, e, and 2 more")])
def test_all_rewritten_tables_share_one_warning(names: str, text: str) -> None:
    tables = tuple(RewrittenTable(service="db", database="app", table=name) for name in names)
    (finding,) = SchemaAudit(rewritten_tables=tables).findings()
    assert f"the migration rewrites {text} under an exclusive lock" in str(finding)
