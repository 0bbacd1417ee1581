"""The migration widens a unique index, so the old version's ON CONFLICT matches no index.

Version 3 adds the wider index and keeps the old one.
"""

from flask import request
from flask.typing import ResponseReturnValue as Response
from kit import apply, make_app, one
from version import VERSION

app = make_app()

KEY = "source, handle" if VERSION == 1 else "source, handle, scope"


def migrate() -> None:
    widen = """alter table identities add scope text not null default '';
        create unique index by_scope on identities (source, handle, scope)"""
    apply(
        """create table identities (id serial primary key, source text, handle text, name text);
        create unique index by_handle on identities (source, handle)""",
        {1: "", 2: f"{widen}; drop index by_handle", 3: widen}[VERSION],
    )


@app.post("/identities")
def claim() -> Response:
    return one(
        f"""insert into identities (source, handle, name) values (%s, %s, %s)
        on conflict ({KEY}) do update set name = excluded.name returning id, name""",
        *(request.json[field] for field in ("source", "handle", "name")),
    )


@app.get("/identities/<int:identity>")
def show(identity: int) -> Response:
    return one("select id, source, handle, name from identities where id = %s", identity)
