"""Each image has only its own bundle, whose name is a hash. A page from one version gets 404 from the other.

Version 3 has both bundles, and its pages still load the old one.
"""

import hashlib

from flask import abort
from flask.typing import ResponseReturnValue as Response
from kit import apply, make_app, page, sql
from version import VERSION

app = make_app()

OLD, NEW = "document.title = 'Dashboard';", "document.title = 'Your dashboard';"
BUNDLES = {
    f"app.{hashlib.sha256(script.encode()).hexdigest()[:8]}.js": script
    for script in {1: [OLD], 2: [NEW], 3: [OLD, NEW]}[VERSION]
}


def migrate() -> None:
    apply("create table widgets (title text); insert into widgets values ('Revenue'), ('Visitors')")


@app.get("/dashboard")
def dashboard() -> Response:
    return page("Dashboard", f'<script src="/assets/{next(iter(BUNDLES))}"></script>')


@app.get("/assets/<name>")
def asset(name: str) -> Response:
    return BUNDLES.get(name) or abort(404), {"Content-Type": "text/javascript"}


@app.get("/api/widgets")
def widgets() -> Response:
    return sql("select title from widgets order by title")
