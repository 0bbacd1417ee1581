"""The migration gives each user a row of settings. Users whom the old version creates afterwards have none.

Version 3 has defaults for such users.
"""

from flask import request
from flask.typing import ResponseReturnValue as Response
from kit import apply, make_app, one, sql
from version import VERSION

app = make_app()


def migrate() -> None:
    settings = """create table settings (owner int primary key references users, theme text default 'light');
        insert into settings select id from users"""
    apply("create table users (id serial primary key, name text)", settings if VERSION > 1 else "")


@app.post("/users")
def register() -> Response:
    user = one("insert into users (name) values (%s) returning id, name", request.json["name"])
    if VERSION > 1:
        sql("insert into settings values (%s)", user["id"])
    return user, 201


@app.get("/users/<int:number>")
def show(number: int) -> Response:
    user = one("select id, name from users where id = %s", number)
    if VERSION > 1:
        settings = sql("select theme from settings where owner = %s", number)
        user |= settings[0] if settings or VERSION == 2 else {"theme": "light"}
    return user
