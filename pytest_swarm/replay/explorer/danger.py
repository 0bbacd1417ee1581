"""Decides what the explorer must not do: log out, delete something, or lock itself out. Pure."""

from __future__ import annotations

import re
from urllib.parse import parse_qsl, unquote, urlsplit

from pytest_swarm.replay.explorer.model import Control, Link

SAFE_METHODS = ("GET", "HEAD", "OPTIONS")


def phrases(pattern: str) -> re.Pattern[str]:
    """Compile alternatives that match whole words in the output of `words`."""
    return re.compile(rf"\b(?:{pattern})\b")


_DESTRUCTIVE = phrases(
    r"(?:log|sign) ?(?:me )?(?:out|off)|exit|end session|delete\w{0,8}(?<!deleted)|del|remove|destroy|purge|erase|wipe"
    r"|trash|revoke|deactivate|disable|suspend|ban|leave|terminate|uninstall|shut ?down|restart|reboot|impersonate"
    r"|hijack|(?:close|cancel) (?:my |your )?account|accounts? (?:close|cancel)"
    r"|abmelden|löschen|déconnexion|supprimer|cerrar sesión|eliminar|borrar|excluir|sair|выйти|удалить|退出|删除"
)
"""Avoided even as a link, because some applications do these on a GET."""
_ACCESS = phrases(
    r"password|passwd|2 ?fa|mfa|t?otp|two factor|webauthn|passkeys?|sudo|permissions?|roles?|transfer|regenerate|rotate"
    r"|(?:change|update|set|primary) (?:e ?mail|user ?name)|(?:accounts?|user|profile|settings|me) e ?mails?"
    r"|sign ?up|register|lock|block|unpublish|archive|clear|reset|lang|language|locale|english"
)
"""Pages about these can be read, but nothing is changed. In another language, labels would no longer warn."""
_WARNING_STYLE = phrases("danger|destructive")
_SETS_LANGUAGE = re.compile(r"[/?&](?:set_?|_)?(?:lang|language|locale|hl)[/=][a-z]{2,3}(?![a-z])", re.IGNORECASE)
_OPERATION = re.compile(
    r"""(?:^|[&"])(?:_?method|_?action|op|do|cmd|intent|operationName)(?:=|"\s*:\s*"|"\r\n\r\n)([\w.-]+)"""
    r"|\bmutation\b[^{]{0,300}\{(?:\\n|\s)*(\w+)"
)
"""Where a form, a JSON body or a GraphQL query names its operation."""


def words(*texts: str) -> str:
    """Split identifiers, paths and labels into lowercase words."""
    spaced = re.sub(r"(?<=[a-z])(?=[A-Z])", " ", unquote(" ".join(texts)))
    return " ".join(re.findall(r"[^\W_]+", spaced.lower()))


def is_dangerous_text(*texts: str) -> bool:
    text = words(*texts)
    return bool(_DESTRUCTIVE.search(text) or _ACCESS.search(text))


def is_dangerous_request(method: str, url: str, body: str = "") -> bool:
    parts = urlsplit(url)
    operations = ["".join(found) for text in (parts.query, body) for found in _OPERATION.findall(text)]
    flags = [name for name, value in parse_qsl(parts.query, keep_blank_values=True) if value in ("", "1", "true")]
    if method in SAFE_METHODS:
        return bool(_DESTRUCTIVE.search(words(parts.path, parts.fragment, *operations, *flags)))
    return is_dangerous_text(method, parts.path, *operations, *flags)


def is_dangerous_link(link: Link) -> bool:
    if _SETS_LANGUAGE.search(link.url) or _DESTRUCTIVE.search(words(link.label)):
        return True
    return is_dangerous_request("GET", link.url)


def is_dangerous_control(control: Control, page_url: str) -> bool:
    if is_dangerous_text(control.label, control.hints, control.heading) or _WARNING_STYLE.search(words(control.hints)):
        return True
    if control.target and is_dangerous_request(control.method or "POST", control.target):
        return True
    page = route_words(page_url)
    if control.fields and control.method != "GET" and not control.target and is_dangerous_text(page):
        return True
    return _asks_for_own_password(control, page)


def route_words(url: str) -> str:
    parts = urlsplit(url)
    return words(parts.path, parts.fragment.partition("?")[0])


def _asks_for_own_password(control: Control, page: str) -> bool:
    """A form with a password is safe only if it creates something, such as another user."""
    passwords = [words(field.name, field.hints) for field in control.fields if field.type == "password"]
    if not passwords:
        return False
    creates = phrases("add|new|create").search(f"{page} {route_words(control.target)} {words(control.label)}")
    return not creates or any(phrases("current|old").search(each) for each in passwords)
