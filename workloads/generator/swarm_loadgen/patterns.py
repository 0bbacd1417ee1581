"""Recognises errors and sign-outs in titles, locations, messages and names. Pure.

The ledger applies these rules to records. The load generator also applies them before masking, because masking the
value of `?next=/login` must not hide a sign-out.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from http import HTTPStatus

LOGIN = "login"
ERROR_LOCATION = "error-place"
ERROR_TITLE = "error-title"
SESSION_COOKIE = "session-cookie"
NOTICE_TITLE = "notice-title"
QUOTA = "quota"
CREDENTIALS = "credentials"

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
_ERROR_WORD = re.compile(
    r"^\W*(?:http\W*)?[45]\d\d\b|\b(?:error|exception|unavailable|not found|maintenance|be (?:right )?back"
    r"|forbidden|unauthori[sz]ed|bad request|too many requests)\b",
    re.IGNORECASE,
)
_REASONS = "|".join(
    rf"{status}\W+{status.phrase}|{status.phrase}\W+{status}\W?" for status in HTTPStatus if status >= 400
)
"""Everyday phrases, such as "Gone" or "Payment required", count only beside their number."""
_NOTICE = re.compile(
    rf"(?:(?:http|error|status)\b\W*)*(?:{_REASONS}|[45]\d\d(?:\W+error)?|(?:[45]\d\d\W+)?(?:(?:page )?not found"
    r"|bad gateway|gateway time-?out|(?:(?:internal )?server |application |database |fatal )?error"
    r"|(?:(?:web)?site |service )?(?:is )?(?:temporarily )?unavailable))|error establishing a \w+ connection"
    r"|(?:(?:scheduled|planned|(?:web)?site|service|system) )*maintenance(?: mode| page| notice| in progress)?"
    r"|(?:\S+ |.* (?:is|are) )?(?:\w+ly )?(?:(?:down|closed|offline) for|under|undergoing) (?:\w+ )?maintenance"
    r"|(?:sorry\W+)?(?:we\W?ll |we will )?be (?:right )?back(?: soon| shortly)?"
    # What a server shows when the index page or its configuration is missing.
    r"|(?:index of|directory listing for) /.*|welcome to nginx.*|caddy works|iis windows.*|apache2? .*default page.*",
    re.IGNORECASE,
)
_TITLE_SEPARATOR = re.compile(r"\s[^\w\s&+]\s|[:.!]\s")
_ERROR_PATH = re.compile(
    r"/(?:maintenance|unavailable|error)(?:[-_]?(?:page|mode|notice|occurr?ed|\d+)|[-_][a-z]{2}){0,3}(?=$|[/.?])",
    re.IGNORECASE,
)
RATE_LIMIT = re.compile(r"(?i)too many (?:\w+ ){0,2}(?:attempts|requests|logins|tries)|rate.limit(?:ed| exceeded)")
_QUOTA = re.compile(
    RATE_LIMIT.pattern + r"|throttled|(?:quota|limit).{0,40}(?:reached|exceeded|exhausted|used up)"
    r"|\b(?:reached|exceed(?:ed|s)|out of|insufficient).{0,40}(?:limit|maximum|quota)",
    re.IGNORECASE,
)
_CREDENTIALS = re.compile(
    r"(?i)expired|authenticat|authori[sz]|\b(?:log(?:ged)?|sign(?:ed)?)[- ]?in\b|credentials|\bjwt\b"
    r"|(?:invalid|bad|missing).{0,20}(?:token|session|api.key)|(?:token|session|api.key).{0,20}(?:invalid|revoked)"
)
_SERVER_FAULT = re.compile(
    r"(?i)\b(?:connections?|pool|memory|disk|recursion|timeout|certificate|column|password auth)"
)
"""A server has limits and credentials of its own."""
_REDIRECT_HEADERS = ("x-inertia-location", "x-inertia-redirect", "hx-redirect", "hx-location", "x-remix-redirect")


def classify_location(location: str) -> set[str]:
    """Return LOGIN if a redirect leads to a login page, and ERROR_LOCATION if it leads to an error page."""
    return {sign for sign, pattern in ((LOGIN, _LOGIN), (ERROR_LOCATION, _ERROR_PATH)) if pattern.search(location)}


def classify_title(title: str) -> set[str]:
    """Return ERROR_TITLE if a word suggests an error, and NOTICE_TITLE if the title says nothing else."""
    parts = [part.strip(" .!") for part in _TITLE_SEPARATOR.split(title)]
    # Next to the site's name, a single word such as "Maintenance" may name a section.
    is_notice = any(map(_NOTICE.fullmatch, [title.strip(" .!"), *(part for part in parts if " " in part)]))
    if is_notice:
        return {ERROR_TITLE, NOTICE_TITLE}
    return {ERROR_TITLE} if _ERROR_WORD.search(title) else set()


def classify_message(message: str) -> set[str]:
    """Return QUOTA if an error message names the client's quota, and CREDENTIALS if it names its login."""
    signs = {sign for sign, pattern in ((QUOTA, _QUOTA), (CREDENTIALS, _CREDENTIALS)) if pattern.search(message)}
    return set() if signs and _SERVER_FAULT.search(message) else signs


def as_redirect(status: int, header: Callable[[str], str | None]) -> tuple[int, str]:
    """Return the status and the location, with a redirect that a page's script follows, such as Inertia's, as 302."""
    target = next(filter(None, map(header, _REDIRECT_HEADERS)), "") if status < 500 else ""
    return (302, target) if target else (status, header("location") or "")


def is_session_cookie(name: str) -> bool:
    return _SESSION_COOKIE.search(name) is not None and not is_balancer_cookie(name)


def is_balancer_cookie(name: str) -> bool:
    return _BALANCER_COOKIE.match(name) is not None
