"""Decides which links and controls look dangerous, and which of those may end the session. Pure.

A real site gets neither. A twin gets the merely dangerous ones too, after all others.
"""

from __future__ import annotations

import re
from urllib.parse import urlsplit

from swarm_loadgen.config import SAFE_METHODS
from swarm_loadgen.crawl.addresses import target_of
from swarm_loadgen.crawl.elements import PageControl, PageLink
from swarm_loadgen.crawl.words import DESTRUCTIVE, SIGNS_OUT, phrases, words

_CREDENTIALS = phrases(
    r"password|passwd|2 ?fa|mfa|t?otp|two factor|webauthn|passkeys?|sudo|permissions?|roles?|transfer|regenerate|rotate"
    r"|(?:change|update|set|primary) (?:e ?mail|user ?name)|(?:accounts?|user|profile|settings|me) e ?mails?"
    r"|sign ?up|register|lock|block|lang|language|locale|english"
)
_ACCESS = phrases(rf"{_CREDENTIALS.pattern}|unpublish|archive|clear|reset")
"""Topics whose pages may be read, but not changed. After a change of language, labels would no longer warn."""
_OF_AN_ACCOUNT = phrases(
    r"(?:account|user|profile|session|token|key|group|team|member|organi[sz]ation|tenant|workspace)s?|me|auth"
)
_WARNING_STYLE = phrases("danger|destructive")
_SETS_LANGUAGE = re.compile(r"[/?&](?:set_?|_)?(?:lang|language|locale|hl)[/=][a-z]{2,3}(?![a-z])", re.IGNORECASE)


def is_dangerous_text(*texts: str) -> bool:
    text = words(*texts)
    return bool(DESTRUCTIVE.search(text) or _ACCESS.search(text))


def is_dangerous_operation(operation: str, *, is_write: bool) -> bool:
    return bool(DESTRUCTIVE.search(operation) or (is_write and _ACCESS.search(operation)))


def is_dangerous_link(link: PageLink) -> bool:
    has_warning = DESTRUCTIVE.search(words(link.label, link.hints)) or _WARNING_STYLE.search(words(link.hints))
    return bool(has_warning or _SETS_LANGUAGE.search(link.url) or DESTRUCTIVE.search(words(target_of(link.url))))


def is_dangerous_control(control: PageControl, page_url: str) -> bool:
    if is_dangerous_text(control.label, control.hints, control.heading) or _WARNING_STYLE.search(words(control.hints)):
        return True
    operation = words(control.method, target_of(control.target))
    if control.target and is_dangerous_operation(operation, is_write=control.method not in SAFE_METHODS):
        return True
    page = route_words(page_url)
    if control.fields and control.method != "GET" and not control.target and is_dangerous_text(page):
        return True
    return _asks_for_own_password(control, page)


def link_ends_session(link: PageLink) -> bool:
    return bool(_SETS_LANGUAGE.search(link.url)) or _signs_out(words(link.label, link.hints, target_of(link.url)))


def form_ends_session(control: PageControl, page_url: str, operation: str) -> bool:
    """`operation` has the words of the form's target, and of the hidden fields that name what it does."""
    text = f"{words(control.label, control.hints)} {operation}"
    return _signs_out(text) or bool(_CREDENTIALS.search(text)) or _asks_for_own_password(control, route_words(page_url))


def _signs_out(text: str) -> bool:
    return bool(SIGNS_OUT.search(text) or (DESTRUCTIVE.search(text) and _OF_AN_ACCOUNT.search(text)))


def route_words(url: str) -> str:
    parts = urlsplit(url)
    return words(parts.path, parts.fragment.partition("?")[0])


def _asks_for_own_password(control: PageControl, page: str) -> bool:
    """Whether a form may ask for the user's own password. A form that creates something, such as a user, does not."""
    passwords = [words(field.name, field.hints) for field in control.fields if field.type == "password"]
    if not passwords:
        return False
    creates = phrases("add|new|create").search(f"{page} {route_words(control.target)} {words(control.label)}")
    return not creates or any(phrases("current|old").search(password) for password in passwords)
