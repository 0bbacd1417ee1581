"""Stores and sends the cookies of one client according to RFC 6265."""

from __future__ import annotations

import http.client
import http.cookiejar
import re
import types
import urllib.request
from collections.abc import Mapping, Sequence
from typing import Any

from swarm_loadgen.browser_rules import parse_cookies

# The limits of browsers.
_MAX_COOKIES = 180
_MAX_COOKIE_BYTES = 4096
_LOOPBACK = re.compile(r"(?:(?:.*\.)?localhost|127\.[0-9.]+|\[::1\])(?::[0-9]+)?", re.IGNORECASE)
_EXPIRY = re.compile(r";\s*(?:max-age|expires)\s*=[^;]*", re.IGNORECASE)
_PATH = re.compile(r";\s*path\s*=\s*(/[^;\s]*)", re.IGNORECASE)


class CookieJar:
    """The cookies for one site. `host` is the Host header of the requests, not the address that they are sent to."""

    def __init__(self, scheme: str, host: str) -> None:
        # Browsers send Secure cookies to the loopback without TLS.
        self._origin = f"{'https' if _LOOPBACK.fullmatch(host) else scheme}://{host}"
        # `http.cookiejar` mishandles `Domain=localhost`. With a single site, a Domain of its host is redundant.
        name = re.escape(re.sub(r":[0-9]*$", "", host))
        self._host_domain = re.compile(rf";\s*domain\s*=\s*\.?{name}\s*(?=;|$)", re.IGNORECASE)
        self._jar = http.cookiejar.CookieJar()
        self._superseded: set[str] = set()  # configured cookies that the server has since set or deleted

    def header(self, path: str, configured: str) -> str:
        """Return the Cookie header for a request. `configured` is the user's header, which starts the session."""
        initial = [
            cookie.strip()
            for cookie in configured.split(";")
            if cookie.partition("=")[0].strip() not in self._superseded
        ]
        return "; ".join(filter(None, [*initial, self._header_from(self._jar, path)]))

    def store(self, path: str, configured: str, lines: Sequence[str]) -> None:
        """Store the Set-Cookie lines of the response to a request for this path."""
        lines = [line for line in lines if len(line.partition(";")[0]) <= _MAX_COOKIE_BYTES]
        if not lines:
            return
        self._extract(self._jar, path, lines)
        for cookie in list(self._jar)[:-_MAX_COOKIES]:
            self._jar.clear(cookie.domain, cookie.path, cookie.name)
        initial = parse_cookies(configured).keys() - self._superseded
        if same_name := [line for line in lines if line.partition("=")[0].strip() in initial]:
            # A scratch jar shows which lines apply to this path. Without their expiry, it also keeps deletions.
            trial = http.cookiejar.CookieJar()
            self._extract(trial, path, [_EXPIRY.sub("", line) for line in same_name])
            self._superseded.update(parse_cookies(self._header_from(trial, path)))

    def _header_from(self, jar: http.cookiejar.CookieJar, path: str) -> str:
        request = self._request(path)
        jar.add_cookie_header(request)
        return request.get_header("Cookie", "")

    def _extract(self, jar: http.cookiejar.CookieJar, path: str, lines: Sequence[str]) -> None:
        headers = http.client.HTTPMessage()
        for line in lines:
            headers["Set-Cookie"] = self._host_domain.sub("", line)
        response: Any = types.SimpleNamespace(info=lambda: headers)
        jar.extract_cookies(response, self._request(path))

    def _request(self, path: str) -> urllib.request.Request:
        return urllib.request.Request(self._origin + (path if path.startswith("/") else "/"))


def replaced_cookies(sent: Mapping[str, str], path: str, lines: Sequence[str]) -> list[str]:
    """Return the names of the sent cookies to which these Set-Cookie lines assign a new value."""
    received: dict[str, str] = {}
    for line in lines:
        scope = _PATH.search(line)
        if scope is None or f"{path.partition('?')[0]}/".startswith(f"{scope[1].rstrip('/')}/"):
            received |= parse_cookies(line.partition(";")[0])
    return sorted(name for name, value in received.items() if sent.get(name, value) != value)
