"""The new version stores the user under another key of the session. Each version signs out the other's users.

Version 3 writes and reads both keys.
"""

from flask import abort, redirect, request, session
from flask.typing import ResponseReturnValue as Response
from kit import apply, make_app, page, sql
from version import VERSION

app = make_app()

KEYS = {1: ["user"], 2: ["account"], 3: ["account", "user"]}[VERSION]


def migrate() -> None:
    apply("create table users (name text, password text); insert into users values ('demo', md5('demo-password'))")


@app.get("/login")
def form() -> Response:
    fields = '<input name="name"><input name="password" type="password"><button>Log in</button>'
    return page("Log in", f'<form method="post">{fields}</form>')


@app.post("/login")
def log_in() -> Response:
    name, password = request.form["name"], request.form["password"]
    if not sql("select 1 from users where name = %s and password = md5(%s)", name, password):
        abort(401)
    session.update(dict.fromkeys(KEYS, name))
    return redirect("/account", 303)


@app.get("/account")
def account() -> Response:
    names = [session[key] for key in KEYS if key in session]
    return page(f"Welcome, {names[0]}") if names else redirect("/login")
