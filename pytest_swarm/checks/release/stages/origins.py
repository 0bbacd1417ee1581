"""Translates between the proxy's origin, which the client uses, and the one that the application expects. Pure."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Iterator
from urllib.parse import quote

from pytest_swarm.stack.client.messages import Headers, Request, Response, without

_CONDITIONS = ("if-none-match", "if-modified-since")
_COOKIE_DOMAIN = re.compile(r";\s*domain=[^;]*", re.IGNORECASE)
_COOKIE_SECURE = re.compile(r";\s*(?:secure|samesite=none|partitioned)\s*(?=;|$)", re.IGNORECASE)
_SECURE_PREFIXES = ("__secure-", "__host-", "__http-")
_ALIAS = "swarm-rollout."
_LINKING_TYPE = re.compile(r"html|json|xml|javascript")
_INTEGRITY = re.compile(r"""(?<=\s)(?=integrity=["']?sha\d)""")


@dataclasses.dataclass(frozen=True)
class Origins:
    """Rewrites messages between `proxy` and `public`, such as `https://shop.example`. Each request gets `headers`."""

    proxy: str
    public: str
    headers: Headers = dataclasses.field(default=(), repr=False)
    hosts: frozenset[str] = frozenset()
    """Further addresses of the proxy, such as `localhost:8000` or `web`."""

    def seen_by(self, request: Request) -> Origins:
        """Return the origins for the address that the client used, because its cookies belong to that address."""
        host = request.header("host").lower()
        # Any name may resolve to the loopback address, but only known ones get the added headers.
        is_alias = ":" in host and not self.headers and f"localhost:{host.rpartition(':')[2]}" in self.hosts
        return dataclasses.replace(self, proxy=f"http://{host}") if is_alias or host in self.hosts else self

    def is_foreign(self, request: Request) -> bool:
        """Whether a request is meant for another host, or comes from a page of another site."""
        aliases = [self.proxy.replace("127.0.0.1", "localhost"), *(f"http://{host}" for host in self.hosts)]
        own = (self.proxy, self.public, *aliases)
        return (
            request.header("host") not in [origin.partition("://")[2] for origin in own]
            or request.header("origin") not in ("", "null", *own)
            or request.header("sec-fetch-site") == "cross-site"
        )

    def inbound(self, request: Request) -> Request:
        """Return the request as the application receives it."""
        # An uncompressed, complete response can be compared; a 304 cannot.
        dropped = ["host", "accept-encoding", "cookie", *(_CONDITIONS if request.method == "GET" else ())]
        dropped += [name.lower() for name, _ in self.headers]
        own = [(name, _replace(value, self.proxy, self.public)) for name, value in without(request.headers, dropped)]
        added = [*without(self.headers, ("host", "cookie"))]
        if request.header("accept-encoding") and without(added, ["accept-encoding"]) == tuple(added):
            # Browsers always send this header, and some servers fail without it.
            added.append(("Accept-Encoding", "identity"))
        if cookies := _merged_cookies(self.headers, request.headers):
            added.append(("Cookie", cookies))
        return dataclasses.replace(
            request,
            target=_replace(request.target, self.proxy, self.public),
            headers=(("Host", self.public.partition("://")[2]), *own, *added),
            body=_replace(request.body.decode("latin-1"), self.proxy, self.public).encode("latin-1"),
        )

    def outbound_headers(self, headers: Headers) -> Headers:
        cookies = [
            (name, cookie) for name, value in headers if name.lower() == "set-cookie" for cookie in _cookies(value)
        ]
        others = without(headers, ["set-cookie"])
        return *((name, _replace(value, self.public, self.proxy)) for name, value in others), *cookies

    def outbound_body(self, body: bytes, media_type: str) -> bytes:
        """Rewrite the origin in a body. Pages lose `integrity` attributes, which a rewritten script would fail."""
        if not _LINKING_TYPE.search(media_type):
            return body
        text = _replace(body.decode("latin-1"), self.public, self.proxy)
        return (_INTEGRITY.sub("data-", text) if "html" in media_type else text).encode("latin-1")


def is_unmodified(request: Request, response: Response) -> bool:
    """Evaluate the conditions that `inbound` has removed."""
    if request.method != "GET" or response.status != 200:
        return False
    if tags := request.header("if-none-match").replace("W/", ""):
        return response.header("etag").removeprefix("W/") in map(str.strip, tags.split(","))
    return request.header("if-modified-since") == response.header("last-modified") != ""


def _replace(text: str, old: str, new: str) -> str:
    """Replace an origin as text, URLs and JSON spell it, but not a longer host name or port that begins with it."""
    for spell in (str, lambda url: quote(url, safe=""), lambda url: url.replace("/", "\\/")):
        if spell(old) in text:
            text = spell(new).join(re.split(rf"{re.escape(spell(old))}(?![\w-]|[.:]\w)", text))
    return text


def _cookies(value: str) -> Iterator[str]:
    """Make a cookie valid for the proxy, which has no TLS.

    A prefixed cookie is set twice: browsers reject it unless it is Secure, and other clients then do not return it.
    """
    value = _COOKIE_DOMAIN.sub("", value)
    if value.lower().startswith(_SECURE_PREFIXES):
        yield value
        value = _ALIAS + value
    yield _COOKIE_SECURE.sub("", value)


def _merged_cookies(given: Headers, sent: Headers) -> str:
    """Merge cookies. The client's own overrides an alias or a given one, because the site may have renewed it."""
    own, others = (
        re.findall(r"[^;\s][^;]*", ";".join(value for name, value in headers if name.lower() == "cookie"))
        for headers in (sent, given)
    )
    cookies = [cookie for cookie in own if not cookie.startswith(_ALIAS)]
    for cookie in (*(cookie.removeprefix(_ALIAS) for cookie in own), *others):
        if cookie.partition("=")[0] not in (cookie.partition("=")[0] for cookie in cookies):
            cookies.append(cookie)
    return "; ".join(cookies)
