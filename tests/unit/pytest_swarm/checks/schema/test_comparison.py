"""Which differences between two schemas can break the old version, and which of them an exception names."""

from __future__ import annotations

import dataclasses
from typing import Any

import pytest
from msgspec import structs

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.schema import SchemaAudit, SchemaChange, TableUse, changes_named_in
from pytest_swarm.analysis.audits.release.services import ServiceFailure, ServicesAudit
from pytest_swarm.analysis.causes.causes import Cause
from pytest_swarm.checks.schema.check_constraints import is_implied
from pytest_swarm.checks.schema.column_types import loses_characters, type_change
from pytest_swarm.checks.schema.comparison import breaking_changes
from pytest_swarm.stack.database.catalog import rows_of, snapshot_of
from pytest_swarm.verdict.problems import problems_of
from tests.unit.pytest_swarm import proofs
from tests.unit.pytest_swarm.verdicts import audited, conclusion_of, evidence, figures


def column(name: str, position: int, *, null: bool = True, default: bool = False, table: str = "posts") -> list[Any]:
    return ["column", "shop", table, name, "text", null, default, position, False]


def constraint(kind: str, *columns: str, name: str = "rule") -> list[Any]:
    return ["constraint", "shop", "posts", name, kind, list(columns), f"{kind} {columns}"]


ID, BODY, KEY = column("id", 1, null=False), column("body", 2), constraint("unique", "id")


@pytest.mark.parametrize(
    ("after", "kinds"),
    [
        ([ID, BODY, constraint("unique", "id", name="renamed")], []),
        ([ID, BODY, column("a", 3), constraint("unique", "a", "body"), constraint("other", "a")], []),
        ([ID, BODY, column("a", 3, null=False, default=True), constraint("check", "a")], []),
        ([ID, BODY, constraint("unique", "id", "body"), column("a", 1, null=False, table="likes")], []),
        ([], ["table-dropped"]),
        ([column("id", 1, null=False, table="notes"), column("body", 2, table="notes")], ["table-renamed"]),
        ([ID, column("text", 3)], ["column-dropped"]),
        ([ID, column("text", 2)], ["column-renamed"]),
        ([ID, column("body", 2, null=False, default=True)], ["column-made-required"]),
        ([ID, BODY, column("a", 3, null=False), constraint("unique", "a")], ["required-column-added"]),
        ([ID, BODY, column("a", 3, default=True), constraint("unique", "a")], ["constraint-added"]),
        ([ID, BODY, constraint("check", "body")], ["constraint-added"]),
    ],
)
def test_only_what_can_break_the_old_version_is_a_change(after: list[list[Any]], kinds: list[str]) -> None:
    changes = breaking_changes("db", snapshot_of([ID, BODY, KEY]), snapshot_of([*after, KEY] if ID in after else after))
    assert [each.kind for each in changes] == kinds


@pytest.mark.parametrize(
    ("after", "kinds"),
    [
        ([BODY, constraint("unique", "body", "id")], []),
        ([BODY, constraint("unique", "body")], ["unique-dropped", "constraint-added"]),
        ([], ["column-dropped"]),
    ],
)
def test_an_upsert_needs_its_unique_index(after: list[list[Any]], kinds: list[str]) -> None:
    before = snapshot_of([ID, BODY, constraint("unique", "id", "body")])
    assert [change.kind for change in breaking_changes("db", before, snapshot_of([ID, *after]))] == kinds


@pytest.mark.parametrize(
    ("added", "breaks"),
    [
        ([*column("scope", 3, default=True), "utf8mb4", "'all'"], False),
        ([*column("scope", 3, null=False, default=True), None, "0"], False),
        ([*column("scope", 3, default=True), None, "current_timestamp()"], True),
        ([*column("scope", 3, default=True), None, "CURRENT_TIMESTAMP"], True),
        ([*column("scope", 3), None, "NULL"], True),
        ([*column("scope", 3), None, None], True),
        (column("scope", 3, null=False, default=True), True),
    ],
    ids=["string", "number", "function", "time", "null in MariaDB", "null in MySQL", "PostgreSQL"],
)
def test_a_wider_key_is_harmless_only_in_mysql_and_with_a_constant(added: list[Any], breaks: bool) -> None:
    after = snapshot_of([ID, BODY, added, constraint("unique", "id", "scope")])
    changes = breaking_changes("db", snapshot_of([ID, BODY, KEY]), after)
    assert [change.kind for change in changes] == (["unique-dropped"] if breaks else [])


@pytest.mark.parametrize(
    ("narrow", "wide"),
    [
        ("integer", "bigint"),
        ("int(10) unsigned", "bigint(20)"),
        ("integer", "numeric"),
        ("decimal(8,2)", "decimal(12,3)"),
        ("character varying(20)", "character varying(21)"),
        ("character varying(255)[]", "text[]"),
        ("text", "longtext"),
        ("enum('a','b')", "enum('b','a','it''s')"),
        ("real", "double precision"),
        ("timestamp(6)", "datetime(6)"),
        ("enum('a')[]", "enum('a','b')[]"),
    ],
)
def test_a_type_may_grow_but_not_shrink(narrow: str, wide: str) -> None:
    assert (type_change(narrow, wide), type_change(wide, narrow)) == (None, "type-narrowed")


@pytest.mark.parametrize(
    ("kind", "definition", "breaks"),
    [
        ("check", "CHECK ((a IS NOT NULL))", True),
        ("check", "CHECK ((a > 0))", False),
        ("unique", "UNIQUE (a) NULLS NOT DISTINCT", True),
    ],
)
def test_a_new_column_may_reject_the_null_of_the_old_version(kind: str, definition: str, breaks: bool) -> None:
    after = [ID, column("a", 2), ["constraint", "shop", "posts", "rule", kind, ["a"], definition]]

    assert any(breaking_changes("db", snapshot_of([ID]), snapshot_of(after))) == breaks


def test_another_kind_of_type_is_a_change_and_a_display_width_is_none() -> None:
    assert type_change("text", "uuid") == type_change("integer", "integer[]") == "type-changed"
    assert type_change("int(11)", "int") is type_change("text", "character varying") is None


def change(kind: Any, table: str, **fields: Any) -> SchemaChange:
    return SchemaChange(kind=kind, service="db", database="shop", table=table, **fields)


CHANGES = (
    change("column-dropped", "posts", column="body"),
    change("column-dropped", "notes", column="body"),
    change("column-dropped", "notes", column="value"),
    change("table-dropped", "audit.drafts"),
    change("constraint-added", "tags", constraint="one_label"),
)


@pytest.mark.parametrize(
    ("line", "named"),
    [
        ("column posts.body does not exist", [0]),
        ("Unknown column 'body' in 'field list'", [0, 1]),
        ('null value in column "other" of relation "notes"', []),
        ('relation "drafts" does not exist', [3]),
        ('duplicate key value violates unique constraint "one_label"', [4]),
        ("the request body is too large", []),
    ],
)
def test_an_exception_selects_the_changes_that_it_names(line: str, named: list[int]) -> None:
    assert changes_named_in(CHANGES, line) == tuple(CHANGES[index] for index in named)


def test_a_change_is_a_warning_unless_it_explains_an_exception() -> None:
    line = 'relation "drafts" does not exist'
    audit = SchemaAudit(compared=("db",), changes=CHANGES[2:4]).explaining([line])
    crash = ServiceFailure(service="web", version="shop:1", how="crashed", when="", tasks=1, status="", line=line)
    run = audited(Audits(schema=audit, services=ServicesAudit(watched=("web",), failures=(crash,))))

    assert [evidence(each, "schema") for each in problems_of(run)] == [["table audit.drafts was dropped"]]
    assert conclusion_of(run).warnings == ("a schema change can break the old version: column notes.value was dropped",)
    assert (figures(Audits(schema=audit)), problems_of(audited(Audits(schema=audit)))) == (
        {"schema_changes": 2, "rows_lost": 0},
        [],
    )
    assert figures(Audits(schema=SchemaAudit(not_compared={"db": "denied"}))) == {}


@pytest.mark.parametrize(("emptied", "warnings"), [("shop_db", 0), ("shop_redis", 1)])
def test_a_database_on_an_empty_volume_has_dropped_no_table(emptied: str, warnings: int) -> None:
    run = audited(Audits(schema=SchemaAudit(compared=("db",), changes=CHANGES[3:4])))
    cause = proofs.found(Cause.EMPTY_VOLUME, 0, (), "", full_name=emptied)

    assert len(conclusion_of(dataclasses.replace(run, inferred=(cause,))).warnings) == warnings


def test_incomplete_output_is_not_taken_for_dropped_tables() -> None:
    assert rows_of('["a"]\n["end"]\n') == [["a"]]
    assert rows_of('["a"]\n') is rows_of("") is None


def test_a_line_says_how_the_table_was_used_unless_an_exception_contradicts_the_statistics() -> None:
    unused = [structs.replace(each, use=TableUse(read=False, written=False)) for each in CHANGES[:3]]

    audit = SchemaAudit(changes=tuple(unused)).explaining(["column notes.value does not exist"])

    lines = conclusion_of(audited(Audits(schema=audit))).warnings

    assert [line.partition("; ")[2] for line in lines] == [
        "",
        "not tested: the old version did not use this table",
        "whether the old version used this table is unknown: the statistics omit statements that fail",
    ]


@pytest.mark.parametrize(
    ("strict", "loose"),
    [
        ("CHECK (`a` in (_utf8mb4\\'x\\'))", "CHECK (`a` in (_utf8mb4\\'y\\',_utf8mb4\\'x\\'))"),
        ("CHECK ((a = 'x'::text))", "CHECK (((a)::text = ANY ((ARRAY['x'::character varying, 'y'])::text[])))"),
        ("CHECK ((price > 0))", "CHECK ((price >= 0))"),
        ("CHECK ((length(a) <= 10))", "CHECK ((length((a)::text) < 20))"),
    ],
)
def test_a_check_may_be_loosened_but_not_tightened(strict: str, loose: str) -> None:
    assert (is_implied(loose, strict), is_implied(strict, loose)) == (True, False)


def test_a_check_of_something_else_is_not_implied() -> None:
    assert not is_implied("CHECK (b > 0)", "CHECK (a > 1)")
    assert not is_implied("CHECK (a < 5)", "CHECK (a > 1)")
    assert not is_implied("CHECK (a in (1, 2) and b > 0)", "CHECK (a in (1))")


@pytest.mark.parametrize(("small", "large"), [("ascii", "latin1"), ("latin1", "utf8mb3"), ("utf8", "utf8mb4")])
def test_a_character_set_may_grow_but_not_shrink(small: str, large: str) -> None:
    assert (loses_characters(small, large), loses_characters(large, small)) == (False, True)
