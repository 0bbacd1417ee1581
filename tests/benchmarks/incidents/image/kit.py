"""What the applications share: Flask, PostgreSQL, numbered migrations, and a job queue in a table."""

import logging
import signal
import threading
from collections.abc import Callable, Mapping
from typing import Any

import flask
import psycopg
from psycopg.rows import dict_row
from psycopg.types.json import Jsonb

JOBS = "create table jobs (id serial primary key, queue text, task text, arguments jsonb)"
Row = dict[str, Any]


def make_app() -> flask.Flask:
    app = flask.Flask("app")
    app.secret_key = "only for this benchmark"
    app.add_url_rule("/", "home", lambda: page("Home"))
    return app


def page(title: str, body: str = "") -> str:
    return flask.render_template_string(
        "<!doctype html><html><title>{{ title }}</title><h1>{{ title }}</h1>{{ body | safe }}</html>",
        title=title,
        body=body,
    )


def connect() -> psycopg.Connection[Row]:
    return psycopg.connect("host=db user=app dbname=app connect_timeout=10", row_factory=dict_row, autocommit=True)


def sql(query: str, *values: object) -> list[Row]:
    with connect() as connection:
        cursor = connection.execute(query, values or None)
        return cursor.fetchall() if cursor.description else []


def one(query: str, *values: object) -> Row:
    return (sql(query, *values) or flask.abort(404))[0]


def apply(*steps: str) -> None:
    """Run each step once, in its own transaction. Empty steps are left out."""
    sql("create table if not exists migrations (revision int primary key)")
    for revision, step in enumerate(steps, 1):
        if step and not sql("select 1 from migrations where revision = %s", revision):
            sql(f"{step}; insert into migrations values ({revision})")


def enqueue(task: str, *arguments: object, queue: str = "default") -> None:
    sql("insert into jobs (queue, task, arguments) values (%s, %s, %s)", queue, task, Jsonb(arguments))


def consume(tasks: Mapping[str, Callable[..., object]], queues: tuple[str, ...] = ("default",)) -> None:
    """Run jobs until SIGTERM. As in Celery, a job that fails is logged and discarded."""
    logging.basicConfig(level=logging.INFO, format="[%(asctime)s: %(levelname)s] %(message)s")
    stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    oldest = "select id from jobs where queue = any(%s) order by id limit 1 for update skip locked"
    with connect() as connection:
        while not stopping.is_set():
            job = connection.execute(f"delete from jobs where id = ({oldest}) returning *", [list(queues)]).fetchone()
            if not job:
                stopping.wait(0.1)
                continue
            try:
                tasks[job["task"]](*job["arguments"])
            except Exception:
                logging.exception("Job %s of type %r was discarded", job["id"], job["task"])
