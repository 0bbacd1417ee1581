"""A task moves to another module, which changes its name. Each worker discards the other version's jobs.

The job sends mail, so only the worker's log shows the fault. Version 3 keeps the task's name.
"""

import logging

from flask import abort, request
from flask.typing import ResponseReturnValue as Response
from kit import JOBS, apply, consume, enqueue, make_app, one, sql
from version import VERSION

app = make_app()

TASK = "common.accounts.send_activation" if VERSION == 2 else "accounts.send_activation"


def migrate() -> None:
    apply(JOBS, "create table accounts (id serial primary key, email text unique, active bool default false)")


def work() -> None:
    consume({TASK: lambda account: logging.info("Sent the activation mail of account %s", account)})


@app.post("/accounts")
def register() -> Response:
    query = "insert into accounts (email) values (%s) on conflict do nothing returning id, email, active"
    account = (sql(query, request.json["email"]) or abort(409))[0]
    enqueue(TASK, account["id"])
    return account, 201


@app.get("/accounts/<int:account>")
def show(account: int) -> Response:
    return one("select id, email, active from accounts where id = %s", account)
