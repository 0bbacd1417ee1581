"""The migration is additive, but the old version does not start on a revision that it does not know.

Running tasks are not affected. Version 3 only learns to accept later revisions; the migration waits for one release.
"""

from flask import request
from flask.typing import ResponseReturnValue as Response
from kit import apply, make_app, one
from version import VERSION

app = make_app()

STEPS = ["create table agents (id serial primary key, name text)"]
if VERSION == 2:
    STEPS.append("alter table agents add description text")


def migrate() -> None:
    apply(*STEPS)


def on_start() -> None:
    revision = one("select max(revision) from migrations")["max"]
    if revision > len(STEPS) and VERSION != 3:
        raise LookupError(f"The database is at the unknown revision {revision}")


@app.post("/agents")
def create() -> Response:
    return one("insert into agents (name) values (%s) returning id, name", request.json["name"]), 201


@app.get("/agents/<int:agent>")
def show(agent: int) -> Response:
    return one("select id, name from agents where id = %s", agent)
