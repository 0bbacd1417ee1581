"""An editor's work in the admin pages and the REST API, and the logins of users whom either version has seen."""

import functools
import re
import uuid

from tests.benchmarks.releases.visitor import Flow, Server, load_assets

GIF = bytes.fromhex("47494638396101000100800000000000ffffff2c00000000010001000002024401003b")
PAGES = (
    *("", "index.php", "edit.php", "post-new.php", "post.php?post=1&action=edit", "upload.php", "edit-comments.php"),
    *("edit-tags.php", "themes.php", "plugins.php", "users.php", "profile.php", "tools.php", "options-general.php"),
)


def log_in(server: Server, user: str = "ann") -> None:
    """A refused login returns the form again, with 200."""
    server.get("/wp-login.php")
    server.post("/wp-login.php", 302, data={"log": user, "pwd": "correct-horse", "testcookie": 1})


def nonce_of(server: Server) -> dict[str, str]:
    return {"X-WP-Nonce": server.get("/wp-admin/admin-ajax.php?action=rest-nonce").text}


def view(page: str) -> Flow:
    def flow(first: Server, second: Server) -> None:
        second.get(f"/wp-admin/{page}")

    return flow


def publish(first: Server, second: Server) -> None:
    slug, headers = uuid.uuid4().hex, nonce_of(first)
    fields = {"title": slug, "content": "First", "status": "publish"}
    post = first.post("/wp-json/wp/v2/posts", 201, headers=headers, json=fields).json()["id"]
    second.post(f"/wp-json/wp/v2/posts/{post}", headers=headers, json={"content": "Second"})
    second.post("/wp-comments-post.php", 302, data={"comment_post_ID": post, "comment": slug})
    for page in (f"/{slug}/", f"/?s={slug}", "/feed/", "/category/uncategorized/"):
        second.anonymous().get(page)


def upload_image(first: Server, second: Server) -> None:
    image = first.post("/wp-json/wp/v2/media", 201, headers=nonce_of(first), files={"file": ("dot.gif", GIF)}).json()
    second.get(image["source_url"].removeprefix(first.url))


def submit_the_other_form(first: Server, second: Server) -> None:
    form = first.get("/wp-admin/edit-tags.php").text
    nonce = re.findall(r'name="_wpnonce_add-tag" value="(\w+)"', form)[0]
    fields = {"action": "add-tag", "taxonomy": "post_tag", "tag-name": uuid.uuid4().hex, "_wpnonce_add-tag": nonce}
    second.post("/wp-admin/edit-tags.php", 302, data=fields)


def new_user(server: Server) -> str:
    name = uuid.uuid4().hex
    user = {"username": name, "email": f"{name}@example.com", "password": "correct-horse"}
    server.post("/wp-json/wp/v2/users", 201, headers=nonce_of(server), json=user)
    return name


def log_in_on_both(first: Server, second: Server) -> None:
    """Since 6.8, passwords are hashed with bcrypt."""
    name = new_user(first)
    log_in(first.anonymous(), name)
    log_in(second.anonymous(), name)


def keep_the_session(first: Server, second: Server) -> None:
    """A session's cookie depends on a part of the password's hash."""
    newcomer = first.anonymous()
    log_in(newcomer, new_user(first))
    nonce_of(Server(second.container, second.url, newcomer.cookies))


FLOWS = (
    *map(view, PAGES),
    publish,
    upload_image,
    submit_the_other_form,
    log_in_on_both,
    keep_the_session,
    *(functools.partial(load_assets, page) for page in ("/", "/wp-admin/post-new.php")),
)
