"""From a statement log to the verdict, without a server."""

from __future__ import annotations

import dataclasses
from pathlib import Path
from typing import Any

import pytest
from msgspec import structs

from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.phases import split_into_phases
from pytest_swarm.audits.collection import Audits
from pytest_swarm.audits.known_problems import accept
from pytest_swarm.audits.release import ReleaseAudit
from pytest_swarm.audits.statements import FailedStatement, StatementsAudit
from pytest_swarm.cluster.statement_lines import without_statements
from pytest_swarm.database.audit import SchemaAudit, SchemaChange
from pytest_swarm.database.comparison import Column, Table
from pytest_swarm.database.sql.judge import Baseline
from pytest_swarm.database.sql.log_formats import END, Entry, mysql_entries, postgres_entries
from pytest_swarm.database.sql.samples import Samples, updates_of_a_row
from pytest_swarm.database.sql.scripts import Error
from pytest_swarm.database.sql.shapes import statements_in
from pytest_swarm.load.settings import LoadSettings
from pytest_swarm.measure.result import ChangeOutcome, MeasureConfig, Observation, evaluate
from pytest_swarm.runtime.messages import KEYWORDS
from pytest_swarm.verdict.conclusion import verdict_of
from pytest_swarm.verdict.model import Conclusion, Problem, Safety, Step, Word

TABLES = {name: Table({"a": Column("text", True, False, 1)}) for name in ("t", "u")}
DROPPED = SchemaChange(kind="column-dropped", service="db", database="shop", table="t", column="a")
WORKING = StatementsAudit(judged=5, tables=4, tables_written=1, is_replayed=True, is_migrated=True)


def sampled(*queries: str, database: str = "test", host: str = "tests") -> Samples:
    samples = Samples("postgres", {"shop": TABLES})
    samples.read((Entry("1", host, database, each) for each in queries), lambda host: host == "worker")
    return samples


def replayed(*queries: str) -> list[str]:
    return ["; ".join(one.text for one in each) for each in sampled(*queries).trials()]


def baseline(*queries: str) -> Baseline:
    return Baseline("db", "shop", "postgres", TABLES, sampled(*queries).trials(), {})


def verdict(audits: Audits) -> tuple[Conclusion, list[Problem]]:
    ledger = balance((), (), split_into_phases(0, 1, ()), 0, strict_versions=False)
    observed = Observation(LoadSettings(), ledger, (), None, audits=structs.replace(audits, release=ReleaseAudit()))
    return verdict_of(evaluate(observed, MeasureConfig("s", Path(), Budget({"lost": 0})), ChangeOutcome()), KEYWORDS)


@pytest.mark.parametrize(
    ("syntax", "query", "shapes"),
    [
        ("postgres", r"""SELECT "a'1", t2.b, 'x;\', E'\'y', $q$z;$q$ /* s */""", ["""SELECT "a'1", t2.b, ?, E?, ?"""]),
        ("postgres", "SELECT -1.5 WHERE a IN (1, 2);COMMIT -- s", ["SELECT ? WHERE a IN (?)", "COMMIT"]),
        ("mysql", r"""SELECT `a;`, "s", 'x\'y', 0xFF # s""", ["SELECT `a;`, ?, ?, ?"]),
        ("ansi", """SELECT "a", 'cut""", ['SELECT "a", ?']),
    ],
)
def test_a_shape_has_no_values(syntax: str, query: str, shapes: list[str]) -> None:
    assert [each.shape.text for each in statements_in(query, syntax)] == shapes


def test_parameters_join_the_statement_of_their_session() -> None:
    log = (
        "T [1] {sql h,d} LOG:  execute s1: SELECT $1,\n\t$2, '$1'\n"
        "T [2] {sql h,d} LOG:  statement: BEGIN\n"
        "T [1] {sql h,d} DETAIL:  Parameters: $1 = 'a'', $2 = ''b', $2 = NULL\n"
        f"T [3] {{sql h,d}} LOG:  statement: SELECT '{END}'\n"
    ).encode()
    _, entry = postgres_entries(bytes([each]) for each in log)
    (statement,) = statements_in(entry.query, "postgres", entry.parameters)
    assert statement.text == "SELECT 'a'', $2 = ''b',\nNULL, '$1'"
    assert statement.shape.text == "SELECT ?, NULL, ?"
    with pytest.raises(EOFError):
        list(postgres_entries([log[:-20]]))


def test_the_general_log_has_hosts_databases_and_bytes() -> None:
    log = f"7\t[u] @  [h]\tConnect\tu@h on shop using TCP/IP\n7\tu[u] @  [h]\tExecute\tSELECT\\n'\\\\xFF'\n{END}\n"
    assert list(mysql_entries([log.encode()])) == [Entry("7", "h", "shop", "SELECT\n'\udcff'")]
    # In a bound string, MariaDB puts another backslash before an invalid byte.
    assert next(mysql_entries([b"7\t[h]\tExecute\t" + rb"'\\\\xFF'"])).query == "'\\\udcff'"


def test_saved_logs_keep_errors_but_no_statement() -> None:
    lines = ["Z secret", "Z \tsecret", "Z [1] {sql h,d} DETAIL:  parameters: secret", "Z \tsecret"]
    lines += ["Z [1] {sql h,d} ERROR:  broken", "Z \tbadly", "Z [1] LOG:  ready"]
    assert without_statements(lines) == ["Z [1] ERROR:  broken", "Z \tbadly", "Z [1] LOG:  ready"]


def test_migrations_and_cleanups_are_left_out_wherever_they_run() -> None:
    migrate = ["SELECT * FROM alembic_version", "CREATE TABLE t ()", "UPDATE t SET a = old"]
    migrate += ["UPDATE alembic_version SET v = 2"]
    own = ["SELECT a FROM t", "INSERT INTO account_migrations VALUES (1)"]
    assert replayed(*migrate, own[0], "DROP TABLE t", *migrate, own[1], "DELETE FROM u", "SELECT setval('s', 1)") == own
    assert replayed("CREATE TABLE t ()", "UPDATE t SET a = old", "ALTER TABLE t ADD b int", own[0]) == own[:1]


def test_a_rare_value_is_among_the_samples() -> None:
    values = [*range(100, 300), 99999, -50, 0, "NULL", *range(300, 500)]
    kept = [each.split()[-1] for each in replayed(*(f"UPDATE t SET a = {each}" for each in values))]
    assert {"99999", "-50", "0", "NULL"} <= set(kept)
    assert len(kept) < 20


def test_many_reads_leave_room_for_the_writes_and_a_limit_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pytest_swarm.database.sql.samples._MAX_BYTES_FOR_READS", 0)
    queries = [each.format(n) for each in ("SELECT a FROM t WHERE a = {}", "UPDATE t SET a = {}") for n in (1, 2)]
    assert replayed(*queries) == [queries[0], *queries[2:]]

    monkeypatch.setattr("pytest_swarm.database.sql.samples._MAX_BYTES_FOR_WRITES", 0)
    assert sampled(*queries).omitted == {"the tests wrote too many different values": 1}


def test_the_rows_of_a_copy_are_reported_as_omitted() -> None:
    assert sampled("COPY t (a) FROM STDIN", "COPY t (a) TO STDOUT").omitted == {"the log lacks the rows of COPY": 1}


def test_a_table_may_be_named_like_a_function_that_waits() -> None:
    assert replayed(row := "INSERT INTO sleep_logs (a) VALUES (1)", "SELECT sleep(9)", "SELECT pg_sleep(9)") == [row]


def test_a_statement_that_fails_on_the_old_schema_still_uses_its_columns() -> None:
    old = dataclasses.replace(baseline("SELECT a FROM t"), errors={(0, 0): Error("42804", "42804", "wrong type")})
    assert old.use_of(DROPPED, TABLES).statements == 1


def test_only_rows_that_were_together_are_replayed_together() -> None:
    row = "INSERT INTO t VALUES (1)"
    assert replayed(row, row) == [row, f"{row}; {row}"]
    assert replayed(row, "ROLLBACK", row, "TRUNCATE t", row) == [row]


def test_only_an_update_of_constants_loses_its_condition() -> None:
    old = baseline("INSERT INTO t VALUES (1)", "UPDATE t SET a = ' WHERE ' WHERE b", "UPDATE t SET a = a - 1 WHERE b")
    assert [each[1].text for each in updates_of_a_row(old.working(), "postgres")] == ["UPDATE t SET a = ' WHERE ' "]


def test_the_schema_of_a_single_test_is_dropped_from_names() -> None:
    assert replayed('SELECT "w1".t.a FROM "w1".t JOIN public.u') == ["SELECT t.a FROM t JOIN public.u"]


def test_a_worker_is_no_test() -> None:
    assert sampled("SELECT a FROM t", host="worker").sent == 0


def test_writes_to_the_applications_database_are_noticed() -> None:
    assert sampled("TRUNCATE t", database="shop").has_changed_data
    assert sampled('DROP DATABASE IF EXISTS "shop"').has_changed_data
    assert not sampled("SELECT 1", "CREATE DATABASE test", database="shop").has_changed_data


@pytest.mark.parametrize(
    ("error", "shown"),
    [
        ('invalid input syntax for type integer: "hunter2" x"', "invalid input syntax for type integer: ?"),
        ("Incorrect integer value: 'hunt' er...' for column 'a'", "Incorrect integer value: ? for column 'a'"),
        ("hunter2 is not allowed", "? is not allowed"),
        ("Field 'a' doesn't have a default value", "Field 'a' doesn't have a default value"),
    ],
)
def test_an_error_shows_names_but_no_values(error: str, shown: str) -> None:
    old = baseline("INSERT INTO t VALUES ('hunter2')")
    (failure,) = old.failures({(0, 0): Error("1", "22000", error)}, TABLES, (), {})
    assert (failure.statement, failure.error) == ("INSERT INTO t VALUES (?)", shown)


def test_use_is_counted_by_column() -> None:
    other = baseline("SELECT u.a, count(*) FROM t JOIN u").use_of(DROPPED, TABLES)
    assert str(other) == "no statement of the old tests used it"
    assert "SELECT *" in baseline("SELECT t.* FROM t").use_of(DROPPED, TABLES).reason
    assert baseline("SELECT a FROM t", "UPDATE t SET a = 1").use_of(DROPPED, TABLES).statements == 2


def test_a_pass_states_its_limit() -> None:
    conclusion, _ = verdict(Audits(statements=WORKING))
    assert conclusion.result is Word.PASSED
    assert conclusion.safety == {Step.ROLLOUT: Safety.PARTLY_TESTED, Step.ROLLBACK: Safety.NOT_TESTED}
    assert "only the old code on the new schema" in conclusion.notes[0]


@pytest.mark.parametrize(
    "lack",
    [
        {"judged": 0},
        {"rejected": 6},
        {"is_migrated": False},
        {"unused_databases": ("db/other",)},
        {"unreadable": {"db": "it stopped"}},
        {"tests": 10, "tests_passed": 4},
        {"tests_failure": "it exited with 1"},
    ],
)
def test_a_pass_needs_evidence(lack: dict[str, Any]) -> None:
    assert verdict(Audits(statements=structs.replace(WORKING, **lack)))[0].result is Word.UNPROVEN


def test_a_failing_statement_fails_the_release_unless_it_is_accepted() -> None:
    failure = FailedStatement(service="db", statement="SELECT a FROM t", error="no column a", change=DROPPED)
    audits = Audits(statements=structs.replace(WORKING, failures=(failure,)), schema=SchemaAudit(changes=(DROPPED,)))
    conclusion, (problem,) = verdict(audits)
    assert conclusion.result is Word.FAILED
    assert "drops t.a" in problem.title
    assert {"SELECT a FROM t", "db: no column a"} <= {each.text for each in problem.evidence}
    assert verdict(accept(audits, [failure.entry]))[0].safety[Step.ROLLOUT] is Safety.ACCEPTED
    assert verdict(accept(audits, [structs.replace(failure.entry, name="another")]))[0].result is Word.FAILED


LOOKUP = "INSERT INTO u VALUES (1)", "WITH x AS (SELECT a FROM u) INSERT INTO t VALUES ((SELECT a FROM x))"


def test_an_insert_also_runs_after_the_rows_that_it_looks_up() -> None:
    assert replayed(*LOOKUP) == [*LOOKUP, "; ".join(LOOKUP)]


@pytest.mark.parametrize(("index", "column", "count"), [(1, "a", 1), (1, "u_id", 0), (0, "a", 0)])
def test_after_those_rows_only_its_own_failure_counts(index: int, column: str, count: int) -> None:
    errors = {(2, index): Error("23502", "23502", f'null value in column "{column}" of relation "t"')}
    assert len(baseline(*LOOKUP).failures(errors, TABLES, [DROPPED], ())) == count
