"""Translates between the proxy's origin, which the client uses, and the one that the application expects. Pure."""

from __future__ import annotations

import dataclasses
import re
from urllib.parse import quote

from pytest_swarm.replay.messages import Headers, Request, without

_CONDITIONS = ("if-none-match", "if-modified-since")
_COOKIE_DOMAIN = re.compile(r";\s*domain=[^;]*", re.IGNORECASE)
_COOKIE_SECURE = re.compile(r";\s*(?:secure|samesite=none)\s*(?=;|$)", re.IGNORECASE)
_LINKING_TYPE = re.compile(r"html|json|xml")


@dataclasses.dataclass(frozen=True)
class Origins:
    """`proxy` and `public` are origins such as `https://shop.example`. `headers` are added to every request."""

    proxy: str
    public: str
    headers: Headers = dataclasses.field(default=(), repr=False)

    def inbound(self, request: Request) -> Request:
        """Return the request as the application receives it."""
        # An uncompressed, complete response can be compared; a 304 cannot.
        dropped = ("host", "accept-encoding", *(_CONDITIONS if request.method == "GET" else ()))
        own = [(name, _replace(value, self.proxy, self.public)) for name, value in without(request.headers, dropped)]
        added = without(self.headers, ("host", *(name.lower() for name, _ in own)))
        return dataclasses.replace(
            request,
            target=_replace(request.target, self.proxy, self.public),
            headers=(("Host", self.public.partition("://")[2]), *own, *added),
            body=_replace(request.body.decode("latin-1"), self.proxy, self.public).encode("latin-1"),
        )

    def outbound_headers(self, headers: Headers) -> Headers:
        return tuple(
            (name, _cookie(value) if name.lower() == "set-cookie" else _replace(value, self.public, self.proxy))
            for name, value in headers
        )

    def outbound_body(self, body: bytes, media_type: str) -> bytes:
        """Scripts and styles stay as they are: a page may have their checksums."""
        if not _LINKING_TYPE.search(media_type):
            return body
        return _replace(body.decode("latin-1"), self.public, self.proxy).encode("latin-1")


def _replace(text: str, old: str, new: str) -> str:
    """Replace an origin as text, URLs and JSON spell it, but not a longer host name or port that begins with it."""
    for spell in (str, lambda each: quote(each, safe=""), lambda each: each.replace("/", "\\/")):
        if spell(old) in text:
            text = spell(new).join(re.split(rf"{re.escape(spell(old))}(?![\w-]|[.:]\w)", text))
    return text


def _cookie(value: str) -> str:
    """Make a cookie valid for the proxy, which has no TLS. Browsers reject a prefixed cookie that is not Secure."""
    value = _COOKIE_DOMAIN.sub("", value)
    return value if value.startswith(("__Secure-", "__Host-")) else _COOKIE_SECURE.sub("", value)
