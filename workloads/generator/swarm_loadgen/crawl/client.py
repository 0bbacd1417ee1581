"""Sends generated requests with the session of a Locust file's user, and only to that user's site."""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

import gevent
import requests

from swarm_loadgen.crawl import addresses
from swarm_loadgen.crawl.danger import link_ends_session
from swarm_loadgen.crawl.elements import PageLink
from swarm_loadgen.reading_limits import MAX_JSON_BYTES
from swarm_loadgen.record import ClientRecord
from swarm_loadgen.sweep.connections import close_connections
from swarm_loadgen.sweep.messages import TASK_SECONDS
from swarm_loadgen.user_file.events import headers_of

Recording = Callable[[Mapping[str, Any]], ClientRecord]
_OF_A_SESSION = re.compile(r"host|user-agent|x-forwarded-.*|.*(auth|[cx]srf|token|key|tenant|session).*", re.IGNORECASE)
_OF_A_REQUEST = re.compile(r"cookie|content-.*|if-.*|range|accept-encoding|idempotency-key", re.IGNORECASE)
_MAX_REDIRECTS = 5
_CHUNK_BYTES = 64 * 1024


class Reply(NamedTuple):
    record: ClientRecord
    url: str
    """The last one, or the target of a redirect that was not followed."""
    media_type: str
    body: bytes


class CrawlClient:
    """`sent` are the user's own requests, which show its credentials."""

    def __init__(
        self, origin: str, cookies: Any, sent: Sequence[Any], excluded: Sequence[str], record: Recording
    ) -> None:
        self.origin = origin
        self._excluded = excluded
        self._record = record
        self._cookies = requests.cookies.RequestsCookieJar()
        self._cookies.update(cookies)
        self._headers: dict[str, str] = {}
        headers = [headers_of(request) for request in sent]
        for name, value in (pair for own in headers for pair in own.items()):
            is_constant = all(own.get(name) == value for own in headers)
            is_shared = (is_constant or _OF_A_SESSION.fullmatch(name)) and not _OF_A_REQUEST.fullmatch(name)
            is_own_cookie = name.lower() == "cookie" and not self._cookies  # the file writes this header itself
            if is_shared or is_own_cookie:
                self._headers[name] = value

    def allows(self, url: str) -> bool:
        if not addresses.is_same_origin(url, self.origin) or link_ends_session(PageLink(url)):
            return False
        return not addresses.matches(addresses.target_of(url), self._excluded)

    def send(self, method: str, url: str, route: str, limit_factor: int, **keywords: Any) -> Reply:
        began = time.time()
        response = None
        error = None
        try:
            with gevent.Timeout(TASK_SECONDS * limit_factor, TimeoutError("no complete response in time")):
                response = self._follow(method, url, keywords)
            response.raise_for_status()
        except (OSError, ValueError) as raised:  # the latter for an address that cannot be parsed
            error = raised
        body = b"" if response is None else response.content
        name = re.sub(r"\{[^}]*\}", "*", route.partition(" ")[0])
        sizes = {"start_time": began, "response_time": 1000 * (time.time() - began), "response_length": len(body)}
        event = {"request_type": method, "name": name, "url": url, "response": response, "exception": error, **sizes}
        if response is None:
            return Reply(self._record(event), url, "", body)
        url = addresses.absolute(response.url, response.headers["Location"]) if response.is_redirect else response.url
        return Reply(self._record(event), url, response.headers.get("Content-Type", ""), body)

    def _follow(self, method: str, url: str, keywords: Mapping[str, Any]) -> requests.Response:
        history: list[requests.Response] = []
        while True:
            # A connection for each request, because some servers close one after an error without saying so.
            with requests.Session() as session:
                session.trust_env = False
                session.cookies = self._cookies
                session.headers.update(self._headers)
                session.verify = False  # as for FastHttpUser; these requests stay in a disposable cluster
                with session.request(method, url, allow_redirects=False, stream=True, **keywords) as hop:
                    hop._content = _start_of(hop)
                close_connections(session)
            url = addresses.absolute(url, hop.headers.get("Location", ""))
            # The page after a form is only another link.
            if not (method == "GET" and hop.is_redirect and self.allows(url) and len(history) < _MAX_REDIRECTS):
                hop.history = history
                return hop
            history.append(hop)


def _start_of(response: requests.Response) -> bytes:
    """Read a bounded part of the body, and nothing of a stream that never ends."""
    body = b""
    if "event-stream" not in response.headers.get("Content-Type", ""):
        for chunk in response.iter_content(_CHUNK_BYTES):
            body += chunk
            if len(body) > MAX_JSON_BYTES:
                break
    return body
