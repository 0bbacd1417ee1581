"""The migration adds a column, which changes the result type of the old version's prepared `select *`.

Only tasks that prepared it before the migration fail. Version 3 puts the column into a table of its own.
"""

from flask import abort, request
from flask.typing import ResponseReturnValue as Response
from kit import apply, connect, make_app, one
from version import VERSION

app = make_app()

connection = connect()


def migrate() -> None:
    apply(
        "create table products (id serial primary key, name text)",
        {
            1: "",
            2: "alter table products add weight int",
            3: "create table weights (product int primary key references products, weight int)",
        }[VERSION],
    )


@app.post("/products")
def create() -> Response:
    return one("insert into products (name) values (%s) returning id", request.json["name"]), 201


@app.get("/products/<int:number>")
def show(number: int) -> Response:
    product = connection.execute("select * from products where id = %s", [number], prepare=True).fetchone()
    return {"id": number, "name": product["name"]} if product else abort(404)
