"""Releases in SQL that all three kinds of database run, and the rows that each loses."""

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.schema.row_history import Reading, stranded_rows, vanished_rows

DIGITS = "(SELECT 0 AS d UNION ALL " + " UNION ALL ".join(f"SELECT {digit}" for digit in range(1, 10)) + ")"
THOUSAND = f"(SELECT a.d + 10 * b.d + 100 * c.d AS n FROM {DIGITS} a, {DIGITS} b, {DIGITS} c) numbers"
NAMES = ("users", "people", "events", "jobs", "tags", "version", "sessions", "roles")
COLUMNS = "(id int PRIMARY KEY, name varchar(40), age int)"
TABLES = f"""
CREATE TABLE users {COLUMNS};
INSERT INTO users SELECT n, 'secret-name', n FROM {THOUSAND} WHERE n < 20;
CREATE TABLE events (day int, id int, size int, PRIMARY KEY (id, day));
INSERT INTO events SELECT 1, n, n FROM {THOUSAND};
CREATE TABLE jobs (id int PRIMARY KEY);
INSERT INTO jobs VALUES (1), (2), (3);
CREATE TABLE tags (name varchar(9));
INSERT INTO tags VALUES ('a'), ('b');
CREATE TABLE version (name varchar(9) PRIMARY KEY);
INSERT INTO version VALUES ('v1')
"""
RETYPED = (
    "CREATE TABLE people (day int, id varchar(9), size int, PRIMARY KEY (id, day));"
    "INSERT INTO people SELECT * FROM events; DROP TABLE events; ALTER TABLE people RENAME TO events"
)
COPY = f"CREATE TABLE people {COLUMNS}; INSERT INTO people SELECT * FROM users"
# Most of its columns equal those of the users with the same ids.
ROLES = (
    "CREATE TABLE roles (id int PRIMARY KEY, name varchar(40), age int, title varchar(9));"
    "INSERT INTO roles SELECT id, name, age, 'admin' FROM users"
)

# Each release has what the control does, what the update does, and the warnings.
RELEASES = {
    "emptied": ("", "DELETE FROM users", ["users went from 20 rows to 0"]),
    "one row": ("", "DELETE FROM users WHERE id = 3", ["users went from 20 rows to 19"]),
    "refilled with other keys": (
        "",
        f"DELETE FROM users; INSERT INTO users SELECT n + 100, 'x', n FROM {THOUSAND} WHERE n < 30",
        ["users has other rows in place of at least 20"],
    ),
    "refilled with equal rows by the load": (
        "UPDATE users SET age = id % 5",
        f"DELETE FROM users; INSERT INTO users SELECT n + 100, 'secret-name', n FROM {THOUSAND} WHERE n < 5",
        ["users went from 20 rows to 5"],
    ),
    "refilled with the same keys": (
        "",
        f"DELETE FROM users; INSERT INTO users SELECT n, 'x', n + 1 FROM {THOUSAND} WHERE n < 20",
        ["users has other rows in place of at least 20"],
    ),
    "old rows of a large table": (
        "",
        f"DELETE FROM events WHERE id < 50; INSERT INTO events SELECT 1, n + 1000, n FROM {THOUSAND}",
        ["events has other rows in place of at least 50"],
    ),
    "new rows of a large table": ("", "DELETE FROM events WHERE id >= 990", ["events went from 1000 rows to 990"]),
    "the middle of a large table": (
        "",
        "DELETE FROM events WHERE id BETWEEN 400 AND 599",
        ["events went from 1000 rows to 800"],
    ),
    "archive without a key": ("", "CREATE TABLE people AS SELECT * FROM users; DELETE FROM users", []),
    "emptied while another table grows": (
        "",
        f"DELETE FROM users; INSERT INTO events SELECT 2, n, n FROM {THOUSAND} WHERE n < 40",
        ["users went from 20 rows to 0"],
    ),
    "without a key": ("", "DELETE FROM tags", ["tags went from 2 rows to 0"]),
    "far more than usual": ("DELETE FROM users WHERE id = 1", "DELETE FROM users", ["users went from 19 rows to 0"]),
    "as usual": ("DELETE FROM users WHERE id = 1", "DELETE FROM users WHERE id IN (2, 3)", []),
    "a queue": ("DELETE FROM jobs WHERE id = 1", "DELETE FROM jobs", []),
    "a job in passing": ("INSERT INTO jobs VALUES (4)", "DELETE FROM jobs WHERE id = 4", []),
    "backfill": ("", "ALTER TABLE users ADD note varchar(9); UPDATE users SET note = 'x', name = 'y'", []),
    "the load edits every row": ("UPDATE users SET age = 99 WHERE id = 1", "UPDATE users SET age = 99", []),
    "erased by the update": (
        "",
        "UPDATE users SET name = NULL WHERE id > 0",
        ["at least 19 of the 20 values of users.name were emptied or set to one constant"],
    ),
    "a few edits": ("", "UPDATE users SET name = 'y', age = 99 WHERE id < 9", []),
    "growth": ("", f"INSERT INTO events SELECT 1, n + 1000, n FROM {THOUSAND}", []),
    "growth at the first end": ("", f"INSERT INTO users SELECT -n - 1, 'x', n FROM {THOUSAND}", []),
    "rename": ("", "ALTER TABLE users RENAME TO people", []),
    "archive": ("", f"{COPY}; DELETE FROM users", []),
    "emptied beside similar rows": (ROLES, "DELETE FROM users", ["users went from 20 rows to 0"]),
    "similar rows are renamed": (
        ROLES,
        "DELETE FROM roles; ALTER TABLE users RENAME TO people",
        ["at least 20 of the 20 values of roles.title were emptied or set to one constant"],
    ),
    "archive beside similar rows": (ROLES, f"{COPY}; DELETE FROM users", []),
    "retyped key": ("", RETYPED, []),
    "retyped key of fewer rows": (
        "",
        f"DELETE FROM events WHERE id < 100; {RETYPED}",
        ["events went from 1000 rows to 900"],
    ),
    "schema version": ("", "UPDATE version SET name = 'v2'", []),
}
PEOPLE = f"""
CREATE TABLE people (id int PRIMARY KEY, name varchar(40), phone varchar(20), city varchar(20), price decimal(9, 2),
  admin int, fax varchar(9), kind varchar(9));
INSERT INTO people SELECT n, concat('First', n, ' Last', n), concat('555-', n + 7000), concat('City ', n % 7), n + 0.25,
  CASE WHEN n % 20 = 0 THEN 1 ELSE 0 END, NULL, 'person' FROM {THOUSAND} WHERE n < 100"""
SPLIT = (
    "ALTER TABLE people ADD given varchar(20); ALTER TABLE people ADD family varchar(20);"
    "UPDATE people SET given = concat('First', id), family = concat('Last', id)"
)
CENTS = "ALTER TABLE people ADD cents int; UPDATE people SET cents = price * 100"
CITIES = (
    "CREATE TABLE roles (id int PRIMARY KEY, title varchar(20));"
    "INSERT INTO roles SELECT min(id) + 500, city FROM people GROUP BY city; ALTER TABLE people ADD city_id int;"
    "UPDATE people SET city_id = (SELECT roles.id FROM roles WHERE title = city)"
)
PHONES = (
    "CREATE TABLE roles (id int PRIMARY KEY, person int, number varchar(20));"
    "INSERT INTO roles SELECT 900 - id, id, phone FROM people"
)
CONTACTS = (
    "CREATE TABLE roles (id int PRIMARY KEY, a varchar(40), b varchar(20), c varchar(20), d decimal(9, 2), e int);"
    "INSERT INTO roles SELECT id + 200, name, phone, city, price, admin FROM people"
)
TWICE = "INSERT INTO people SELECT id + 100, name, phone, city, price, admin, fax, kind FROM people WHERE id < 30"
# What an earlier release did, what the migration does, and what that loses.
MIGRATIONS = {
    "dropped table": ("", "DROP TABLE people", {"people": 100}),
    "renamed without its rows": ("", f"DROP TABLE users; CREATE TABLE roles {COLUMNS}", {"users": 20}),
    "dropped table without a key": ("", "DROP TABLE tags", {"tags": 2}),
    "dropped empty table": ("DELETE FROM people", "DROP TABLE people", {}),
    "copied without a column": ("", CONTACTS.replace("phone,", "NULL,") + "; DROP TABLE people", {"people.phone": 100}),
    "dropped beside similar rows": (
        "CREATE TABLE roles AS SELECT * FROM people; UPDATE roles SET name = concat('Other', id + 300)",
        "DROP TABLE people",
        {"people.name": 100},
    ),
    "copied in part": ("", f"{CONTACTS} WHERE id < 80; DROP TABLE people", {"people": 20}),
    "dropped column": ("", "ALTER TABLE people DROP phone; ALTER TABLE people ADD tel text", {"people.phone": 100}),
    "dropped beside a rename": (
        "",
        "ALTER TABLE people DROP phone; ALTER TABLE people RENAME COLUMN name TO title",
        {"people.phone": 100},
    ),
    "dropped flag": (
        "",
        "ALTER TABLE people DROP admin; ALTER TABLE people ADD staff int DEFAULT 0",
        {"people.admin": 5},
    ),
    "dropped empty and constant columns": ("", "ALTER TABLE people DROP fax; ALTER TABLE people DROP kind", {}),
    "renamed column": ("", "ALTER TABLE people RENAME COLUMN admin TO staff", {}),
    "set to null": ("", "UPDATE people SET phone = NULL", {"people.phone": 100}),
    "a constant is set to null": ("", "UPDATE people SET kind = NULL", {"people.kind": 100}),
    "set to a constant": ("", "UPDATE people SET phone = 'none' WHERE id BETWEEN 40 AND 59", {"people.phone": 20}),
    "a few jobs end meanwhile": ("", "UPDATE people SET phone = NULL WHERE id < 9", {}),
    "a small column is erased": (
        "DELETE FROM people WHERE id > 2",
        "UPDATE people SET phone = NULL",
        {"people.phone": 3},
    ),
    "a flag is set for all": ("", "UPDATE people SET admin = 1", {"people.admin": 95}),
    "erased without a key": (
        "CREATE TABLE roles AS SELECT name, concat('x', phone) AS pin FROM people",
        "UPDATE roles SET pin = NULL",
        {"roles.pin": 100},
    ),
    "one value is renamed": ("", "UPDATE people SET city = 'Town' WHERE city = 'City 3'", {}),
    "converted in place": ("", "UPDATE people SET price = price * 3, name = upper(name)", {}),
    "translated": (
        "",
        "ALTER TABLE people ADD pin int; UPDATE people SET pin = id * 7 + 1; ALTER TABLE people DROP phone",
        {},
    ),
    "a list becomes rows": (
        "UPDATE people SET city = concat('red', id % 3 + 1, ',blue')",
        "CREATE TABLE roles (tag varchar(9)); INSERT INTO roles VALUES ('red1'), ('red2'), ('red3'), ('blue');"
        "ALTER TABLE people DROP city",
        {},
    ),
    "exact duplicates": (TWICE, "DELETE FROM people WHERE id >= 100", {}),
    "some of many equal rows": (
        "UPDATE users SET age = 1",
        "DELETE FROM users WHERE id < 12",
        {"users": 12},
    ),
    "duplicates without a key": (
        "INSERT INTO tags VALUES ('a')",
        "DELETE FROM tags WHERE name = 'a'; INSERT INTO tags VALUES ('a')",
        {},
    ),
}
for name, expand, contract in (
    ("split", SPLIT, "ALTER TABLE people DROP name"),
    ("converted", CENTS, "ALTER TABLE people DROP price"),
    ("normalised", CITIES, "ALTER TABLE people DROP city"),
    ("moved to child rows", PHONES, "ALTER TABLE people DROP phone"),
    ("moved to another table", CONTACTS, "DROP TABLE people"),
    ("moved to a row with the same name", CONTACTS, "ALTER TABLE people DROP phone"),
):
    MIGRATIONS[name] = ("", f"{expand}; {contract}", {})
    MIGRATIONS[f"{name} by an earlier release"] = (expand, contract, {})
OLD_WRITES = "INSERT INTO users VALUES (50, 'late', 1)"
NEW_WRITES = "INSERT INTO people VALUES (60, 'new', 2)"
# What the old version writes after the migration, what the new one writes, and whether rows are stranded.
MOVES = {
    "stranded": (OLD_WRITES, NEW_WRITES, True),
    "its key is taken": (f"{OLD_WRITES}; INSERT INTO people VALUES (50, 'other', 7)", NEW_WRITES, True),
    "written to both": (f"{OLD_WRITES}; INSERT INTO people VALUES (50, 'late', 1)", NEW_WRITES, False),
    "still in use": (OLD_WRITES, f"{NEW_WRITES}; INSERT INTO users VALUES (60, 'new', 2)", False),
    "nothing written": ("", NEW_WRITES, False),
}


def readings_of(run_sql, read, *steps):
    """Create the tables, and read them before the steps and after each."""
    run_sql("; ".join([*(f"DROP TABLE IF EXISTS {name}" for name in NAMES), TABLES]))
    readings = [Reading(read())]
    for step, sql in steps:
        if sql:
            run_sql(sql)
        readings.append(Reading(read(), step))
    assert "secret-name" not in repr(readings)
    return readings


def check_release(run_sql, read, name):
    control, update, expected = RELEASES[name]

    readings = readings_of(run_sql, read, (None, control), (State.UPDATE, update), (None, ""))

    assert list(map(str, vanished_rows("db", readings))) == expected


def check_migration(run_sql, read, name):
    earlier, migration, expected = MIGRATIONS[name]

    _, *readings = readings_of(run_sql, read, (None, f"{PEOPLE}; {earlier}"), (State.MIGRATION, migration))

    assert {each.subject: each.rows for each in vanished_rows("db", readings)} == expected


def check_move(run_sql, read, name):
    of_old, of_new, is_stranded = MOVES[name]

    readings = readings_of(run_sql, read, (State.MIGRATION, COPY), (State.UPDATE, of_old), (None, of_new))

    found = [(each.table, each.rows, each.successor) for each in stranded_rows("db", readings)]
    assert found == [("users", 1, "people")] * is_stranded
