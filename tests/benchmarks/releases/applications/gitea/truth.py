"""Repositories and issues are created by one version, and read from the other."""

import functools
import uuid

from tests.benchmarks.releases.visitor import Server, load_assets

LOGIN = ("ann", "correct-horse")


def log_in(server: Server) -> None:
    server.submit("/user/login", "_csrf", {"user_name": "ann", "password": "correct-horse"}, expect=303)


def create_repository(first: Server, second: Server) -> None:
    name = uuid.uuid4().hex
    first.post("/api/v1/user/repos", 201, auth=LOGIN, json={"name": name, "auto_init": True, "private": True})
    first.post(f"/api/v1/repos/ann/{name}/issues", 201, auth=LOGIN, json={"title": "First"})
    second.post(f"/api/v1/repos/ann/{name}/issues/1/comments", 201, auth=LOGIN, json={"body": "Second"})
    for page in ("", "/issues", "/issues/1", "/commits/branch/main", "/src/branch/main/README.md", "/settings"):
        second.get(f"/ann/{name}{page}")


def browse(first: Server, second: Server) -> None:
    for page in ("/", "/issues", "/pulls", "/explore/repos", "/ann", "/user/settings", "/notifications"):
        second.get(page)


FLOWS = (create_repository, browse, functools.partial(load_assets, "/"))
