"""Finds the modules, strings and environment variables that Python source refers to, without running it. Pure."""

from __future__ import annotations

import ast
import dataclasses
import re
from collections.abc import Collection, Mapping

_MAX_STRING_LENGTH = 1000
_VARIABLE_PREFIX = re.compile(r"[A-Z][A-Z0-9_]+_")
_MACHINE_VARIABLE = re.compile(
    r"PATH|HOME|HOSTNAME|PWD|OLDPWD|SHELL|TMPDIR|TMP|TEMP|LANG|VIRTUAL_ENV|SSH_AUTH_SOCK|_"
    r"|(PYTHON|LD_|DYLD_|LC_|XDG_|CONDA_|SSL_CERT_).*|(REQUESTS|CURL)_CA_BUNDLE|(?i:(https?|ftp|wss?|all|no)_proxy)"
)


@dataclasses.dataclass
class References:
    imports: set[str] = dataclasses.field(default_factory=set)
    """Dotted names, with leading dots if they are relative. The last part may be an attribute, or `*`."""
    strings: set[str] = dataclasses.field(default_factory=set)
    """Each may name a file, a variable, or a module that is imported dynamically."""
    fields: set[str] = dataclasses.field(default_factory=set)
    """Annotated class attributes in upper case, as settings libraries look them up in the environment."""
    uses_own_path: bool = False


def references_in(tree: ast.AST) -> References:
    found = References()
    for node in ast.walk(tree):
        match node:
            case ast.Import(names=aliases):
                found.imports.update(alias.name for alias in aliases)
            case ast.ImportFrom(module=module, names=aliases, level=level):
                prefix = "." * level + (f"{module}." if module else "")
                found.imports.update(prefix + alias.name for alias in aliases)
            case ast.Constant(value=str(text)) if len(text) <= _MAX_STRING_LENGTH and text.isprintable():
                found.strings.add(text)
            case ast.Call() | ast.BinOp():
                found.strings.add("/".join(_path_parts(node))[:_MAX_STRING_LENGTH])
            case ast.Name(id="__file__"):
                found.uses_own_path = True
            case ast.ClassDef(body=body):
                targets = [line.target for line in body if isinstance(line, ast.AnnAssign)]
                found.fields.update(target.id.upper() for target in targets if isinstance(target, ast.Name))
    return found


def _path_parts(node: ast.expr) -> list[str]:
    """Return the constant parts of a path such as `join("..", "a.csv")` or `base / "data" / "a.csv"`."""
    match node:
        case ast.Constant(value=str(text)) if text.isprintable():
            return [text]
        case ast.BinOp(op=ast.Div()):
            return [*_path_parts(node.left), *_path_parts(node.right)]
        case ast.Call(func=ast.Name(id=name) | ast.Attribute(attr=name)) if name in ("join", "joinpath", "Path"):
            return [part for argument in node.args for part in _path_parts(argument)]
    return []


def module_names(strings: Collection[str]) -> set[str]:
    """Return the strings that have the form of a module's name."""
    return {text for text in strings if all(part.isidentifier() for part in text.split("."))}


def named_variables(names: Collection[str], environment: Mapping[str, str]) -> dict[str, str]:
    """Return Locust's variables and the named ones, except this machine's own. A name such as `SHOP_` is a prefix."""
    prefixes = ("LOCUST_", *filter(_VARIABLE_PREFIX.fullmatch, names))
    named = [name for name in environment if name in names or name.startswith(prefixes)]
    return {name: environment[name] for name in named if not _MACHINE_VARIABLE.fullmatch(name)}
