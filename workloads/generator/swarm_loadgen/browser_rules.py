"""Explains why a browser would reject a response with a good status, per the Fetch, HTML and SRI standards. Pure.

Each check returns a phrase that completes "the response ...", or an empty string. The phrase never quotes the server.
The ledger decides whether a rejection is new, and therefore a loss.
"""

from __future__ import annotations

import base64
import hashlib
import ipaddress
import re
import urllib.parse
from collections.abc import Mapping
from email.message import Message

# How a page uses an asset. Browsers are lenient about all other uses, such as images.
SCRIPT = "script"
MODULE = "module"
STYLE = "stylesheet"
FRAME = "frame"

_DEFAULT_PORTS = {"http": 80, "https": 443}
REDIRECT_STATUSES = (301, 302, 303, 307, 308)
_METHOD_PRESERVING_REDIRECTS = (307, 308)
_UNSAFE_SCHEMES = ("about", "blob", "data", "file", "javascript")
"""Any other scheme is allowed in a page's redirect, because it may open an application."""
_FORBIDDEN_IN_HOST = re.compile(r"[\x00-\x20#%/<>?@\\^|\x7f]")
_NO_HOST = re.compile(r"(?:https?:)?//+(?:[?#]|$)", re.IGNORECASE)
_SIMPLE_METHODS = ("GET", "HEAD", "POST")
_JAVASCRIPT = re.compile(
    r"(?:application|text)/(?:x-)?(?:ecma|java)script|text/(?:javascript1\.[0-5]|jscript|livescript)"
)
_NEVER_SCRIPT = ("audio/", "image/", "video/", "text/csv")
_INTEGRITY = re.compile(r"(?<!\S)(sha256|sha384|sha512)-([\w+/=-]*)", re.IGNORECASE)


def origin_of(url: str) -> tuple[str, str, int | None] | None:
    """Return the scheme, host and port of a URL; None if it is invalid."""
    try:
        parts = urllib.parse.urlsplit(url)
        return parts.scheme, parts.hostname or "", parts.port or _DEFAULT_PORTS.get(parts.scheme)
    except ValueError:
        return None


def is_javascript(media_type: str) -> bool:
    return _JAVASCRIPT.fullmatch(media_type) is not None


def is_insecure(url: str) -> bool:
    """Whether the URL is mixed content in an HTTPS page. Browsers trust the loopback interface."""
    scheme, host, _ = origin_of(url) or ("", "", None)
    if scheme != "http" or host == "localhost" or host.endswith(".localhost"):
        return False
    try:
        return not ipaddress.ip_address(host).is_loopback
    except ValueError:
        return True


def parse_cookies(text: str) -> dict[str, str]:
    """Parse a Cookie header. `http.cookies` would drop all cookies because of one value that browsers accept."""
    pairs = (part.partition("=") for part in text.split(";"))
    return {name.strip(): value.strip() for name, equals, value in pairs if equals and name.strip()}


def redirect_rejection(
    url: str, method: str, status: int, headers: Message, cookie: str, *, use: str | None = None
) -> str:
    """Check a redirect. `cookie` is the request's Cookie header; `use` is None for a page."""
    locations = (
        {location.strip() for location in headers.get_all("Location", [])} if status in REDIRECT_STATUSES else set()
    )
    if len(locations) > 1:
        return "redirects to several locations"
    if not any(locations):
        return ""
    target = _resolve(url, locations.pop())
    if target is None:
        return "redirects to an invalid URL"
    scheme = target.partition(":")[0].lower()
    if scheme in _UNSAFE_SCHEMES or (use is not None and scheme not in _DEFAULT_PORTS):
        return "redirects to a URL that is not HTTP"
    if use and url.startswith("https:") and is_insecure(target):
        return "redirects to http://, which is mixed content"
    is_repeated = method in ("GET", "HEAD") or status in _METHOD_PRESERVING_REDIRECTS
    # With a new cookie, the next request differs and may get another response.
    sent = parse_cookies(cookie)
    has_new_cookie = any(cookie.partition("=")[0].strip() not in sent for cookie in headers.get_all("Set-Cookie", []))
    return "redirects to itself" if is_repeated and not has_new_cookie and _is_same_resource(url, target) else ""


def cors_rejection(url: str, method: str, sent: Mapping[str, str], status: int, headers: Message) -> str:
    """Apply the CORS check to a cross-origin request. `sent` holds the request headers, with lowercase names."""
    origin = sent.get("origin")
    if origin is None or origin_of(origin) == origin_of(url):
        return ""
    allowed = _header(headers, "Access-Control-Allow-Origin")
    if allowed not in ("*", origin):
        return "fails the CORS check: Access-Control-Allow-Origin does not allow the origin"
    if "cookie" in sent and (allowed == "*" or _header(headers, "Access-Control-Allow-Credentials") != "true"):
        return "fails the CORS check: credentials are not allowed"
    requested = sent.get("access-control-request-method")
    if method != "OPTIONS" or requested is None:
        return ""
    if not 200 <= status < 300:
        return "fails the CORS preflight: its status is not 2xx"
    if not {requested, "*"} & {*_SIMPLE_METHODS, *_split_list(_header(headers, "Access-Control-Allow-Methods"))}:
        return "fails the CORS preflight: the method is not allowed"
    names = _split_list(_header(headers, "Access-Control-Allow-Headers").lower())
    missing = set(_split_list(sent.get("access-control-request-headers", "").lower())) - set(names)
    return "fails the CORS preflight: a header is not allowed" if missing and "*" not in names else ""


def media_type_rejection(use: str, headers: Message, *, is_quirks_mode: bool) -> str:
    types = [value.partition(";")[0].strip() for value in _split_list(_header(headers, "Content-Type").lower())]
    media_type = next((candidate for candidate in reversed(types) if "/" in candidate and candidate != "*/*"), "")
    is_strict = _split_list(_header(headers, "X-Content-Type-Options").lower())[:1] == ["nosniff"]
    if use == STYLE and media_type != "text/css" and (is_strict or (media_type and not is_quirks_mode)):
        return "is a stylesheet, but its media type is not text/css"
    is_checked = use == MODULE or (use == SCRIPT and (is_strict or media_type.startswith(_NEVER_SCRIPT)))
    return f"is a {use}, but its media type is not JavaScript" if is_checked and not is_javascript(media_type) else ""


def integrity_rejection(integrity: str, content: bytes) -> str:
    """Check the content against an `integrity` attribute. Only the strongest algorithm in it counts."""
    hashes = [(name.lower(), value) for name, value in _INTEGRITY.findall(integrity)]
    if not hashes:
        return ""
    strongest = max(name for name, _ in hashes)
    expected = {value.replace("-", "+").replace("_", "/").rstrip("=") for name, value in hashes if name == strongest}
    actual = base64.b64encode(hashlib.new(strongest, content).digest()).decode().rstrip("=")
    return "" if actual in expected else "does not match the integrity hash in the page"


def _resolve(url: str, location: str) -> str | None:
    location = location.replace("\\", "/")
    try:
        target = urllib.parse.urljoin(url, location)
    except ValueError:
        return None
    origin = origin_of(target)
    if origin is None or _NO_HOST.match(location):
        return None
    scheme, host, _ = origin
    has_empty_host = not host and bool(urllib.parse.urlsplit(target).netloc)
    is_invalid = has_empty_host or _FORBIDDEN_IN_HOST.search(urllib.parse.unquote(host))
    return None if scheme in _DEFAULT_PORTS and is_invalid else target


def _is_same_resource(url: str, other: str) -> bool:
    if origin_of(url) != origin_of(other):
        return False
    first = urllib.parse.urlsplit(url)
    second = urllib.parse.urlsplit(other)
    return (first.path or "/", first.query) == (second.path or "/", second.query)


def _header(headers: Message, name: str) -> str:
    return ", ".join(value.strip() for value in headers.get_all(name, []))


def _split_list(header: str) -> list[str]:
    return [item.strip() for item in header.split(",") if item.strip()]
