"""The one rule for requests that log out or destroy something: neither the explorer nor a load sends them. Pure.

A list of words cannot be complete. It keeps a test stack usable; `explorer/gate.py` is what protects a real site.
"""

from __future__ import annotations

import re
from urllib.parse import unquote

from pytest_swarm.stack.client.messages import Request


def phrases(pattern: str) -> re.Pattern[str]:
    """Compile alternatives that match whole words in the output of `words`."""
    return re.compile(rf"\b(?:{pattern})\b")


DESTRUCTIVE = phrases(
    r"(?:log|sign) ?(?:me )?(?:out|off)|exit|end session|delete\w{0,8}(?<!deleted)|del|remove|destroy|purge|erase|wipe"
    r"|trash|revoke|deactivate|disable|suspend|ban|leave|terminate|uninstall|shut ?down|restart|reboot|impersonate"
    r"|hijack|refund|unsubscribe|(?:close|cancel) (?:my |your )?account|accounts? (?:close|cancel)"
    r"|abmelden|löschen|déconnexion|supprimer|cerrar sesión|eliminar|borrar|excluir|sair|выйти|удалить|退出|删除"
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


def operation_of(request: Request) -> str:
    """Return the words that say what a request does: its method, its whole target, and the operation in its body."""
    named = ("".join(groups) for groups in _OPERATION.findall(request.body.decode("latin-1")))
    return words(request.method, request.header("x-http-method-override"), request.target, *named)


def is_destructive(request: Request) -> bool:
    return bool(DESTRUCTIVE.search(operation_of(request)))


def deleted_path(request: Request) -> str:
    """Return the path of what a destructive request removes, such as `/notes/7` for `POST /notes/7/delete`."""
    path = request.path.rstrip("/")
    return path if request.method == "DELETE" else path.rpartition("/")[0]
