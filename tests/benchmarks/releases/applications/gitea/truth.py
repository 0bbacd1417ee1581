"""Repositories and issues are created by one version, and read from the other."""

import functools
import re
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


def load_main_chunk(first: Server, second: Server) -> None:
    """Every page's script loads a second one, whose name has a hash."""
    script = first.get("/assets/js/index.js").text
    digest = re.findall(r'"index-domready"\)return"js/"\+\w+\+"\.(\w+)\.js"', script)[0]
    second.get(f"/assets/js/index-domready.{digest}.js")


FLOWS = (create_repository, browse, load_main_chunk, functools.partial(load_assets, "/"))
