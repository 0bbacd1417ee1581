"""From a statement log to the verdict, without a server."""

from __future__ import annotations

import collections
import dataclasses
from pathlib import Path
from typing import Any

import pytest
from msgspec import structs

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.release import ReleaseAudit
from pytest_swarm.analysis.audits.release.schema import SchemaAudit, SchemaChange
from pytest_swarm.analysis.audits.release.statements import ON_ROWS, FailedStatement, StatementsAudit
from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.analysis.phases import split_into_phases
from pytest_swarm.checks.release.schedules.side_by_side.explainers.known_problems import accept
from pytest_swarm.checks.statements.fullest import until_fullest
from pytest_swarm.checks.statements.judge import SqlBaseline, implied_schemas
from pytest_swarm.checks.statements.log_formats import END, LoggedQuery, mysql_entries, postgres_entries
from pytest_swarm.checks.statements.recording import SqlRecording
from pytest_swarm.checks.statements.scripts import NO_ROW, Error, Script
from pytest_swarm.checks.statements.shapes import Shape, statements_in
from pytest_swarm.cluster.logs.log_lines import without_statements
from pytest_swarm.measure.result import ChangeOutcome, MeasureConfig, Observation, Result, evaluate
from pytest_swarm.runtime.messages import KEYWORDS
from pytest_swarm.stack.database.snapshot import Column, Table
from pytest_swarm.verdict.conclusion import verdict_of
from pytest_swarm.verdict.model import Conclusion, Problem, Safety, Step, Word
from tests.unit.pytest_swarm.rollouts import EXPLAINERS

TABLES = {name: Table({"a": Column("text", True, False, 1)}) for name in ("t", "u")}
DROPPED = SchemaChange(kind="column-dropped", service="db", database="shop", table="t", column="a")
WORKING = StatementsAudit(judged=5, tables=4, tables_written=1, is_replayed=True, is_migrated=True)


def recorded(*queries: str, database: str = "test", host: str = "tests") -> SqlRecording:
    """A query may begin with its session, as in `2> BEGIN`."""
    recording = SqlRecording("postgres", {"shop": TABLES})
    parts = (query.rpartition("> ") for query in queries)
    recording.read(
        (LoggedQuery(session, host, database, text) for session, _, text in parts), lambda host: host == "worker"
    )
    return recording


def replayed(*queries: str) -> list[str]:
    return [step.text for *_, steps in recorded(*queries).transactions() for step in steps if step.is_judged]


def baseline(*queries: str) -> SqlBaseline:
    shapes = (step.shape for *_, steps in recorded(*queries).transactions() for step in steps)
    return SqlBaseline("db", "shop", TABLES, collections.Counter(shapes), {})


def result_of(audits: Audits) -> Result:
    ledger = balance((), (), split_into_phases(0, 1, ()), 0, strict_versions=False)
    observed = Observation(LoadSettings(), ledger, (), None, audits=structs.replace(audits, release=ReleaseAudit()))
    config = MeasureConfig("s", Path(), Budget({"lost": 0}), explainers=EXPLAINERS)
    return evaluate(observed, config, ChangeOutcome())


def verdict(audits: Audits) -> tuple[Conclusion, list[Problem]]:
    return verdict_of(result_of(audits), KEYWORDS)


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
    assert list(mysql_entries([log.encode()])) == [LoggedQuery("7", "h", "shop", "SELECT\n'\udcff'")]
    # In a bound string, MariaDB puts another backslash before an invalid byte.
    assert next(mysql_entries([b"7\t[h]\tExecute\t" + rb"'\\\\xFF'"])).query == "'\\\udcff'"


def test_saved_logs_keep_errors_but_no_statement() -> None:
    lines = ["Z secret", "Z \tsecret", "Z [1] {sql h,d} DETAIL:  parameters: secret", "Z \tsecret"]
    lines += ["Z [1] {sql h,d} ERROR:  broken", "Z \tbadly", "Z [1] LOG:  ready"]
    assert without_statements(lines) == ["Z [1] ERROR:  broken", "Z \tbadly", "Z [1] LOG:  ready"]


def test_migrations_are_left_out_wherever_they_run() -> None:
    migrate = ["SELECT * FROM alembic_version", "CREATE TABLE t ()", "UPDATE t SET a = old"]
    migrate += ["UPDATE alembic_version SET v = 2"]
    own = ["SELECT a FROM t", "INSERT INTO account_migrations VALUES (1)"]
    assert replayed(*migrate, own[0], "DROP TABLE t", *migrate, own[1], "SELECT setval('s', 1)") == own
    assert replayed("CREATE TABLE t ()", "UPDATE t SET a = old", "ALTER TABLE t ADD b int", own[0]) == own[:1]


@pytest.mark.parametrize(
    "first", ["DROP SCHEMA public CASCADE", "DROP TABLE t", "CREATE TABLE alembic_version (v int)"]
)
def test_each_test_is_judged_on_a_new_copy_if_the_suite_migrates_before_it(first: str) -> None:
    test = [first, "CREATE TABLE t ()", "INSERT INTO alembic_version VALUES (1)", "SELECT a FROM t"]
    assert replayed(*test, *test) == test[-1:] * 2
    assert len({copy for copy, *_ in recorded(*test, *test).transactions()}) == 2


def test_transactions_are_replayed_whole_in_the_order_of_their_ends() -> None:
    queries = [
        "1> BEGIN",
        "1> SELECT 1",
        "2> SELECT 2",
        "3> SET autocommit=0",
        "3> SELECT 3",
        "1> COMMIT",
        "3> SELECT 4",
    ]
    assert replayed(*queries) == ["SELECT 2", "SET autocommit=0", "SELECT 1", "COMMIT", "SELECT 3", "SELECT 4"]


def test_a_session_gets_its_own_settings_back() -> None:
    recording = recorded("1> SET search_path TO s", "2> SELECT 2", "1> SELECT 1", "1> SELECT 1")
    script = b"".join(Script("postgres").chunks(recording.transactions())).decode()
    _, _, second, first = script.split("RESET ALL")
    setting = b"SET search_path TO s".hex()
    assert (second.count(setting), first.count(setting)) == (0, 1)


def test_an_incomplete_replay_is_no_result() -> None:
    with pytest.raises(ValueError, match="ended early"):
        Script("postgres").errors_in("")


def test_a_schema_is_implied_only_by_a_table_that_no_other_has() -> None:
    shapes = [Shape("SELECT a FROM users JOIN orders JOIN archive.old")]
    assert implied_schemas(shapes, ["auth.users", "shop.users", "shop.orders", "archive.old"]) == ["shop"]


def test_whatever_is_not_replayed_is_counted() -> None:
    own = ["INSERT INTO sleep (a) VALUES (1)", "CREATE TEMP TABLE r AS SELECT a FROM t", "REFRESH MATERIALIZED VIEW v"]
    own += ["SET statement_timeout = 0"]
    others = ["SELECT pg_sleep(9)", "SET GLOBAL general_log = 0", "KILL 5", "COPY t (a) FROM STDIN", "SHOW ALL"]
    recording = recorded(*own, *others)
    assert replayed(*own, *others) == [*own, "SELECT a FROM t"]
    assert recording.of_setup == 1
    assert recording.omitted == {
        "they wait, or affect the whole server": 2,
        "they begin with KILL": 1,
        "the log lacks the rows of COPY": 1,
    }


def test_the_migration_gets_the_rows_of_one_moment() -> None:
    row = "INSERT INTO t VALUES ({})".format
    recording = recorded(row(1), "TRUNCATE t", row(2), "BEGIN", row(3), "SELECT a FROM t", row(4), "ROLLBACK", row(5))
    steps = [step for *_, steps in until_fullest(recording.transactions, {"t"}, ()) for step in steps]
    assert [step.text for step in steps] == [row(2), row(3), row(4), "COMMIT"]


def test_the_migration_gets_no_rows_that_follow_a_failed_insert() -> None:
    row = "INSERT INTO t VALUES ({})".format
    orphans = ["BEGIN", "INSERT INTO u (gone) VALUES (1)", row(1), row(2), "ROLLBACK"]
    recording = recorded("BEGIN", row(3), "ROLLBACK", *orphans)
    failed = {(2, Shape("INSERT INTO u (gone) VALUES (?)"))}
    steps = [step for *_, steps in until_fullest(recording.transactions, {"t"}, failed) for step in steps]
    assert [step.text for step in steps] == [row(3), "COMMIT"]


def test_only_an_error_that_the_old_schema_lacks_counts() -> None:
    old = baseline("INSERT INTO t VALUES (1)", "INSERT INTO t VALUES (1)")
    (shape,) = old.counts
    duplicate = Error("23505", "duplicate key")
    old = dataclasses.replace(old, errors={(1, shape): duplicate})
    assert not old.failures({(1, shape): duplicate}, TABLES, ())
    assert not old.failures({(0, shape): Error("34000", "no such cursor")}, TABLES, ())
    assert old.failures({(0, shape): duplicate}, TABLES, ())
    assert old.failures({(1, shape): Error("23502", "null value")}, TABLES, ())


@pytest.mark.parametrize(("error", "reason"), [(Error("42804", "wrong type"), False), (Error("02000", NO_ROW), True)])
def test_a_statement_without_effect_still_uses_its_columns(error: Error, reason: bool) -> None:
    old = baseline("SELECT 1 FROM t", "UPDATE t SET a = 1")
    old = dataclasses.replace(old, errors={(1, Shape("UPDATE t SET a = ?")): error})
    use = old.use_of(DROPPED, TABLES)
    assert (use.statements, "met no row" in use.reason) == (1, reason)


def test_the_schema_of_a_single_test_is_dropped_from_names() -> None:
    assert replayed('SELECT "w1".t.a FROM "w1".t JOIN public.u') == ["SELECT t.a FROM t JOIN public.u"]


def test_a_worker_is_no_test() -> None:
    assert recorded("SELECT a FROM t", host="worker").sent == 0


def test_writes_to_the_applications_database_are_noticed() -> None:
    assert recorded("TRUNCATE t", database="shop").has_changed_data
    assert recorded('DROP DATABASE IF EXISTS "shop"').has_changed_data
    assert not recorded("SELECT 1", "CREATE DATABASE test", database="shop").has_changed_data


@pytest.mark.parametrize(
    ("error", "shown"),
    [
        ('invalid input syntax for type integer: "hunter2" x"', "invalid input syntax for type integer: ?"),
        ("Incorrect integer value: 'hunt' er...' for column 'a'", "Incorrect integer value: ? for column 'a'"),
        ("Duplicate entry 'é-😀 7' for key 'a'", "Duplicate entry ? for key 'a'"),
        ("cannot update seeded finding of ann@example.com", "cannot update ? of ?"),
        ("hunter2 is not allowed", "? is not allowed"),
        ("Field 'a' doesn't have a default value", "Field 'a' doesn't have a default value"),
    ],
)
def test_an_error_shows_names_but_no_values(error: str, shown: str) -> None:
    old = baseline("INSERT INTO t VALUES ('hunter2')")
    (failure,) = old.failures({(0, *old.counts): Error("22000", error)}, TABLES, ())
    assert (failure.statement, failure.error) == ("INSERT INTO t VALUES (?)", shown)


def test_use_is_counted_by_column() -> None:
    other = baseline("SELECT u.a, count(*) FROM t JOIN u").use_of(DROPPED, TABLES)
    assert str(other) == "no statement of the old tests used it"
    assert "SELECT *" in baseline("SELECT t.* FROM t").use_of(DROPPED, TABLES).reason
    assert baseline("SELECT a FROM t", "UPDATE t SET a = 1").use_of(DROPPED, TABLES).statements == 2


def test_only_an_upsert_uses_a_dropped_unique_index() -> None:
    dropped = structs.replace(DROPPED, kind="unique-dropped", column="", constraint="t_a_key")
    plain = ["SELECT a FROM t", "INSERT INTO t VALUES (1)", "INSERT INTO u VALUES (1) ON CONFLICT (a) DO NOTHING"]
    upserts = ["INSERT INTO t VALUES (1) ON CONFLICT (a) DO NOTHING", "REPLACE INTO t VALUES (1)"]
    assert baseline(*plain).use_of(dropped, TABLES).statements == 0
    assert baseline(*plain, *upserts).use_of(dropped, TABLES).statements == 2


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


def test_a_migration_that_fails_on_rows_fails_the_release() -> None:
    failure = FailedStatement(service="db", statement=ON_ROWS, error="invalid input")
    conclusion, (problem,) = verdict(Audits(statements=structs.replace(WORKING, failures=(failure,))))
    assert conclusion.result is Word.FAILED
    assert problem.title.startswith("The migration fails on the rows")


def test_the_verdict_says_what_was_not_tested() -> None:
    audit = structs.replace(WORKING, sent=9, of_setup=2, omitted={"why": 1}, migrated_rows={"t": 0, "u": 3})
    conclusion, _ = verdict(Audits(statements=audit))
    assert "Left out 3 of 9 statements" in conclusion.totals
    assert any("met no row in t," in warning for warning in conclusion.warnings)


def test_a_write_that_met_no_row_is_counted_as_not_tested() -> None:
    audits = Audits(statements=structs.replace(WORKING, without_rows=2))
    conclusion, _ = verdict(audits)
    for line in (result_of(audits).verdict(), conclusion.totals):
        assert "not tested: 2 of 5" in line.lower()
    assert "works" not in result_of(audits).verdict()
    assert conclusion.safety[Step.ROLLOUT] is Safety.PARTLY_TESTED
    assert "not tested" not in verdict(Audits(statements=WORKING))[0].totals.lower()


def test_a_failed_suite_without_a_report_is_asked_for_one() -> None:
    _, problems = verdict(Audits(statements=structs.replace(WORKING, tests_failure="it exited with 1")))
    assert "$JUNIT_XML" in str(problems)
