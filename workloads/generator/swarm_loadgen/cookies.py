"""The cookies of one client, stored and sent by the rules of RFC 6265."""

from __future__ import annotations

import http.client
import http.cookiejar
import re
import types
import urllib.request
from collections.abc import Mapping, Sequence
from typing import Any

_MOST_COOKIES = 180
_MOST_COOKIE_BYTES = 4096
"""Both are the limits of browsers."""
_LOOPBACK = re.compile(r"(?:(?:.*\.)?localhost|127\.[0-9.]+|\[::1\])(?::[0-9]+)?", re.IGNORECASE)
_EXPIRY = re.compile(r";\s*(?:max-age|expires)\s*=[^;]*", re.IGNORECASE)
_PATH = re.compile(r";\s*path\s*=\s*(/[^;\s]*)", re.IGNORECASE)


class Cookies:
    """The cookie jar for one site. `host` is the Host header of its requests, not the address that they go to."""

    def __init__(self, scheme: str, host: str) -> None:
        # Browsers send Secure cookies to the loopback without TLS.
        self._origin = f"{'https' if _LOOPBACK.fullmatch(host) else scheme}://{host}"
        # `http.cookiejar` mishandles `Domain=localhost`. For one site, naming its own host changes nothing.
        name = re.escape(re.sub(r":[0-9]*$", "", host))
        self._own_domain = re.compile(rf";\s*domain\s*=\s*\.?{name}\s*(?=;|$)", re.IGNORECASE)
        self._jar = http.cookiejar.CookieJar()
        self._superseded: set[str] = set()
        """The names of the user's own cookies that the server has since set or deleted."""

    def header(self, path: str, given: str) -> str:
        """Return the Cookie header for a request. `given` is the user's own, with which a session begins."""
        own = [each.strip() for each in given.split(";") if each.partition("=")[0].strip() not in self._superseded]
        return "; ".join(filter(None, [*own, self._header_from(self._jar, path)]))

    def store(self, path: str, given: str, lines: Sequence[str]) -> None:
        """Store the Set-Cookie lines of the response to a request for this path."""
        lines = [line for line in lines if len(line.partition(";")[0]) <= _MOST_COOKIE_BYTES]
        if not lines:
            return
        self._extract(self._jar, path, lines)
        for cookie in list(self._jar)[:-_MOST_COOKIES]:
            self._jar.clear(cookie.domain, cookie.path, cookie.name)
        own = cookies_in(given).keys() - self._superseded
        if same_name := [line for line in lines if line.partition("=")[0].strip() in own]:
            # Without its expiry, a deletion shows whether its other attributes apply to this request.
            trial = http.cookiejar.CookieJar()
            self._extract(trial, path, [_EXPIRY.sub("", line) for line in same_name])
            self._superseded.update(cookies_in(self._header_from(trial, path)))

    def _header_from(self, jar: http.cookiejar.CookieJar, path: str) -> str:
        request = self._request(path)
        jar.add_cookie_header(request)
        return request.get_header("Cookie", "")

    def _extract(self, jar: http.cookiejar.CookieJar, path: str, lines: Sequence[str]) -> None:
        headers = http.client.HTTPMessage()
        for line in lines:
            headers["Set-Cookie"] = self._own_domain.sub("", line)
        response: Any = types.SimpleNamespace(info=lambda: headers)
        jar.extract_cookies(response, self._request(path))

    def _request(self, path: str) -> urllib.request.Request:
        return urllib.request.Request(self._origin + (path if path.startswith("/") else "/"))


def cookies_in(text: str) -> dict[str, str]:
    """Read `name=value; other=value`."""
    pairs = (part.partition("=") for part in text.split(";"))
    return {name.strip(): value.strip() for name, equals, value in pairs if equals and name.strip()}


def replaced(sent: Mapping[str, str], path: str, lines: Sequence[str]) -> list[str]:
    """Return the names of the cookies that a request sent, and to which its response gives a new value."""
    given: dict[str, str] = {}
    for line in lines:
        scope = _PATH.search(line)
        if scope is None or f"{path.partition('?')[0]}/".startswith(f"{scope[1].rstrip('/')}/"):
            given |= cookies_in(line.partition(";")[0])
    return sorted(name for name, value in given.items() if sent.get(name, value) != value)
