"""An editor's work on everything that the migrations touch: revisions, permissions, images and profiles."""

import functools
import re
import uuid

from tests.benchmarks.releases.visitor import Flow, Server, load_assets

TOKEN = "csrfmiddlewaretoken"
GIF = bytes.fromhex("47494638396101000100800000000000ffffff2c00000000010001000002024401003b")
PAGES = (
    *("", "pages/2/", "pages/3/edit/", "pages/3/history/", "groups/", "users/", "images/", "documents/"),
    *("redirects/", "reports/site-history/", "reports/aging-pages/", "reports/workflow/", "account/"),
)


def log_in(server: Server, user: str = "ann") -> None:
    server.submit("/admin/login/", TOKEN, {"username": user, "password": "correct-horse"})


def view(page: str) -> Flow:
    def flow(first: Server, second: Server) -> None:
        second.get(f"/admin/{page}")

    return flow


def publish(first: Server, second: Server) -> None:
    comments = {"comments-TOTAL_FORMS": 0, "comments-INITIAL_FORMS": 0}
    fields = {"title": uuid.uuid4().hex, "slug": "about", "action-publish": "action-publish", **comments}
    first.submit("/admin/pages/3/edit/", TOKEN, fields)
    second.get("/about/")
    second.get("/admin/pages/3/edit/")


def edit_group(first: Server, second: Server) -> None:
    link = re.search(r'href="(/admin/groups/(?:edit/)?\d+/)"', first.get("/admin/groups/").text)
    assert link
    second.get(link[1])


def upload_image(first: Server, second: Server) -> None:
    first.submit("/admin/images/add/", TOKEN, {"title": "Dot", "collection": 1}, files={"file": ("dot.gif", GIF)})
    second.get("/admin/images/")


def add_user(first: Server, second: Server) -> None:
    """The first visit to the account page creates the user's profile."""
    name = uuid.uuid4().hex
    names = {"username": name, "email": f"{name}@example.com", "first_name": "A", "last_name": "B"}
    passwords = {"password1": "correct-horse", "password2": "correct-horse"}
    link = re.search(r'href="(/admin/users/(?:add|new)/)"', first.get("/admin/users/").text)
    assert link
    first.submit(link[1], TOKEN, {**names, **passwords, "is_superuser": "on"})
    newcomer = second.anonymous()
    log_in(newcomer, name)
    newcomer.get("/admin/account/")


FLOWS = (
    *map(view, PAGES),
    publish,
    edit_group,
    upload_image,
    add_user,
    functools.partial(load_assets, "/admin/account/"),
)
