"""The new version needs a further member in its page tokens, and rejects the tokens of the old version.

The old version ignores that member. Version 3 has a default for it.
"""

import base64
import json

from flask import request
from flask.typing import ResponseReturnValue as Response
from kit import apply, make_app, one, sql
from version import VERSION

app = make_app()


def migrate() -> None:
    apply("create table runs (id serial primary key, experiment text, name text); create index on runs (experiment)")


@app.post("/runs")
def create() -> Response:
    query = "insert into runs (experiment, name) values (%s, %s) returning id, name"
    return one(query, request.json["experiment"], request.json["name"]), 201


@app.get("/runs")
def index() -> Response:
    after = 0
    if "page_token" in request.args:
        token = json.loads(base64.urlsafe_b64decode(request.args["page_token"]))
        if VERSION > 1 and token.get("column", "id" if VERSION == 3 else None) != "id":
            return {"error": "invalid page token"}, 400
        after = token["after"]
    query = "select id, name from runs where experiment = %s and id > %s order by id limit 3"
    runs = sql(query, request.args["experiment"], after)
    if len(runs) < 3:
        return {"runs": runs, "next_page_token": ""}
    token = {"after": runs[1]["id"]} | ({"column": "id"} if VERSION > 1 else {})
    return {"runs": runs[:2], "next_page_token": base64.urlsafe_b64encode(json.dumps(token).encode()).decode()}
