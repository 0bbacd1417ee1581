"""The words of requests that log out or destroy something. Pure.

A list of words cannot be complete. It only keeps a session, or a site that has no twin, usable.
"""

from __future__ import annotations

import re
from urllib.parse import unquote


def phrases(pattern: str) -> re.Pattern[str]:
    """Compile alternatives that match whole words in the output of `words`."""
    return re.compile(rf"\b(?:{pattern})\b")


SIGNS_OUT = phrases(
    r"(?:log|sign) ?(?:me )?(?:out|off)|exit|end session|leave|uninstall|shut ?down|restart|reboot|impersonate|hijack"
    r"|(?:close|cancel) (?:my |your )?account|accounts? (?:close|cancel)"
    r"|abmelden|déconnexion|cerrar sesión|sair|выйти|退出"
)
DESTRUCTIVE = phrases(
    rf"{SIGNS_OUT.pattern}|delete\w{{0,8}}(?<!deleted)|del|remove|destroy|purge|erase|wipe|trash|revoke|deactivate"
    r"|disable|suspend|ban|terminate|refund|unsubscribe|löschen|supprimer|eliminar|borrar|excluir|удалить|删除"
)
_OPERATION = re.compile(
    r"""(?:^|[&"])(?:_?method|_?action|op|do|cmd|intent|operationName)(?:=|"\s*:\s*"|"\r\n\r\n)([\w.-]+)"""
    r"|\bmutation\b[^{]{0,300}\{(?:\\n|\s)*(\w+)"
)
"""Where a form, a JSON body or a GraphQL query names its operation."""


def words(*texts: str) -> str:
    """Split identifiers, paths and labels into lowercase words."""
    spaced = re.sub(r"(?<=[a-z])(?=[A-Z])", " ", unquote(" ".join(texts)))
    return " ".join(re.findall(r"[^\W_]+", spaced.lower()))


def operation_words(method: str, target: str, body: str = "") -> str:
    """Return the words that say what a request does: its method, its whole target, and the operation in its body."""
    return words(method, target, *("".join(groups) for groups in _OPERATION.findall(body)))
