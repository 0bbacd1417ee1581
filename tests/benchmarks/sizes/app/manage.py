"""Migrates or seeds the database. The last table has half of the rows."""

import os
import sys

import psycopg2
from version import VERSION

TABLES, ROWS = int(os.environ["TABLES"]), int(os.environ["ROWS"])

with psycopg2.connect(host="db", user="app") as db, db.cursor() as cursor:
    for number in range(TABLES):
        if sys.argv[1] == "migrate":
            columns = "id bigserial PRIMARY KEY, body text, at timestamp DEFAULT now()"
            cursor.execute(f"CREATE TABLE IF NOT EXISTS t{number} ({columns})")
        else:
            rows = ROWS // 2 // (1 if number == TABLES - 1 else TABLES)
            cursor.execute(f"INSERT INTO t{number} (body) SELECT md5(i::text) FROM generate_series(1, {rows}) i")
    if VERSION == 2:
        cursor.execute("ALTER TABLE t0 ADD COLUMN IF NOT EXISTS note text")
