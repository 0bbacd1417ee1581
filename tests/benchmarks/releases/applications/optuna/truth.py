"""Studies are written on one version and read from the other, which must also show its dashboard."""

import functools
import uuid

from tests.benchmarks.releases.visitor import Server, UnexpectedResponseError, load_assets


def enter(first: Server, second: Server) -> None:
    """A version that does not know the schema redirects to an error page instead."""
    if not second.get("/", 302).headers["Location"].endswith("/dashboard"):
        raise UnexpectedResponseError(second, "GET /", 302)


def read_study(first: Server, second: Server) -> None:
    for path in ("/api/meta", "/api/studies", "/api/studies/1", "/api/studies/1/param_importances", "/dashboard"):
        second.get(path)


def edit_study(first: Server, second: Server) -> None:
    created = first.post("/api/studies", 201, json={"study_name": uuid.uuid4().hex, "directions": ["minimize"]})
    study = f"/api/studies/{created.json()['study_summary']['study_id']}"
    first.send("PUT", f"{study}/note", 204, json={"version": 1, "body": "First"})
    second.send("PUT", f"{study}/note", 204, json={"version": 2, "body": "Second"})
    second.get(study)
    renamed = second.post(f"{study}/rename", 201, json={"study_name": uuid.uuid4().hex}).json()
    second.send("DELETE", f"/api/studies/{renamed['study_id']}", 204)


FLOWS = (enter, read_study, edit_study, functools.partial(load_assets, "/dashboard"))
