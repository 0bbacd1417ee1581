"""Finds the hosts of a Locust file before it runs, in Locust's options and settings, or else in its source."""

from __future__ import annotations

import argparse
import ast
import os
import re
import tomllib
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from pytest_swarm.analysis.load_settings.settings import BadLoad
from pytest_swarm.load.project.scan import parse_module, scan_project
from swarm_loadgen.user_file.site import Address, address_of

_HOST_SETTING = re.compile(r"""^\s*host\s*[=:]\s*["']?([^\s"']+)""", re.MULTILINE)
_MAX_DEPTH = 8


def hosts_of(file: Path, options: Sequence[str], env: Mapping[str, str]) -> list[Address]:
    """Return the addresses in the order of the file. A host that is computed in other ways is missing."""
    variables = {**os.environ, **env}
    if configured := _configured_host(options, variables):
        urls = [configured]
    else:
        project = scan_project(file, options, env)
        modules = [project.file, *sorted(project.modules - {project.file})]
        urls = hosts_in([parse_module(module) for module in modules], variables)
    return [address for address in map(address_of, urls) if address]


def _configured_host(options: Sequence[str], variables: Mapping[str, str]) -> str:
    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
    parser.add_argument("-H", "--host", nargs="?")
    parser.add_argument("--config", nargs="?")
    given, _ = parser.parse_known_args(options)
    if host := given.host or variables.get("LOCUST_HOST"):
        return str(host)
    for name in filter(os.path.isfile, [given.config or "", "pyproject.toml", "locust.conf"]):
        if host := _host_in(Path(name)):
            return host
    return ""


def _host_in(settings: Path) -> str:
    """Raises BadLoad."""
    try:
        text = settings.read_text("utf-8-sig")
        if settings.suffix == ".toml":
            return str(tomllib.loads(text).get("tool", {}).get("locust", {}).get("host", ""))
    except (UnicodeDecodeError, tomllib.TOMLDecodeError) as error:
        raise BadLoad(f"Locust's settings in {settings} cannot be read ({error}): correct the file") from None
    return found[1] if (found := _HOST_SETTING.search(text)) else ""


def hosts_in(modules: Sequence[ast.Module], variables: Mapping[str, str]) -> list[str]:
    """Return the `host` of each class, as far as constants and environment variables determine it."""
    classes = [node for module in modules for node in module.body if isinstance(node, ast.ClassDef)]
    constants: dict[str, ast.expr] = {}
    for body in (*(module.body for module in modules), *(node.body for node in classes)):
        constants = dict(_assignments(body)) | constants
    source = _Source(constants, variables)
    hosts = [value for node in classes for name, value in _assignments(node.body) if name == "host"]
    return [source.text_of(host, _MAX_DEPTH) for host in hosts]


def _assignments(body: Sequence[ast.stmt]) -> Iterator[tuple[str, ast.expr]]:
    for statement in body:
        match statement:
            case ast.Assign(targets=[ast.Name(id=name)], value=value):
                yield name, value
            case ast.AnnAssign(target=ast.Name(id=name), value=ast.expr() as value):
                yield name, value


class _Source:
    def __init__(self, constants: Mapping[str, ast.expr], variables: Mapping[str, str]) -> None:
        self._constants = constants
        self._variables = variables

    def text_of(self, node: ast.expr, depth: int) -> str:
        """Return the value of an expression, or "" if any part of it is unknown."""
        parts: Sequence[ast.expr] = []
        match node:
            case ast.Constant(value=str() | int() as value):
                return str(value)
            case ast.Name(id=name) | ast.Attribute(attr=name) if name in self._constants:
                parts = [self._constants[name]]
            case ast.JoinedStr():
                parts = node.values
            case ast.FormattedValue():
                parts = [node.value]
            case ast.BinOp(op=ast.Add()):
                parts = [node.left, node.right]
            case ast.BoolOp(op=ast.Or()):
                return next(filter(None, (self.text_of(value, depth) for value in node.values)), "")
            case ast.Call(func=ast.Attribute(attr="rstrip", value=stripped)):
                parts = [stripped]
            case ast.Subscript(slice=ast.Constant(value=str(name))):
                return self._variables.get(name, "")
            case ast.Call(args=[ast.Constant(value=str(name)), *defaults]) if name.isupper():  # such as os.getenv
                if name in self._variables:
                    return self._variables[name]
                parts = defaults or [keyword.value for keyword in node.keywords if keyword.arg == "default"]
        texts = [self.text_of(part, depth - 1) for part in parts if depth]
        return "".join(texts) if all(texts) else ""
