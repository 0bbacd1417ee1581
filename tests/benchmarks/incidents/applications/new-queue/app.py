"""The new version puts jobs on a new queue, which the old worker does not read. A rollback strands them.

Nothing is logged. Version 3 reads both queues, and still writes to the old one.
"""

from flask import request
from flask.typing import ResponseReturnValue as Response
from kit import JOBS, apply, consume, enqueue, make_app, one, sql
from version import VERSION

app = make_app()


def migrate() -> None:
    apply(JOBS, "create table imports (id serial primary key, content text, state text default 'queued', lines int)")


def ingest(number: int) -> None:
    lines = len(one("select content from imports where id = %s", number)["content"].splitlines())
    sql("update imports set state = 'done', lines = %s where id = %s", lines, number)


def work() -> None:
    consume({"ingest": ingest}, ("default",) if VERSION == 1 else ("default", "ingest"))


@app.post("/imports")
def create() -> Response:
    created = one("insert into imports (content) values (%s) returning id, state", request.json["content"])
    enqueue("ingest", created["id"], queue="ingest" if VERSION == 2 else "default")
    return created, 202


@app.get("/imports/<int:number>")
def show(number: int) -> Response:
    return one("select id, state, lines from imports where id = %s", number)
