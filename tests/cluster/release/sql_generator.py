"""Generates a schema, a suite and a migration from a seed. Each line of a script is one line for the client."""

from __future__ import annotations

import random
from collections.abc import Iterator

SETUP = " -- setup"
"""Ends the lines that are not a test's own."""
VALUES = ("'Zelda'", "'Yusuf'", "'Xiomara-of-the-long-name'", "'Wanjiru'", "'Vikram'", "NULL")
_ISOLATIONS = ("rollback", "truncate", "delete", "migrate", "dump")


class Case:
    def __init__(self, seed: int, *, is_postgres: bool) -> None:
        self._random = random.Random(seed)
        self._is_postgres = is_postgres
        self._has_schemas = is_postgres and self._random.random() < 0.5
        self._isolation = self._random.choice(_ISOLATIONS)
        self._path = ["SET search_path TO store"] if self._has_schemas else []
        self._last_ids = {"users": 0, "orders": 0}
        self._rows: dict[str, list[int]] = {"users": [], "orders": []}
        self.schema = list(self._schema())
        self.migration = [*self._path, *self._random.choice(self._migrations())]
        self._tests = [list(self._test()) for _ in range(self._random.randint(2, 4))]

    def suite(self, *, is_migrated: bool) -> list[str]:
        """Return the script, which builds its own database `test`. Its lines are the same in both versions."""
        history = "CREATE TABLE alembic_version (version_num varchar(9))"
        build = [*self.schema, *(self.migration if is_migrated else ())]
        if self._isolation == "dump":
            build = [*build, history]
        else:  # an old data migration uses a column that the application may not
            build = [history, *self.schema, "UPDATE users SET note = legacy", *build[len(self.schema) :]]
        build.append(f"INSERT INTO {'public.' if self._is_postgres else ''}alembic_version VALUES ('1')")
        if self._isolation == "dump" and self._is_postgres:
            build[-2] = history.replace("alembic", "public.alembic")
        wipe = ["DROP DATABASE test", "CREATE DATABASE test", "USE test"]
        if self._is_postgres:
            wipe = ["DROP SCHEMA IF EXISTS public, store, auth CASCADE", "CREATE SCHEMA public", "RESET search_path"]
        tables = ["orders", "users", "options", "audit"]
        truncate = [
            "SET foreign_key_checks = 0",
            *(f"TRUNCATE {name}" for name in tables),
            "SET foreign_key_checks = 1",
        ]
        cleanup = {
            "rollback": ["SELECT 1"],
            "truncate": [f"TRUNCATE {', '.join(tables)} RESTART IDENTITY"] if self._is_postgres else truncate,
            "delete": [f"DELETE FROM {name}" for name in tables[1:]],
        }.get(self._isolation, [*wipe, *build])
        lines = [f"{'; '.join(build)};{SETUP}"]
        for test in self._tests:
            lines += [line if "connect" in line else f"{line};" for line in test]
            lines.append(f"{'; '.join(cleanup)};{SETUP}")
        return lines

    def _schema(self) -> Iterator[str]:
        key = "id serial PRIMARY KEY" if self._is_postgres else "id int AUTO_INCREMENT PRIMARY KEY"
        users = f"users ({key}, name varchar(50), note varchar(50), legacy varchar(50), amount int)"
        if self._has_schemas:
            yield from ("CREATE SCHEMA auth", f"CREATE TABLE auth.{users}", "CREATE SCHEMA store", *self._path)
        yield f"CREATE TABLE {users}"
        yield (
            f"CREATE TABLE orders ({key}, user_id int, name varchar(50), note varchar(50), amount int, "
            "FOREIGN KEY (user_id) REFERENCES users (id) ON DELETE CASCADE)"
        )
        yield "CREATE TABLE options (code int PRIMARY KEY, name varchar(50), note varchar(50), amount int)"
        yield "CREATE TABLE audit (line varchar(50))"
        for table in ("users", "orders", "options"):
            if event := self._random.choice(["", "", "AFTER DELETE", "BEFORE DELETE", "AFTER UPDATE"]):
                action = "INSERT INTO audit SELECT OLD.note FROM (SELECT 1) one"
                yield from self._trigger(f"log_{table}", event, table, action)

    def _trigger(self, name: str, event: str, table: str, action: str) -> list[str]:
        head = f"CREATE TRIGGER {name} {event} ON {table} FOR EACH ROW"
        if not self._is_postgres:
            return [f"{head} {action}"]
        body = f"BEGIN {action.removeprefix('SET ')}; RETURN {'OLD' if 'DELETE' in event else 'NEW'}; END"
        return [
            f"CREATE FUNCTION {name}() RETURNS trigger LANGUAGE plpgsql AS $${body}$$",
            f"{head} EXECUTE FUNCTION {name}()",
        ]

    def _migrations(self) -> list[list[str]]:
        table = self._random.choice(["users", "orders", "options"])
        column = self._random.choice(["name", "note"])
        alter = f"ALTER TABLE {table}"
        lookup = "SET NEW.extra = (SELECT amount FROM users WHERE id = NEW.user_id)"
        refusal = "SIGNAL SQLSTATE '23000' SET MESSAGE_TEXT = OLD.name"
        if self._is_postgres:
            refusal = "RAISE EXCEPTION 'frozen: %', upper(OLD.name) USING ERRCODE = '23514'"
        required = f"ALTER {column} SET" if self._is_postgres else f"MODIFY {column} varchar(50)"
        retyped = f"ALTER {column} TYPE" if self._is_postgres else f"MODIFY {column}"
        return [
            [f"{alter} DROP {column}"],
            [f"{alter} DROP note"],
            ["ALTER TABLE users DROP legacy"],
            [f"ALTER TABLE {'auth.' if self._has_schemas else ''}users RENAME COLUMN name TO title"],
            [f"{alter} RENAME COLUMN {column} TO title"],
            [f"{alter} ADD extra int NOT NULL"],
            [f"{alter} ADD extra int NOT NULL DEFAULT 1"],
            ["ALTER TABLE orders ADD extra int NOT NULL", *self._trigger("fill", "BEFORE INSERT", "orders", lookup)],
            self._trigger("frozen", f"BEFORE {self._random.choice(['UPDATE', 'DELETE'])}", table, refusal),
            [f"{alter} {required} NOT NULL"],
            [f"{alter} {retyped} varchar(9)"],
            [f"{alter} ADD CONSTRAINT positive CHECK (amount > 0)"],
            [f"CREATE UNIQUE INDEX once ON {table} ({column})"],
            [f"CREATE UNIQUE INDEX once ON {table} (amount)"],
        ]

    def _test(self) -> Iterator[str]:
        if self._random.random() < 0.4:
            yield "\\connect test" if self._is_postgres else "connect test"
        yield from self._path
        if self._isolation == "rollback":
            yield "BEGIN"
        for _ in range(self._random.randint(3, 9)):
            yield from self._action()
        if self._isolation == "rollback":
            yield "ROLLBACK"
        self._rows = {"users": [], "orders": []}
        if self._isolation not in ("rollback", "delete"):
            self._last_ids = {"users": 0, "orders": 0}

    def _action(self) -> list[str]:
        """The statements name the generated keys, as those of an object-relational mapper do."""
        choose = self._random.choice
        table = choose(["users", "orders"]) if self._rows["users"] else "users"
        column = choose(["name", "name", "note"])
        value = choose(VALUES)
        begin, commit, rollback = ("BEGIN", "COMMIT", "ROLLBACK")
        if self._isolation == "rollback":
            begin, commit, rollback = ("SAVEPOINT s1", "RELEASE SAVEPOINT s1", "ROLLBACK TO SAVEPOINT s1")
        if not self._rows[table] or self._random.random() < 0.3:
            self._last_ids[table] += 1
            key, user = (", user_id", f", {choose(self._rows['users'])}") if table == "orders" else ("", "")
            insert = f"INSERT INTO {table} ({column}, amount{key}) VALUES ({value}, {choose([1, 2, 3])}{user})"
            if self._random.random() < 0.2:
                return [begin, insert, rollback]
            self._rows[table].append(self._last_ids[table])
            return [begin, insert, commit, begin, f"SELECT id FROM {table}", rollback]
        row = f"WHERE id = {choose(self._rows[table])}"
        option = f"INSERT INTO options (code, {column}, amount) VALUES ({choose([1, 1, 2])}, {choose(VALUES[:2])}, 1)"
        upsert = "ON CONFLICT (code) DO UPDATE SET" if self._is_postgres else "ON DUPLICATE KEY UPDATE"
        return choose(
            [
                [f"SELECT {column} FROM {table} {row}"],
                [f"UPDATE {table} SET {column} = {value} {row}"],
                [f"UPDATE {table} SET amount = amount - 1 {row}"],
                [f"DELETE FROM orders {row}"],
                [f"{option} {upsert} {column} = {value}"] * 2,
                [begin, option, option, rollback],  # the test expects the error
                [f"CREATE TEMPORARY TABLE report AS SELECT {column} FROM {table}", "DROP TABLE report"],
            ]
        )
