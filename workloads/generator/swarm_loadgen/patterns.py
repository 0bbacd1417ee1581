"""Recognises errors and sign-outs in titles, locations and names. Pure.

The ledger applies these rules to records. The load generator also applies them before masking, because masking the
value of `?next=/login` must not hide a sign-out.
"""

from __future__ import annotations

import re

LOGIN, ERROR_LOCATION, ERROR_TITLE, SESSION_COOKIE = "login", "error-place", "error-title", "session-cookie"

ERROR_MEMBERS = frozenset({"error", "errors", "exception", "errormessage", "error_message"})
"""The lowercase names of JSON members that report an error, unless they are empty."""
FAILURE_WORDS = frozenset(
    {"error", "fail", "failed", "failing", "failure", "unhealthy", "down", "unavailable", "out_of_service", "critical"}
)
"""The lowercase state values that report a failure."""

_LOGIN = re.compile(
    r"(?:^|[/._-])(?:log[-_]?(?:in|on)|sign[-_]?in|auth(?:enticate|orize)?|oauth2?|sso|saml2?)(?=$|[/._?-])",
    re.IGNORECASE,
)
_SESSION_COOKIE = re.compile(
    r"^(?!.*[cx]srf).*(?:sess|sid\b|auth|log(?:ged)?[-_]?in|user|remember|jwt|token|identity|account|basket|cart)",
    re.IGNORECASE,
)
"""Cookies that identify a user or a session."""
_BALANCER_COOKIE = re.compile(
    r"(?:AWSALB|AWSELB|ARRAffinity|BIGip|__cf|GCLB|SERVER_?ID|ROUTE(?:ID)?$|INGRESSCOOKIE|STICKY|_[0-9a-f]{5}$).*",
    re.IGNORECASE,
)
"""Sticky-session cookies. A client whose task was replaced gets a new value."""
_ERROR_TITLES = tuple(
    re.compile(pattern, re.IGNORECASE)
    for pattern in (
        # A status, such as "502 Bad Gateway".
        r"^\W*(?:error|http)?\W*[45]\d\d\b",
        r"\b(?:error|exception|unavailable|not found)\b",
        r"\b(?:under|for|scheduled) maintenance\b",
        r"\bbe (?:right )?back\b",
        # "Maintenance" as the whole title, or as the part next to the site name.
        r"(?:^|\s[^\w\s&+]\s)\W*(?:(?:web)?site )?maintenance(?: mode| page)?\W*(?:$|\s[^\w\s&+]\s)",
        # A directory listing, which a server shows when the index page is missing.
        r"^(?:index of|directory listing for) /",
        # The default page of an unconfigured server.
        r"^(?:welcome to nginx|caddy works|iis windows)\b|\bapache2? .*\bdefault page\b",
    )
)
"""The titles of pages that are served in place of the service's content."""
_ERROR_PATH = re.compile(r"/(?:maintenance|unavailable|error)(?=$|[/._?-])", re.IGNORECASE)


def classify_location(location: str) -> set[str]:
    """Return LOGIN if a redirect leads to a login page, and ERROR_LOCATION if it leads to an error page."""
    return {sign for sign, pattern in ((LOGIN, _LOGIN), (ERROR_LOCATION, _ERROR_PATH)) if pattern.search(location)}


def is_error_title(title: str) -> bool:
    return any(pattern.search(title) for pattern in _ERROR_TITLES)


def is_session_cookie(name: str) -> bool:
    return _SESSION_COOKIE.search(name) is not None and not is_balancer_cookie(name)


def is_balancer_cookie(name: str) -> bool:
    return _BALANCER_COOKIE.match(name) is not None
