"""An editor's work on what the migrations touch: links, the comments of revisions, blocks and accounts."""

import html
import re
import uuid

from tests.benchmarks.releases.visitor import Flow, Server

PAGES = (
    *("Main_Page", "Special:RecentChanges", "Special:Contributions/Ann", "Special:Log", "Special:Watchlist"),
    *("Special:LinkSearch?target=example.com", "Special:BlockList"),
    *("Special:ListUsers", "Special:Preferences", "Special:AllPages", "Special:NewPages", "Special:Version"),
)
ACTIONS = ("history", "edit", "info")


def log_in(server: Server) -> None:
    fields = {"wpName": "Ann", "wpPassword": "correct-horse", "authAction": "login"}
    server.submit("/index.php?title=Special:UserLogin", "wpLoginToken", fields)


def view(path: str) -> Flow:
    def flow(first: Server, second: Server) -> None:
        second.get(path)

    return flow


def save(page: str, text: str, first: Server, second: Server) -> None:
    """Open the editor on one server, and submit it to the other."""
    inputs = re.findall(r"<input[^>]*type=.hidden[^>]*>", first.get(f"/index.php?title={page}&action=edit").text)
    attributes = [dict(re.findall(r"""(\w+)=["']([^"']*)""", each)) for each in inputs]
    fields = {each["name"]: html.unescape(each.get("value", "")) for each in attributes if "name" in each}
    fields |= {"title": page, "wpTextbox1": text, "wpSummary": "A summary", "wpSave": "Save"}
    second.post(f"/index.php?title={page}&action=submit", 302, data=fields)


def edit(first: Server, second: Server) -> None:
    page = f"Page{uuid.uuid4().hex}"
    save(page, "[[Main Page]] {{Note}} [[Category:Notes]] https://example.com/", first, first)
    second.get(f"/index.php?title={page}")
    save(page, "[[Another page]]", first, second)
    second.get(f"/index.php?title={page}&action=history")


def follow_a_link_back(first: Server, second: Server) -> None:
    save(f"Page{uuid.uuid4().hex}", "[[Main Page]]", first, first)
    second.get("/wiki/Special:WhatLinksHere/Main_Page")


def log_in_again(first: Server, second: Server) -> None:
    newcomer = first.anonymous()
    log_in(newcomer)
    Server(second.container, second.url, newcomer.cookies).get("/wiki/Special:Preferences")


def load_modules(first: Server, second: Server) -> None:
    for address in re.findall(r'"(/load\.php\?[^"]+)"', first.get("/wiki/Special:BlankPage").text):
        second.get(html.unescape(address))


FLOWS = (
    *(view(f"/wiki/{page}") for page in PAGES),
    *(view(f"/index.php?title=Main_Page&action={action}") for action in ACTIONS),
    view("/index.php?search=wiki&fulltext=1"),
    edit,
    follow_a_link_back,
    log_in_again,
    load_modules,
)
