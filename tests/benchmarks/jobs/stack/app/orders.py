"""For the brokers that the plugin cannot read: each order is a row, and its job adds an invoice."""

import psycopg
import store

TABLES = """
CREATE TABLE IF NOT EXISTS orders (id bigserial PRIMARY KEY, name text);
CREATE TABLE IF NOT EXISTS invoices (id bigserial PRIMARY KEY, name text UNIQUE);
CREATE TABLE IF NOT EXISTS receipts (id bigserial PRIMARY KEY, name text UNIQUE);
"""


def execute(statement, *values):
    with psycopg.connect("postgresql://shop@db/shop") as connection:
        connection.execute(statement, values or None)


def add(table, name):
    execute(f"INSERT INTO {table} (name) VALUES (%s) ON CONFLICT DO NOTHING", name)


def bill(order, table="invoices"):
    store.work(order)
    add(table, order)


if __name__ == "__main__":
    execute(TABLES)
