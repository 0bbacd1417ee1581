"""The new version adds an optional field to a stored JSON document. The old version rejects unknown fields.

Version 3 stores the field only if it is set.
"""

import dataclasses

from flask import request
from flask.typing import ResponseReturnValue as Response
from kit import apply, make_app, one
from psycopg.types.json import Jsonb
from version import VERSION

app = make_app()


@dataclasses.dataclass
class Split:
    account: str
    fee: int
    if VERSION > 1:
        on_behalf_of: str | None = None


def migrate() -> None:
    apply("create table payments (id serial primary key, amount int, split jsonb)")


@app.post("/payments")
def create() -> Response:
    split = request.json.get("split") and dataclasses.asdict(Split(**request.json["split"]))
    if split and VERSION == 3:
        split = {name: value for name, value in split.items() if value is not None}
    query = "insert into payments (amount, split) values (%s, %s) returning id"
    return one(query, request.json["amount"], Jsonb(split)), 201


@app.get("/payments/<int:number>")
def show(number: int) -> Response:
    payment = one("select amount, split from payments where id = %s", number)
    fee = Split(**payment["split"]).fee if payment["split"] else 0
    return {"id": number, "amount": payment["amount"], "net": payment["amount"] - fee}
