"""A page moves, and the new version redirects to its new address, which the old version does not have.

Version 3 serves both addresses, and still redirects to the old one.
"""

from flask import redirect, request
from flask.typing import ResponseReturnValue as Response
from kit import apply, make_app, one, page
from version import VERSION

app = make_app()


def migrate() -> None:
    apply("create table notes (id serial primary key, title text)")


@app.post("/notes")
def create() -> Response:
    note = one("insert into notes (title) values (%s) returning id", request.form["title"])
    return redirect(f"/{'documents' if VERSION == 2 else 'notes'}/{note['id']}", 303)


def show(note: int) -> Response:
    return page(one("select title from notes where id = %s", note)["title"])


@app.get("/notes/<int:note>")
def old_address(note: int) -> Response:
    return redirect(f"/documents/{note}", 301) if VERSION == 2 else show(note)


if VERSION > 1:
    app.get("/documents/<int:note>")(show)
