"""The HTTP client of the ground truths."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Callable
from typing import Any

import requests

REQUEST_SECONDS = 60
_ASSET = re.compile(r"""<(?:script|link)[^>]+(?:src|href)=["']([^"':]+\.(?:js|css)(?:\?[^"']*)?)["']""")


class UnexpectedResponseError(Exception):
    def __init__(self, server: Server, request: str, status: int) -> None:
        super().__init__(f"{request}: {status}")
        self.server, self.request, self.status = server, request, status


@dataclasses.dataclass(frozen=True)
class Server:
    """One container. The servers of a visitor share `cookies`, as if they were behind one address."""

    container: str
    url: str
    cookies: dict[str, str]

    def get(self, path: str, expect: int = 200, **options: Any) -> requests.Response:
        return self.send("GET", path, expect, **options)

    def post(self, path: str, expect: int = 200, **options: Any) -> requests.Response:
        return self.send("POST", path, expect, **options)

    def send(self, method: str, path: str, expect: int = 200, **options: Any) -> requests.Response:
        """Send a request, and raise UnexpectedResponseError unless the response is complete and has this status."""
        with requests.Session() as session:
            session.trust_env = False
            options |= {"cookies": self.cookies, "allow_redirects": False, "timeout": REQUEST_SECONDS}
            response = session.request(method, self.url + path, stream=True, **options)
            try:
                complete = response.content is not None
            except requests.exceptions.ChunkedEncodingError:
                complete = False
        self.cookies.update(response.cookies.get_dict())
        if response.status_code != expect or not complete:
            raise UnexpectedResponseError(self, f"{method} {path.partition('?')[0]}", response.status_code)
        return response

    def submit(self, page: str, token: str, fields: dict[str, Any], action: str = "", **options: Any) -> str:
        """Post a form with the page's CSRF field `token`, and return the address of the redirect."""
        field = re.search(rf'<input[^>]*name="{token}"[^>]*value="([^"]*)"', self.get(page).text)
        data = fields | ({token: field[1]} if field else {})
        return self.post(action or page, **{"expect": 302, "data": data} | options).headers.get("Location", "")

    def anonymous(self) -> Server:
        return dataclasses.replace(self, cookies={})


Flow = Callable[[Server, Server], None]
"""Writes on the first server, and uses the result on the second."""


def load_assets(page: str, first: Server, second: Server) -> None:
    """Request a page from one server, and its scripts and styles from the other."""
    for asset in _ASSET.findall(first.get(page).text.replace(first.url, "")):
        second.get("/" + asset.removeprefix(".").removeprefix("/"))
