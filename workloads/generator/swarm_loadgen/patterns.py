"""Recognises errors and sign-outs in titles, locations and names. Pure.

The ledger applies these rules to records. The load generator has a copy of this file, and applies them to text that is
not masked yet: masking the value of `?next=/login` must not hide a sign-out.
"""

from __future__ import annotations

import re

LOGIN, ERROR_PLACE, ERROR_TITLE, SESSION_COOKIE = "login", "error-place", "error-title", "session-cookie"

ERROR_MEMBERS = frozenset({"error", "errors", "exception", "errormessage", "error_message"})
"""The lowercase names of JSON members that report an error, unless they are empty."""
FAILURE_WORDS = frozenset(
    {"error", "fail", "failed", "failing", "failure", "unhealthy", "down", "unavailable", "out_of_service", "critical"}
)
"""The lowercase states with which a response reports a failure."""

_LOGIN = re.compile(
    r"(?:^|[/._-])(?:log[-_]?(?:in|on)|sign[-_]?in|auth|authorize|oauth2?|sso|saml2?)(?=$|[/._?-])", re.IGNORECASE
)
_SESSION = re.compile(
    r"^(?!.*[cx]srf).*(?:sess|sid\b|auth|log(?:ged)?[-_]?in|user|remember|jwt|token|identity|account|basket|cart)",
    re.IGNORECASE,
)
"""Names of cookies without which a user is somebody else."""
_OF_BALANCER = re.compile(
    r"(?:AWSALB|AWSELB|ARRAffinity|BIGip|__cf|GCLB|SERVER_?ID|ROUTE(?:ID)?$|INGRESSCOOKIE|STICKY|_[0-9a-f]{5}$).*",
    re.IGNORECASE,
)
"""Names of cookies that lead to a task. Whoever asked an old one gets another."""
_ERROR_TITLES = tuple(
    re.compile(pattern, re.IGNORECASE)
    for pattern in (
        # A status, such as "502 Bad Gateway".
        r"^\W*(?:error|http)?\W*[45]\d\d\b",
        # Words of errors.
        r"\b(?:error|exception|unavailable|not found)\b",
        # Words of a pause.
        r"\b(?:under|for|scheduled) maintenance\b",
        r"\bbe (?:right )?back\b",
        # "Maintenance" as the whole title, or as its part beside the site's name.
        r"(?:^|\s[^\w\s&+]\s)\W*(?:(?:web)?site )?maintenance(?: mode| page)?\W*(?:$|\s[^\w\s&+]\s)",
        # A server shows a folder where its page is missing.
        r"^(?:index of|directory listing for) /",
        # The page of a server that has no other yet.
        r"^(?:welcome to nginx|caddy works|iis windows)\b|\bapache2? .*\bdefault page\b",
    )
)
"""What a page is called that stands in for the service's own."""
_ERROR_PLACE = re.compile(r"/(?:maintenance|unavailable|error)(?=$|[/._?-])", re.IGNORECASE)
"""Where a redirect leads to such a page."""


def signs_of_location(location: str) -> set[str]:
    """Return LOGIN and ERROR_PLACE, as far as a redirect leads to such a page."""
    return {sign for sign, pattern in ((LOGIN, _LOGIN), (ERROR_PLACE, _ERROR_PLACE)) if pattern.search(location)}


def is_error_title(title: str) -> bool:
    return any(pattern.search(title) for pattern in _ERROR_TITLES)


def is_session_cookie(name: str) -> bool:
    return _SESSION.search(name) is not None and not is_balancer_cookie(name)


def is_balancer_cookie(name: str) -> bool:
    return _OF_BALANCER.match(name) is not None
