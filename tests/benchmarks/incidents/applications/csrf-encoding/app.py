"""The new version encodes CSRF tokens in URL-safe Base64. The old one rejects the 93% that contain - or _.

The new version reads both encodings. Version 3 still writes the old one.
"""

import base64
import binascii
import os

from flask import abort, redirect, request, session
from flask.typing import ResponseReturnValue as Response
from kit import apply, make_app, one, page
from version import VERSION

app = make_app()


def migrate() -> None:
    apply("create table comments (id serial primary key, text text)")


def masked(pad: bytes, data: bytes) -> bytes:
    return bytes(a ^ b for a, b in zip(pad, data, strict=False))


@app.get("/comments/new")
def form() -> Response:
    secret, pad = session.setdefault("csrf", os.urandom(32)), os.urandom(32)
    token = base64.b64encode(pad + masked(pad, secret), b"-_" if VERSION == 2 else None).decode()
    fields = f'<input type="hidden" name="authenticity_token" value="{token}"><input name="text"><button>Post</button>'
    return page("New comment", f'<form method="post" action="/comments">{fields}</form>')


@app.post("/comments")
def create() -> Response:
    try:
        token = base64.b64decode(request.form["authenticity_token"], b"-_" if VERSION > 1 else None, validate=True)
    except binascii.Error:
        token = b""
    if masked(token[:32], token[32:]) != session.get("csrf"):
        abort(422, "The CSRF token is invalid.")
    comment = one("insert into comments (text) values (%s) returning id", request.form["text"])
    return redirect(f"/comments/{comment['id']}", 303)


@app.get("/comments/<int:comment>")
def show(comment: int) -> Response:
    return page(one("select text from comments where id = %s", comment)["text"])
